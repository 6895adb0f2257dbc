# shellcheck shell=bash
# The agents find n4's duplicate vote, page, and ban it on the validators and on the full node.
make_chain '[1000, 1000, 1000, 1000]'
guard
alarms '[]'
double_sign
eventually has_evidence
eventually says 'member:n4 has double-signed' quorate status
ends 1 EFFECTIVE
eventually says 'the chain goes on' quorate decision show 1
has 'ban-peer member:n4'
for n in 1 2 3 5; do eventually blocks_n4 "$n"; done
more_blocks 1 3
eventually holds '.readings[0].members[] | select(.member == "n4") | .participating == false' status
quorate decision show 1 --evidence > evidence.json
jq -e '.type == "tendermint/DuplicateVoteEvidence"' evidence.json
decisions 1
