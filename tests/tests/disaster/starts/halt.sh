# shellcheck shell=bash
# A system that needs a cold start is halted and resumed. Then an operator holds a member during a start.

is_held_for() { grep -q "^reason $1" prod/agent-n3/data/gate.held; }

deploy_fakes
eventually voters 1 2 3
quorate system start --wait
put 1 one

propose halt cluster:kv
quorate vote approve "$ID" --context ben --wait
for n in 1 2 3; do refused . serves "$n"; done
eventually holds '.readings[0].verdict.cause == "halted"' status
refused 'a halt keeps .* stopped.*proposal create resume cluster:kv' quorate system start

propose resume cluster:kv
says 'No data is lost' quorate vote approve "$ID" --context ben
keeps_all 1 2 3
holds '[.decisions[].kind] | sort == ["declare-dead", "declare-dead", "halt", "resume"]' decision list
eventually is_tidy

# The pause keeps this start open, and with it the agents' holds.
put 1 two
quorate automation pause --for 1h --reason test
cut_power 1 2 3
start_agents 1 2 3
eventually quorate system start --member n1
eventually is_held_for 'cluster start'
quorate agent hold --config "$(config 3)" --reason 'new disks' --wait
eventually quorate system start --member n1
quorate automation resume --reason test
keeps_all 1 2
eventually holds '([.clusters[0].members[].tombstonedBy // ""] | add) == ""' status
refused 'held stopped on this host since .*, new disks' start_member 3
# A hold that was on its way out would have another digest after this.
before=$(cat prod/agent-n3/data/gate.held)
quorate agent hold --config "$(config 3)" --reason again --wait
[ "$(cat prod/agent-n3/data/gate.held)" = "$before" ]

quorate agent release --config "$(config 3)" --wait
keeps_all 3
echo passed
