# shellcheck shell=bash disable=SC2034 # Other scripts use the variables.
# A chain on five hosts: the validators n1 to n4, and the full node n5. NODE is `real` or `fake`.

# Gives each node a network namespace, because a ban blocks addresses. Its RPC port is closed to the other nodes.
make_hosts() {
    local n
    mkdir -p /run/netns
    mount -t tmpfs none /run/netns
    ip link set lo up
    ip link add hub up address 02:00:00:00:00:01 type bridge
    ip addr add 192.0.2.254/24 dev hub
    for n in 1 2 3 4 5; do
        ip netns add "n$n"
        ip link add "n$n" up master hub type veth peer name eth0 netns "n$n"
        ip -n "n$n" addr add "192.0.2.$n/24" dev eth0
        ip -n "n$n" link set eth0 up
        ip -n "n$n" link set lo up
        ip netns exec "n$n" nft "table inet rpc { chain in { type filter hook input priority 0;
            ip saddr != { 192.0.2.$n, 192.0.2.254 } tcp dport 26657 drop; }; }"
    done
}

# Sets the key $2 to $3 in the configuration of the node $1.
set_key() { sed -i -E "s|^$2 = .*|$2 = $3|" "chain/$1/config/config.toml"; }

# Configures the node $1 for host number $2, with the ports $3 and the one above, and with the other hosts as peers.
configure() {
    local n peers=()
    for n in 1 2 3 4 5; do
        [ "$n" = "$2" ] || peers+=("$(cometbft show-node-id --home "chain/n$n")@192.0.2.$n:26656")
    done
    sed -i -E -e "s|^laddr = .*:26656\"|laddr = \"tcp://192.0.2.$2:$3\"|" \
        -e "s|^laddr = .*:26657\"|laddr = \"tcp://192.0.2.$2:$(($3 + 1))\"|" "chain/$1/config/config.toml"
    set_key "$1" persistent_peers "\"$(IFS=,; echo "${peers[*]}")\""
    set_key "$1" proxy_app '"kvstore"'
    set_key "$1" pex false
}

# Writes the home folders, with the validators' powers in the JSON array $1.
make_chain() {
    local n
    if [ "$NODE" = fake ]; then
        mkdir fake
        ln -s "$ROOT/tests/tests/operations/cometbft/fake/cometbft.py" fake/cometbft
        PATH=$PWD/fake:$PATH
    fi
    make_hosts
    cometbft testnet --v 4 --n 2 --o chain
    jq --argjson powers "$1" '.validators |= [to_entries[] | .value + {power: ($powers[.key] | tostring)}]' \
        chain/node0/config/genesis.json > genesis.json
    for n in 0 1 2 3 4 5; do
        cp genesis.json "chain/node$n/config"
        mv "chain/node$n" "chain/n$((n + 1))"
    done
    mv chain/n6 chain/twin
    for n in 1 2 3 4 5; do configure "n$n" "$n" 26656; done
}

rpc() { curl -fsS --noproxy '*' --max-time 5 "http://192.0.2.$1:26657/$2"; }
height() { rpc "$1" status | jq -er .result.sync_info.latest_block_height; }
is_above() { [ "$(height "$1" || echo 0)" -gt "$2" ]; }

# Waits until host number $1 has $2 more blocks.
more_blocks() { eventually is_above "$1" $(($(height "$1") + $2 - 1)); }

# Has n4 double-sign. A real one gets a second node with its key, which proposes other blocks.
double_sign() {
    if [ "$NODE" = fake ]; then
        echo $(($(height 1) + 3)) > chain/evidence
        return
    fi
    cp chain/n4/config/priv_validator_key.json chain/twin/config
    configure twin 4 26666
    set_key twin broadcast false
    ip netns exec n4 cometbft start --home chain/twin > twin.log 2>&1 &
    PIDS['twin']=$!
    # Only the twin knows these transactions.
    while sleep 0.5; do
        curl -s --noproxy '*' --max-time 5 "http://192.0.2.4:26667/broadcast_tx_async?tx=\"k$RANDOM$RANDOM=v\"" || true
    done > transactions.log 2>&1 &
    PIDS['transactions']=$!
}

# Succeeds if one of the last twenty blocks has evidence, and sets BLOCK to its height.
has_evidence() {
    BLOCK=$(rpc 1 blockchain |
        jq -er '[.result.block_metas[].header | select(.evidence_hash | startswith("E3B0C442") | not)][0].height')
}
