# shellcheck shell=bash
# The signature on a grant of a running deployment without parties.

deploy

# The first key leaves the charter, so the second signs the grant.
drop_tables operator.chen
set_keys operator.dana
apply_as dana
ask_to_join n3 host3
mkdir round
quorate apply "$TOML" --out round/next.charter --key=prod/operators/{chen,ben,ana}/key.pem "--confirm=$NETWORK"
says "— $NETWORK/operator/ben " jq -r .approval round/n3.grant
# A lost grant is written again, but not by a key that has left.
rm round/n3.grant
quorate apply "$TOML" --out round/next.charter --key prod/operators/chen/key.pem
[ ! -e round/n3.grant ]
holds '.epoch == 2 and .granted == ["n3"]' apply "$TOML" --out round/next.charter

jq '.grant.coordinators."1"[0] = "127.6.6.6:1"' round/n3.grant > changed
refused 'no operator has signed it as it is' up_into n3 host3 --grant changed
jq .grant round/n3.grant > unsigned
refused 'it is not signed' up_into n3 host3 --grant unsigned
[ ! -e host3/agent/agent.toml ]
take_grant n3 host3 --grant round/n3.grant
apply_as dana --out round/next.charter
quorate charter show --client-config dana/operator/config.toml
echo passed
