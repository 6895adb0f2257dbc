# shellcheck shell=bash
# An empty member is started while its rejoin is open. `status` names the obstacle and the missing votes.

describe << END
arguments = ["--single-member"]
END
found
put 1 one
replace_n3

rejoin 3
eventually on_host3 start-member
eventually advises 'agent hold'
eventually advises 'vote approve'
eventually on_host3 hold --reason test --wait
decide
put 3 two
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded one two' ]; done
eventually holds '.recovery // [] | length == 0' status
echo passed
