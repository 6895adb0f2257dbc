# shellcheck shell=bash
# Requests that name no party: when they become parties, and how others join them later.

ask() { quorate join request "$1" --network "$NETWORK" --out "$1.request" "${@:2}"; }
host() { ask "org$1" --coordinator "$(at $((2 * $1)))" --agent "n$1${2-}" --operator "org$1"; }
for n in 1 2 3 4; do host "$n"; done
members=$(for n in 1 2 3 4; do echo "n$n=127.0.0.1:$((PORT + 20 + n))"; done | paste -sd,)
found() { quorate join found "$1" org[1-4].request "${@:2}" --cluster kv --members "$members" --agent-port $((PORT + 30)); }
has_no_parties() { if grep 'parties on' "$1/first.charter"; then false; fi; }

says 'one team without parties, because --one-team' found team --one-team
has_no_parties team
ask spare --coordinator "$(at 12)"
says 'one team without parties, because the request for coordinator at [^ ]* has no operator' found hosts spare.request
has_no_parties hosts
ask bot --validator bot --vote-only
refused 'only votes names no party' found voter bot.request
says 'one team without parties, because --one-team' found voter bot.request --one-team
has_no_parties voter
ask named --party named --operator named
refused 'leave out --one-team' found p named.request --one-team
ask guest --operator guest --coordinator "$(at 12)" --beside n2
refused 'belongs to the party org2.* add --one-team' found p guest.request
[ ! -e p ]

says 'each becomes a party.* org4 has operator/org4, agent/n4, coordinator/4.* 3 of 4 parties decide' found p
for n in 1 2 3; do quorate charter sign p/first.charter --key "org$n/operator/key.pem" > "org$n.note"; done
grant() { quorate join grant org[1-4].request --deployment p --note org1.note --note org2.note "$@"; }
refused 'the first charter is refused' grant
says 'the grants are not signed' grant --note org3.note
for n in 1 2 3 4; do
    quorate join accept "org$n" "org$n.grant"
    start "org$n/coordinator/coordinator.toml"
done
says "consent. operators = .\"$NETWORK/operator/org2" cat org2/agent/agent.toml
export QUORATE_CONFIG=org1/operator/config.toml
eventually voters 1 2 3 4
says 'rule . parties on' quorate charter show --text

# An operator alone could give one organisation a second vote, so it must name its party.
ask dana --operator dana
refused 'names none.* --party NAME' quorate join draft dana.request --deployment p
ask erin --party org2 --operator erin
says "operator org2 $NETWORK/operator/erin" quorate join draft erin.request --deployment p
ask new --agent n2
says 'member kv n2 org2' quorate join draft new.request --replace agent/n2 --deployment p

host 5 "=127.0.0.1:$((PORT + 25))"
keys=()
for n in 1 2 3 4; do keys+=(--key "org$n/operator/key.pem"); done
quorate join approve org5.request --deployment p "${keys[@]}" "--confirm=$NETWORK"
says 'member kv n5 org5' quorate charter show --text
refused 'has not agreed' quorate join accept org5 org5.grant
jq .grant org5.grant > unsigned
refused 'it is not signed' quorate join accept org5 unsigned --dry-run
quorate join accept org5 org5.grant "--confirm=$(quorate join accept org5 org5.grant --dry-run -o json | jq -r .digest)"
echo passed
