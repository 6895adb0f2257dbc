# shellcheck shell=bash
# The signature on a grant of a running deployment without parties.

deploy

# The first key leaves the charter, so the second signs the grant.
quorate join request dana --network "$NETWORK" --operator dana --out dana.request
quorate join approve dana.request --remove operator/chen --key prod/operators/chen/key.pem \
    --key prod/operators/ben/key.pem --key prod/operators/ana/key.pem "--confirm=$NETWORK"
says 'and the grant by ben' quorate join accept dana dana.grant --dry-run
refused 'chen cannot sign the grants' quorate join grant dana.request --key prod/operators/chen/key.pem
fingerprint=$(quorate join grant dana.request -o json | jq -r '.grants[0].fingerprint')

sed 's/127.0.0.1/127.6.6.6/' dana.grant > changed
refused 'no operator has signed it as it is' quorate join accept dana changed
jq .grant dana.grant > unsigned
refused 'it is not signed.* --fingerprint DIGEST' quorate join accept dana unsigned
[ ! -e dana/operator/config.toml ]
quorate join accept dana unsigned --fingerprint "$fingerprint"
quorate charter show --client-config dana/operator/config.toml
echo passed
