# shellcheck shell=bash
# Bad input to the offline steps, and `up` killed at each of its writes. No daemon runs.

draft() { apply_as ana --dry-run; }

describe 3
for name in ana ben; do set_keys "operator.$name"; done
for name in ana ben; do apply_as "$name"; done
for n in 1 2; do ask_to_join "n$n" "h$n"; done
says 'the host n3 has no key for its coordinator and agent' sign_first ana
ask_to_join n3 h3

sha256sum h1/*/* > keys
holds '.changed == false' up "$TOML" --host n1 --into h1 --no-start
sed 's/^agent kv.n1 /agent kv\/n2 /' h1/join.request > edited
head -c 300 h1/join.request > short
for file in edited short keys; do
    refused 'line [0-9]+: request: ' with_edit "set_keys host.n1 request=$(line_of "$file")" draft
done
refused 'has the request .* already' with_edit "set_keys host.n2 request=$(value_of host.n1 request)" draft
refused 'n1 has the fingerprint' with_edit "set_keys host.n1 fingerprint=sha256:$(printf '%064d' 0)" draft
printf 'network = "example.org/other"\n[operator.far]\n[operator.near]\n[host.c]\naddress = "127.0.0.1"\ncoordinator = %s\n' "$PORT" > other.toml
NETWORK=example.org/other TOML=other.toml apply_as far
refused 'for the network example.org/other' with_edit "set_keys host.n1 request=$(TOML=other.toml value_of operator.far request)" draft
[ ! -e round/first.charter ]

# The file survives an editor on Windows.
sed -i 's/$/\r/' "$TOML"
for name in ana ben ana; do sign_first "$name"; done
sed -i 's/\r$//' "$TOML"

refused 'it answers another request' up_into n1 h1 --grant round/n2.grant
refused 'the grant is refused' up_into n1 h1 --grant h1/join.request
sed 's|quorate-join-grant/v3|quorate-join-grant/v4|' round/n1.grant > newer
refused 'with a grant up to' up_into n1 h1 --grant newer
jq '.grant.roles[1].files = {"../outside.toml": ""}' round/n1.grant > escaping
refused 'the grant is refused' up_into n1 h1 --grant escaping
sha256sum --check --quiet keys

mkdir failpoints
for ((n = 1; ; n++)); do
    rm -rf copy failpoints/*
    cp -a h1 copy
    echo "FileToRename kill $n" > failpoints/order
    if QUORATE_FAILPOINTS=failpoints up_into n1 copy --grant round/n1.grant; then break; fi
    [ -e failpoints/obeyed ]
    up_into n1 copy
    quorate coordinator run --check --config copy/coordinator/coordinator.toml
    quorate agent run --check --config copy/agent/agent.toml
done
[ "$n" -gt 1 ]

# Once a key has had a store, it gets no other.
up_into n1 h1 --grant round/n1.grant
up_into n1 h1 --grant round/n1.grant
rm -r h1/coordinator/data
refused 'could then sign or act twice' up_into n1 h1 --grant round/n1.grant
rm h1/coordinator/coordinator.toml
refused 'could then sign or act twice' up_into n1 h1 --grant round/n1.grant
up_into n2 h2 --grant round/n2.grant
rm -r h2/agent/data h2/agent/agent.toml
refused 'could then sign or act twice' up_into n2 h2 --grant round/n2.grant
[ ! -e h1/coordinator/data ]
[ ! -e h2/agent/data ]
says 'move .*h1/coordinator to .*h1/coordinator.replaced' up_into n1 h1 --replace=coordinator
[ -e h1/agent/agent.toml ]

# With another authority, the folder gets a request under its final name.
rm round/n3.grant
sign_first ben --own-ca
says 'tls install' up_into n3 h3 --grant round/n3.grant
authority=$(echo ana/.config/quorate/*/ana/authority)
quorate tls issue h3/coordinator/tls.csr --authority "$authority" --out h3.pem
quorate tls install h3/coordinator h3.pem --ca "$authority/ca.pem"
says 'valid for coordinator 3' quorate coordinator run --check --config h3/coordinator/coordinator.toml
echo passed
