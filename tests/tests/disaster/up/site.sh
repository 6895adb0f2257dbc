# shellcheck shell=bash
# Three hosts that run one action, and three operators. Each has a folder of its own name.

unset QUORATE_CONFIG

stop_all() {
    local status=$? log
    set +x
    rm -f ./*/door.json
    for log in */*.log; do
        [ -e "$log" ] || continue
        [ "$status" = 0 ] || tail -v -n 15 "$log" >&2
        quorate down "${log%/*}" > /dev/null || true
    done
}

# as OPERATOR ARGUMENT…
as() { XDG_CONFIG_HOME=$PWD/$1 quorate "${@:2}"; }

# up HOST [ARGUMENT…], with the file $FILE and the folder $INTO if they are set.
up() { quorate up "${FILE:-quorate.toml}" --host "$1" --into "${INTO:-$1}" "${@:2}"; }

# gives FILTER COMMAND…: the command succeeds, and its JSON passes the filter.
gives() { { "${@:2}" -o json > answer.json && jq -e "$1" answer.json > /dev/null; } || { cat answer.json; false; }; }

# apply OPERATOR [ARGUMENT…]
apply() { as "$1" apply --as "$1" "--confirm=$NETWORK" --no-wait "${@:2}"; }

# Makes the keys of a new host, and names them in the file.
request() {
    gives '.changed and .waiting' up "$1"
    sed -i "/^\[host\.$1\]/,/^\[/ { /^fingerprint/d }" quorate.toml
    sed -i "/^\[host\.$1\]/a fingerprint = $(jq .fingerprint answer.json)" quorate.toml
}

write_file() {
    local n name
    echo "network = \"$NETWORK\"" > quorate.toml
    printf '[operator.%s]\n' ana ben chen >> quorate.toml
    for n in 1 2 3; do
        printf '%s\n' "[host.n$n]" 'address = "127.0.0.1"' "coordinator = $((PORT + 4 * n))" \
            "[host.n$n.action.hello]" 'command = ["/bin/true"]' >> quorate.toml
    done
    for name in ana ben chen; do as "$name" apply --as "$name" --no-wait; done
}

# Leaves each host's grant at its door.
sign_charter() {
    local host
    for host in n1 n2 n3; do request "$host"; done
    apply ana
    apply ben
}

found() {
    local host
    write_file
    sign_charter
    for host in n1 n2 n3; do gives '.changed and (.waiting | not)' up "$host"; done
    eventually apply ana
    eventually serves
}

serves() { gives '[.clusters[0].members[] | select(.agentState == "AGENT_STATE_LIVE")] | length == 3' as ana status; }

# Describes the keys, stores, settings and processes of these folders.
state_of() {
    find "$@" -type f \( -name '*.redb' -printf '%p %i\n' -o ! -path '*/data/*' ! -name '*.log' -exec cksum {} + \) | sort
}
