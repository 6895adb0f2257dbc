# shellcheck shell=bash
# shellcheck disable=SC2034  # The prelude reads ID and DECISION.
# After a power cut, every disk comes back older than it was last read.

deploy_fakes
eventually voters 1 2 3
quorate system start --wait
put 1 one
cp n1/log earlier
for n in 1 2 3 4 5; do ask 1 "write lost-$n" | jq -e .serves; done
eventually reported 7 3
# The agents save their marks every few seconds.
sleep 12
cut_power 1 2 3
for n in 1 2 3; do cp earlier "n$n/log"; done
start_agents 1 2 3

eventually holds '.acceptLoss == "5+unknown" and (.lossExtent | startswith("since:"))' system start --dry-run
exits 6 quorate system start
holds '.votes | length == 2' system start --confirm=kv
ID=$(jq -r .proposal answer.json)
DECISION=1
says 'effective.*: 5\+unknown \(5, and the writes since ' decide
quorate system start --wait
keeps_all 1 2 3
echo passed
