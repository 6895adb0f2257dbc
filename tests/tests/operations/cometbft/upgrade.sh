# shellcheck shell=bash
# A node with another app hash is named. A planned halt is no outage, and no agent restarts a node in it.
make_chain '[10, 10, 10, 10]'
guard

stuck=$(($(height 1) + 2))
echo "height = $stuck" > chain/n5/diverge
eventually says "n5 has diverged \(state-differs: at height $stuck, its state differs from that of n1, n2" quorate status
rm chain/n5/diverge
eventually participating 5

halt=$(($(height 1) + 4))
for n in 1 2 3 4 5; do echo "halt-height = $halt" > "chain/n$n/config/app.toml"; done
eventually says 'it has reached a planned halt: n1, n2, n3 and n4 have halted' quorate status
has 'set halt-height to 0'
# This is longer than a due block may take, and than the wait before a restart or a page.
sleep 25
holds '.readings[0].verdict.cause == "halted"' status
holds '.decisions // [] | length == 0' decision list
holds '[.notifications // [] | .[] | select(.type | test("outage|alarm"))] == []' notify list

# The nodes have ended cleanly, so they stay stopped without the setting too, until their operators start them.
rm chain/n?/config/app.toml
eventually holds '.readings[0].verdict.cause != "halted"' status
eventually says 'stopped by hand' quorate status
has 'quorate agent start-member'
decisions 0
