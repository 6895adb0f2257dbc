# shellcheck shell=bash
# Bad input to the offline steps, and `accept` killed at each of its writes. No daemon runs.

for id in 1 2 3; do
    quorate join request "h$id" --network "$NETWORK" --coordinator "10.0.0.$id" --agent "n$id" --out "h$id.request"
done
for name in ana ben; do quorate join request "$name" --network "$NETWORK" --operator "$name" --out "$name.request"; done
cluster=(--cluster kv --members 'n1=10.0.0.1:80,n2=10.0.0.2:80,n3=10.0.0.3:80')

sha256sum h1/*/* > keys
refused 'add --move-aside' quorate join request h1 --network "$NETWORK" --coordinator 10.0.0.1
refused 'is not a join request' quorate join request x --network "$NETWORK" --operator x --out keys
sha256sum --check --quiet keys
sed 's/10.0.0.1:7700/10.6.6.6:7700/' h1.request > edited
head -c 300 h1.request > short
for file in edited short keys; do refused 'not a valid join request' quorate join found p "$file" "${cluster[@]}"; done
refused 'repeats a request' quorate join found p h1.request h1.request "${cluster[@]}"
refused 'agents of n3' quorate join found p {h1,h2,ana,ben}.request "${cluster[@]}"
quorate join request far --network example.org/other --operator far
refused 'for the network example.org/other' quorate join found p ./*.request far/join.request "${cluster[@]}"
[ ! -e p ]

# A request survives a mail program.
sed -i 's/^/> /; s/$/\r/' h2.request
quorate join found p ./*.request "${cluster[@]}"
for name in ana ben; do quorate charter sign p/first.charter --key "$name/operator/key.pem" > "$name.note"; done
quorate join grant ./*.request --deployment p --note ana.note --note ben.note

refused 'for another key' quorate join accept h1 h2.grant
refused 'no such key' quorate join accept ana h1.grant
refused 'its fingerprint is' quorate join accept h1 h1.grant --fingerprint "sha256:$(printf '%064d' 0)"
refused 'not a valid grant' quorate join accept h1 h1.request
sed 's|quorate-join-grant/v2|quorate-join-grant/v3|' h1.grant > newer
refused 'reads only the format' quorate join accept h1 newer
sed 's|"agent.toml":|"../outside.toml": "", &|' h1.grant > escaping
refused 'the grant is damaged' quorate join accept h1 escaping
sha256sum --check --quiet keys

mkdir failpoints
for ((n = 1; ; n++)); do
    rm -rf copy failpoints/*
    cp -a h1 copy
    echo "FileToRename kill $n" > failpoints/order
    if QUORATE_FAILPOINTS=failpoints quorate join accept copy h1.grant; then break; fi
    [ -e failpoints/obeyed ]
    quorate join accept copy h1.grant
    quorate coordinator run --check --config copy/coordinator/coordinator.toml
    quorate agent run --check --config copy/agent/agent.toml
done

# Once a key has had a store, neither `accept` nor `coordinator init` gives it another.
quorate join accept h1 h1.grant
quorate join accept h1 h1.grant
rm -r h1/coordinator/data
refused 'may have signed before' quorate coordinator init --config h1/coordinator/coordinator.toml
rm h1/coordinator/coordinator.toml
refused 'may have signed before' quorate join accept h1 h1.grant
quorate join accept h2 h2.grant
rm -r h2/agent/data h2/agent/agent.toml
refused 'vote.pem: this key may have signed before' quorate join accept h2 h2.grant
[ ! -e h1/coordinator/data ]
[ ! -e h2/agent/data ]
says 'moved aside h1/coordinator.replaced' \
    quorate join request h1 --network "$NETWORK" --coordinator 10.0.0.1 --move-aside

# A key from `key generate` gets a store once, if the charter lists it.
hand=(--config hand/coordinator.toml)
cp -a h2/coordinator hand
rm -r hand/data hand/cosign.pem*
quorate key generate --name "$NETWORK/coordinator/2" --purpose cosign --out hand/cosign.pem
refused 'lists no coordinator 2' quorate coordinator init "${hand[@]}"
sed "s|^coordinator $NETWORK/coordinator/2+.*|coordinator $(cat hand/cosign.pem.vkey)|" p/first.charter |
    quorate charter sign - --key ana/operator/key.pem > hand/charter.leaf
says 'valid for coordinator 2' quorate coordinator init "${hand[@]}"
rm -r hand/data
refused 'may have signed before' quorate coordinator init "${hand[@]}"

# With another authority, the folder gets a request under its final name.
quorate join grant h3.request --deployment p --note ana.note --note ben.note --own-ca
says 'tls install' quorate join accept h3 h3.grant
quorate tls issue h3/coordinator/tls.csr --authority p --out h3.pem
quorate tls install h3/coordinator h3.pem --ca p/ca.pem
says 'valid for coordinator 3' quorate coordinator run --check --config h3/coordinator/coordinator.toml
echo passed
