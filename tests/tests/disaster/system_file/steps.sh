# shellcheck shell=bash
# The members are sealed after every start, and hand over before a restart. A session reads them.

describe << END
arguments = ["--single-member"]
END
sed -i -e 's|^command = "|&touch {data}.sealed; exec |' \
    -e 's|^running = "|&test ! -e {data}.sealed \&\& |' \
    -e '/^running/a session = "while echo ready && read -r _ && store state {data} {port}; do echo $$ >> {data}.sessions; done"' \
    -e '1i after_start = "rm -f {data}.sealed"' \
    -e '1i before_restart = "store ping {host} {port} && store put {data} handover"' store.toml
found
is_reused() { uniq -d "$(data 2).sessions" | grep .; }
eventually is_reused
kill_member 2
start_members 2
put 1 one
eventually reported 2 3

quorate restart n3 --reason test --confirm
[ "$(log_of 1)" = 'founded one handover' ]
echo passed
