# shellcheck shell=bash
# Parties that share one TLS authority, as releases founded them, and how others join them later.

init --members "$(members),n4=$(address 4)" --coordinators 4 --operators org1,org2,org3,org4 --shared-hosts
start_coordinators
start prod/coordinator-4/coordinator.toml
eventually voters 1 2 3 4
owners=()
for n in 1 2 3 4; do
    owners+=("operator.org$n.domain=org$n" "kv/member.n$n.domain=org$n" "coordinator.$n.party=org$n")
done
KEYS=(--key=prod/operators/org{1,2,3,4}/key.pem "--confirm=$NETWORK")
quorate charter set parties=on faults=1 "${owners[@]}" "${KEYS[@]}"
rm "$TOML"
quorate apply --export "$TOML"
holds '.changed == false' apply "$TOML"

# An operator alone could give one organisation a second vote, so it must name its party.
refused 'names no party, although others do' with_edit 'set_keys operator.dana' apply_as dana
erin() {
    set_keys operator.erin party=org2
    apply_as erin
}
with_edit erin says 'operator/erin will act for the party org2' apply_file --dry-run
refused 'party org1, which has not signed' with_edit 'set_keys host.n2 party=org1' \
    quorate apply "$TOML" --context org3 "--confirm=$NETWORK" --no-wait
with_edit 'ask_to_join n2 new' says 'n2: coordinator at .*, party org2' apply_file --dry-run
# The frozen request of version 2.
frozen=$ROOT/tests/fixtures/join-2
bot="key=$(awk '$1 == "key" { print $2 }' "$frozen/bot.request") request=$(line_of "$frozen/bot.request")"
with_edit "set_keys operator.bot party=org2 vote_only=true $bot" \
    says "operator bot, who may only vote, party org2 $(cat "$frozen/request.fingerprint")" apply_file --dry-run

set_keys operator.org5 party=org5
set_keys cluster.kv.members "n5=$(address 5)"
set_keys host.n5 address=127.0.0.1 "coordinator=$((PORT + 14))" party=org5
apply_as org5
admit n5 org5
says 'member kv n5 org5' quorate charter show --text
says "consent. operators = .\"$NETWORK/operator/org5" cat org5/agent/agent.toml
apply_as org5 --no-wait
quorate charter show --client-config org5/operator/config.toml
echo passed
