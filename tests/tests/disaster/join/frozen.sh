# shellcheck shell=bash
# The files in tests/fixtures/join and join-2, which this release wrote, still open.

cp "$ROOT"/tests/fixtures/join/* .
frozen=$(cat grant.fingerprint)
refused 'no such key' quorate join accept nowhere host1.grant --fingerprint "$frozen"

quorate join grant host1.request --deployment . --note first.note --own-ca
grep -q 'initial-cluster=n1=http://10.0.0.1:2380' host1.grant
grep -q '10.0.0.3:7704' host1.grant

# A request of version 2, and the signed grant of a deployment with parties.
second=$ROOT/tests/fixtures/join-2
refused "operator bot, who may only vote, party org2; fingerprint $(cat "$second/request.fingerprint")" \
    quorate join found p "$second/bot.request" --cluster kv --members n1
refused 'no such key' quorate join accept nowhere "$second/bot.grant" --fingerprint "$(cat "$second/grant.fingerprint")"

# The context tries the coordinator that it has learned, which is not running.
quorate init prod --network "$NETWORK" --port "$PORT" --cluster kv --members n1,n2,n3
sed "s/:7700/:$((PORT + 10))/" charter.coordinators > prod/charter.coordinators
refused '4 \(connection refused' quorate charter show --client-config prod/config.toml --timeout 3s
echo passed
