# shellcheck shell=bash
# Founding with parties: bad requests, grants that were changed, and the owner's consent. No daemon runs.

ask() {
    quorate join request "$1" --network "$NETWORK" --out "$1.request" "${@:2}"
}
for n in 1 2 3 4 5; do
    ask "org$n" --party "org$n" --coordinator "10.0.0.$n" --agent "n$n" --operator "org$n"
done
# found DIRECTORY PARTIES REQUEST…: drafts a charter from the first parties' requests and the further ones.
found() {
    local n members=() requests=()
    for ((n = 1; n <= $2; n++)); do
        members+=("n$n=10.0.0.$n:80")
        requests+=("org$n.request")
    done
    quorate join found "$1" "${requests[@]}" "${@:3}" --cluster kv --command 'theirs {member}' \
        --members "$(IFS=,; echo "${members[*]}")"
}

says '2 of 3 parties decide. They tolerate no dishonest party' found three 3
found five 5
says 'faults 1 threshold 4' cat five/first.charter

ask plain --operator plain
refused 'names no party, although others do' found p 4 plain.request
ask impostor --party org2 --operator impostor
refused 'org2 has another TLS authority' found p 4 impostor.request
ask twin --party twin --authority org1/authority --operator twin
refused 'would share a TLS authority' found p 4 twin.request
ask guest --party org1 --authority org1/authority --coordinator 10.0.0.9 --beside n2
refused 'names the member n2, which belongs to the party org2' found p 4 guest.request
ask lone --party lone --validator lone --vote-only
refused 'lone would have no operator who can sign' found p 4 lone.request
sed 's/^party org2$/party org1/' org2.request > edited
refused 'not a valid join request' found p 4 edited
mkdir two
cat org[12]/authority/ca.pem > two/ca.pem
refused 'exactly one certificate' ask x --party org1 --operator x --authority two
[ ! -e p ]

# One further host has the key of its party's authority, and one only the certificate.
mkdir public
cp org3/authority/ca.pem public
ask bot --party org2 --authority org2/authority --validator bot --vote-only
ask laptop --party org3 --authority public --operator laptop
says 'org2 has operator/bot .votes only., operator/org2, agent/n2, coordinator/2' found p 4 {bot,laptop}.request
is_public -r p
for n in 2 3; do quorate charter sign p/first.charter --key "org$n/operator/key.pem" > "org$n.note"; done
quorate charter sign p/first.charter --key laptop/operator/key.pem > laptop.note
quorate charter sign five/first.charter --key org2/operator/key.pem > other.note
grant() { quorate join grant org[1-4].request {bot,laptop}.request --deployment p "$@"; }
founder=(--key org1/operator/key.pem)
refused 'its grants must be signed' grant --note org2.note --note org3.note
refused 'sign another charter' grant --note other.note "${founder[@]}"
refused 'the first charter is refused' grant --note org3.note --note laptop.note "${founder[@]}"

# The founder's fourth command is the one that its third prints.
says 'command = ."theirs", "n1"' grant --note org2.note --note org3.note "${founder[@]}"
read -ra words < <(grep -oE 'join accept org1 org1.grant --confirm=sha256:[0-9a-f]+' said)
quorate "${words[@]}"
[ "$(grep -c BEGIN org1/agent/ca.pem)" = 4 ]
says "consent. operators = .\"$NETWORK/operator/org1[^\" ]*\"]" cat org1/agent/agent.toml
quorate coordinator run --check --config org1/coordinator/coordinator.toml
quorate agent run --check --config org1/agent/agent.toml

digest() { quorate join accept "$@" --dry-run -o json | jq -r .digest; }
find org2 -type f -exec sha256sum {} + | sort > before
seen=$(digest org2 org2.grant)
refused 'command = ."theirs", "n2".* has not agreed' quorate join accept org2 org2.grant
exits 2 quorate join accept org2 org2.grant --confirm

jq '.grant' org2.grant > unsigned
refused 'it is not signed' quorate join accept org2 unsigned "--confirm=$seen"
sed 's/theirs/worse/' org2.grant > changed
refused 'no operator has signed it as it is' quorate join accept org2 changed "--confirm=$seen"
# A grant without parties would need neither a signature nor consent.
jq '.grant | .charter |= sub("rule . parties on\n"; "") | .charter |= gsub("rule . (party|authority|rights)-.*\n"; "")' org2.grant > partyless
refused 'to no party, but the request asked for the party org2' quorate join accept org2 partyless
# The founder signs another command after the owner has read the first.
cp org2.grant first.grant
sed -i 's/theirs/worse/' p/cluster-kv.toml
grant --note org2.note --note org3.note "${founder[@]}"
refused 'differ from those that --confirm names' quorate join accept org2 org2.grant "--confirm=$seen"
printf '[member_process]\ncommand = ["mine"]\n[consent.kinds]\nrestart = "refuse"\n' > own.toml
refused 'differ from those that --confirm names' quorate join accept org2 first.grant --own own.toml "--confirm=$seen"
echo '[broken' > broken.toml
refused 'broken.toml: ' quorate join accept org2 first.grant --own broken.toml --dry-run
find org2 -type f -exec sha256sum {} + | sort | cmp - before

quorate join accept org2 org2.grant --own own.toml "--confirm=$(digest org2 org2.grant --own own.toml)"
says "command = .\"mine\".*operators = .\"$NETWORK/operator/org2[^\" ]*\"].*restart = \"refuse\"" cat org2/agent/agent.toml
quorate agent run --check --config org2/agent/agent.toml
refused 'edit its agent.toml' quorate join accept org2 org2.grant --own own.toml
quorate join accept org2 org2.grant

quorate join accept bot bot.grant "--confirm=$(digest bot bot.grant)"
[ -e bot/operator/tls.pem ]
says 'tls install' quorate join accept laptop laptop.grant "--confirm=$(digest laptop laptop.grant)"
quorate tls issue laptop/operator/tls.csr --authority org3/authority --out laptop.pem
quorate tls install laptop/operator laptop.pem --ca public/ca.pem

# A rotated key keeps its party and its rights, also under a new name.
quorate key generate --name "$NETWORK/operator/robot" --out robot.pem
quorate key rotate operator/bot --new robot.pem.vkey --file p/first.charter > rotated
says "operator org2 $NETWORK/operator/robot.* rule . rights-robot vote" cat rotated
if grep rights-bot rotated; then false; fi
says 'warning: operator/robot .votes only. will act for the party org2' \
    quorate charter diff rotated --previous p/first.charter
# A party's new key needs that party's own signature, before any other party signs it.
sign() { quorate charter sign "$1" --key "$2/operator/key.pem" --previous p/first.charter; }
unasked='robot .votes only. act for the party org2, which has not signed it'
refused "$unasked" sign rotated org1
refused "$unasked" sign rotated bot
refused "$unasked" quorate key rotate operator/bot --new robot.pem.vkey --file p/first.charter --key org1/operator/key.pem
refused 'add --previous FILE' quorate charter sign rotated --key org1/operator/key.pem
sign rotated org2 > asked.note
sign asked.note org1
# A signature of org2 on another text does not count.
{ cat rotated; echo; tail -n 1 org2.note; } > replayed.note
refused "$unasked" sign replayed.note org1
# A party that cannot sign any more goes on under a new name.
sed -E 's/^operator org2 /operator org2b /; s/^(member .*|rule . party-2) org2$/\1 org2b/; s/authority-org2 /authority-org2b /' rotated > renamed
sign renamed org1
refused 'remove party/org4' quorate key revoke operator/org4 --file p/first.charter
refused 'no such coordinator, party or operator' quorate charter set coordinator.9.party=org1 --file p/first.charter
says '- operator.bot.rights vote' quorate charter set operator.bot.rights=unset --file p/first.charter
echo passed
