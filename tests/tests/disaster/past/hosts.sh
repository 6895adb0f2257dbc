# shellcheck shell=bash
# Puts the hosts of recover/shared/hosts.sh into the network namespaces NAMESPACE[N], with the
# addresses ADDRESS[N]. A client outside them writes to every address.

init_hosts() {
    export QUORATE_CONFIG=prod/config.toml
    quorate init prod --network "$NETWORK" --cluster kv --adapter etcd \
        --hosts "${ADDRESS[1]},${ADDRESS[2]},${ADDRESS[3]}" \
        --members "n1=${ADDRESS[1]}:2379,n2=${ADDRESS[2]}:2379,n3=${ADDRESS[3]}:2379"
}

start() { start_behind "$1" ip netns exec "${NAMESPACE[${1//[^0-9]/}]}"; }

start_member_of() {
    ip netns exec "${NAMESPACE[${1#host}]}" quorate agent start-member --config "$1/agent/agent.toml"
}

etcd_at() { etcdctl --endpoints "${ADDRESS[$1]}:2379" --command-timeout 10s "${@:2}"; }

# Runs `up` on the host with the first number, for the member with the second.
up_at() {
    ip netns exec "${NAMESPACE[$1]}" quorate up "$TOML" --host "n$2" --into "host$1" --no-start "${@:3}"
}

# Moves that member from its first host to this one, which then asks to join.
request() {
    sed -i "s/\"${ADDRESS[$2]}\([\":]\)/\"${ADDRESS[$1]}\1/" "$TOML"
    set_keys "host.n$2" "request=$(up_at "$@" --no-wait -o json | jq -er .request)"
}

accept() {
    up_at "$@" --wait
    sed -i '1i automation = "off"' "host$1/agent/agent.toml"
    boot "host$1"
}

# `add` cuts the hosts 1 to 3 from the others, and `del` connects them again.
partition() {
    local old new
    for old in 1 2 3; do
        for new in 4 5 6; do ip -n "${NAMESPACE[old]}" route "$1" blackhole "${ADDRESS[new]}"; done
    done
}

# Writes a new key to each address in every round, and lists the acknowledged ones in `written`.
client() {
    local host key
    set +x
    while [ -e writing ]; do
        for host in "${!ADDRESS[@]}"; do
            key=client/host$host/$EPOCHREALTIME
            { etcd_at "$host" --command-timeout 2s put "$key" . && echo "$key" >> written; } &
        done
        sleep 1
        wait
    done
}

start_client() {
    touch writing written
    client >> client.log 2>&1 &
    PIDS['client']=$!
}

stop_client() {
    rm writing
    wait "${PIDS[client]}"
    unset 'PIDS[client]'
}

# Prints the number of writes that the hosts in a pattern such as [123] have acknowledged.
acknowledged_by() { grep -c "^client/host$1/" written || true; }

# Waits until each of these hosts has acknowledged a further write.
serves() {
    local host
    for host in "$@"; do eventually has_more "$host" "$(acknowledged_by "$host")"; done
}

has_more() { [ "$(acknowledged_by "$1")" -gt "$2" ]; }

# Succeeds if a host's member holds every write that any member has acknowledged. Stop the client first.
holds_written() {
    etcd_at "$1" get client/ --prefix --keys-only | sort > held
    [ -z "$(sort written | comm -23 - held)" ]
}
