# shellcheck shell=bash
# A party has one vote, whichever of its keys casts it, and none against its own ban.

ban() { by "$1" ban n4 --reason 'floods its peers' --confirm --no-wait; }
blocks_n4() { ip netns exec "org$1" nft list set inet quorate banned4 | grep -F 10.0.0.4; }

eventually ban 1
ban 2
id=$(quorate proposal list -o json | jq -r '.proposals[] | select(.kind == "ban-peer") | .id')
# Whether it is refused or recorded, the vote of org1's agent must not count again.
by 1 vote approve "$id" --key org1/agent/vote.pem --confirm || true
is_open='(.proposal // .) | .state == "PROPOSAL_STATE_OPEN" and .tally.have == 2 and .tally.need == 3'
holds "$is_open" proposal show "$id"
decisions 0

by 4 proposal veto "$id" --reason 'we disagree' || true
holds "$is_open" proposal show "$id"

ban 3
for n in 1 2 3; do eventually blocks_n4 "$n"; done
holds '[.decisions[] | .kind + " " + .target] == ["ban-peer member:n4"]' decision list
echo passed
