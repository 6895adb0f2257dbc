# shellcheck shell=bash
# Founding with parties: bad requests, grants that were changed, and the owner's own settings. No daemon runs.

draft() { apply_as org1 --dry-run; }
# Leaves out the parties with these numbers.
without() {
    local n
    for n; do
        drop_tables "host.n$n" "operator.org$n"
        set_keys cluster.kv.members "n$n="
    done
}
# Adds the operator $1 of the party $2, whose first run has the remaining options.
newcomer() {
    set_keys "operator.$1" "party=$2"
    apply_as "$1" "${@:3}"
}
authority_of() { echo "$1"/.config/quorate/*/"$1"/authority; }

describe 5 org
for n in 1 2 3 4 5; do apply_as "org$n"; done
for n in 1 2 3 4 5; do ask_to_join "n$n" "org$n"; done

with_edit 'without 4 5' says '2 of 3 parties decide. They tolerate no dishonest party' draft
apply_as org2 --out five.charter "--confirm=$NETWORK"
says 'faults 1 threshold 4' cat five.charter
without 5

refused 'names no party, although others do' with_edit 'set_keys operator.plain' draft
refused 'org2 has another TLS authority' with_edit "newcomer impostor org2 --authority $(authority_of org5)" draft
refused 'would share a TLS authority' with_edit "newcomer twin twin --authority $(authority_of org1)" draft
refused 'has kv/n2 already' with_edit 'set_keys host.guest address=127.0.0.1 member=n2 party=org1' draft
refused 'lone would have no operator who can sign' with_edit 'set_keys operator.lone vote_only=true; newcomer lone lone' draft
refused 'does not fit this table' with_edit 'set_keys operator.org2 party=org1' draft
sed 's/^party org2$/party org1/' org2/.config/quorate/*/org2/join.request > edited
refused 'line [0-9]+: request: ' with_edit "set_keys operator.org2 request=$(line_of edited)" draft
mkdir two
cat "$(authority_of org1)/ca.pem" "$(authority_of org2)/ca.pem" > two/ca.pem
refused 'exactly one certificate' with_edit 'set_keys operator.x party=org1' apply_as x --authority two

# Further operators of a party make no authority of their own.
set_keys operator.bot vote_only=true
newcomer bot org2
newcomer laptop org3
[ ! -e "$(authority_of bot)" ]
[ ! -e "$(authority_of laptop)" ]
says 'org2 has operator/bot .votes only., operator/org2, agent/n2, coordinator/2' draft
refused 'signed another charter than your file yields' apply_as org1 --out five.charter "--confirm=$NETWORK"
# Two operators of one party count once, and a key that only votes not at all.
for name in org3 laptop bot org1; do sign_first "$name"; done
[ ! -e round/n1.grant ]
# Each party certifies only its own hosts and operators.
sign_first org2
[ -e round/n2.grant ]
[ ! -e round/n1.grant ]
for name in org1 org3 bot laptop; do sign_first "$name"; done
is_public -r round "$TOML"
[ -e bot/operator/tls.pem ]
[ -e laptop/operator/tls.pem ]

says 'command = ."theirs", "n1"' up_into n1 org1 --grant round/n1.grant --dry-run
take_grant n1 org1 --grant round/n1.grant
[ "$(grep -c BEGIN org1/agent/ca.pem)" = 4 ]
says "consent. operators = .\"$NETWORK/operator/org1[^\" ]*\"]" cat org1/agent/agent.toml
quorate coordinator run --check --config org1/coordinator/coordinator.toml
quorate agent run --check --config org1/agent/agent.toml

files() { find org2/{agent,coordinator} -type f -exec sha256sum {} + | sort; }
files > before
up_into n2 org2 --grant round/n2.grant --dry-run
jq '.grant' round/n2.grant > unsigned
refused 'it is not signed' up_into n2 org2 --grant unsigned
jq '.grant.authorities = ""' round/n2.grant > changed
refused 'no operator has signed it as it is' up_into n2 org2 --grant changed
# A charter without parties would let any operator speak for this host.
jq '.grant.charter |= (sub("rule . parties on\n"; "") | gsub("rule . (party|authority|rights)-.*\n"; ""))' round/n2.grant > partyless
refused 'signed by 0 of the 4 parties' up_into n2 org2 --grant partyless
refused "to the party org2, but this machine's file to the party org3" \
    with_edit 'set_keys host.n2 party=org3' up_into n2 org2 --grant round/n2.grant
refused 'quorate.toml, line' with_edit "echo '[broken' >> $TOML" up_into n2 org2 --grant round/n2.grant
files | cmp - before

# No command travels in a grant, so only the owner's own copy of the file decides.
if grep theirs round/n2.grant; then false; fi
set_keys host.n2.agent.member_process 'command=["mine"]'
set_keys host.n2.agent.consent.kinds restart=refuse
take_grant n2 org2 --grant round/n2.grant
says "operators = .\"$NETWORK/operator/org2[^\" ]*\"].*restart = \"refuse\".*command = .\"mine\"" cat org2/agent/agent.toml
quorate agent run --check --config org2/agent/agent.toml
holds '.changed == false' up "$TOML" --host n2 --into org2 --no-start

# A rotated key keeps its party and its rights, also under a new name.
quorate key generate --name "$NETWORK/operator/robot" --out robot.pem
quorate key rotate operator/bot --new robot.pem.vkey --file round/first.charter > rotated
says "operator org2 $NETWORK/operator/robot.* rule . rights-robot vote" cat rotated
if grep rights-bot rotated; then false; fi
says 'warning: operator/robot .votes only. will act for the party org2' \
    quorate sign --dry-run rotated --previous round/first.charter
# A party's new key needs that party's own signature, before any other party signs it.
sign() { quorate sign "$1" --out - --key "$2/operator/key.pem" --previous round/first.charter; }
unasked='robot .votes only. act for the party org2, which has not signed it'
refused "$unasked" sign rotated org1
refused "$unasked" sign rotated bot
refused "$unasked" quorate key rotate operator/bot --new robot.pem.vkey --file round/first.charter --key org1/operator/key.pem
refused 'add --previous FILE' quorate sign rotated --out - --key org1/operator/key.pem
sign rotated org2 > asked.note
sign asked.note org1
# A signature of org2 on another text does not count.
{ cat rotated; echo; grep '^— .*/org2 ' round/first.charter; } > replayed.note
refused 'signature of .*/org2.* is invalid' sign replayed.note org1
# A party that cannot sign any more goes on under a new name.
sed -E 's/^operator org2 /operator org2b /; s/^(member .*|rule . party-2) org2$/\1 org2b/; s/authority-org2 /authority-org2b /' rotated > renamed
sign renamed org1
refused 'no such coordinator, party or operator' quorate charter set coordinator.9.party=org1 --file round/first.charter
says '- operator.bot.rights vote' quorate charter set operator.bot.rights=unset --file round/first.charter
echo passed
