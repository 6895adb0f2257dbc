# shellcheck shell=bash
# Functions that the scripts in this folder share. PORT is the first of 20 free ports, and ROOT the
# repository. The cluster is kv, and its members n1 to n3.

export QUORATE_CONFIG=prod/config.toml
# shellcheck disable=SC2034 # The scripts use it.
SHIPPED=$ROOT/deploy/playbooks
declare -A PIDS=()
# The number of the last decision.
DECISION=0

# Prints the client port of member number $1.
port() { echo $((PORT + 8 + 2 * $1)); }
config() { echo "prod/agent-n$1/agent.toml"; }
members() { echo "n1=${1:-}127.0.0.1:$(port 1),n2=${1:-}127.0.0.1:$(port 2),n3=${1:-}127.0.0.1:$(port 3)"; }
init() { quorate init prod --network example.org/prod --cluster kv --port "$PORT" "$@"; }

# Starts a daemon, such as `start agent n1`.
start() {
    quorate "$1" run --config "prod/$1-$2/$1.toml" >> "$1-$2.log" 2>&1 &
    PIDS[$1-$2]=$!
}

stop() {
    kill -9 "${PIDS[$1]}" || true
    wait "${PIDS[$1]}" || true
    unset "PIDS[$1]"
}

boot() {
    local n
    for n in 1 2 3; do
        start coordinator "$n"
        start agent "n$n"
    done
}

start_member() { quorate agent start-member --config "$(config "$1")"; }

# Signals member number $1, if its process still works below this directory, and waits for its end.
kill_member() {
    local pid
    pid=$(awk '{ print $1; exit }' "prod/agent-n$1/data/member.pid" 2> /dev/null) || return 0
    [[ $(readlink "/proc/$pid/cwd") == "$(pwd -P)"/* ]] || return 0
    kill "-${2:-KILL}" "$pid"
    eventually test ! -e "/proc/$pid/cwd"
}

stop_all() {
    local status=$? name
    set +x
    for name in "${!PIDS[@]}"; do
        [ "$status" = 0 ] || [[ $name != agent-* ]] || tail -v -n 15 "$name.log" "prod/$name/data/member.log" >&2 || true
        stop "$name"
    done
    for name in 1 2 3; do kill_member "$name" "${STOP_SIGNAL:-KILL}" || true; done
}

# Repeats a command until it succeeds, for up to two minutes.
eventually() {
    local end=$((SECONDS + 120))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 0.5
    done
}

# Succeeds if a command fails, and its output, on one line with single spaces, matches $1.
refused() {
    local status=0
    "${@:2}" > said 2>&1 || status=$?
    cat said
    [ "$status" != 0 ] && has "$1"
}

# The same for a command that succeeds.
says() {
    local status=0
    "${@:2}" > said 2>&1 || status=$?
    cat said
    [ "$status" = 0 ] && has "$1"
}

has() { tr -s ' \n' ' ' < said | grep -E -e "$1" > /dev/null; }

# Runs a command, and repeats it while the coordinators of a loaded machine have no quorum.
patiently() {
    local status _
    for _ in 1 2 3 4 5; do
        status=0
        "$@" --timeout 1m || status=$?
        [ "$status" = 4 ] || break
    done
    return "$status"
}

# Runs a command, and answers its prompt with the flags that it names without a terminal.
confirmed() {
    local status=0 flags
    patiently "$@" > answer 2>&1 || status=$?
    if read -ra flags < <(sed -n 's/.*needs a confirmation; add //p' answer); then
        patiently "$@" "${flags[@]}" 2>&1
    else
        cat answer
        return "$status"
    fi
}

# Opens and approves a proposal as ana, and sets ID.
propose() {
    says . confirmed quorate proposal create "$@" --reason test --approve \
        --request-id "$(cat /proc/sys/kernel/random/uuid)"
    last_id
}
last_id() { ID=$(awk '/^proposal/ { print $2; exit }' said); }

# Adds the other operators' votes on ID, unless it is decided without them, and waits for the outcome.
decide() {
    confirmed quorate vote approve "$ID" --context ben || true
    confirmed quorate vote approve "$ID" --context chen || true
    outcome
}

# Waits for the next decision and its outcome.
outcome() {
    DECISION=$((DECISION + 1))
    eventually quorate decision show "$DECISION" > /dev/null 2>&1 || { quorate proposal show "$ID"; return 1; }
    patiently quorate decision show "$DECISION" --wait
}

# Takes a backup of member number $1, and sets BACKUP to its digest.
back_up() {
    eventually says 'verified by a test restore' quorate data backup --config "$(config "$1")"
    # shellcheck disable=SC2034 # The scripts use it.
    BACKUP=$(awk '$1 == "backup" { print $2 }' said)
}

# Succeeds if $2 members' agents have reported the position $1.
reported() { [ "$(quorate status -o json | grep -c "\"position\": \"$1\"")" -ge "$2" ]; }

# Leaves the members to the operators, so that no restart competes with a test.
no_automation() { sed -i '1i automation = "off"' prod/agent-n?/agent.toml; }

# Edits the first charter with the sed script $1, and signs it again.
amend_first_charter() {
    local who leaf
    quorate charter show --file prod/charter.leaf --text | sed -E "$1" > charter.note
    for who in ana ben chen; do
        quorate charter sign --key "prod/operators/$who/key.pem" charter.note > signed.note
        mv signed.note charter.note
    done
    for leaf in prod/charter.leaf prod/*/charter.leaf; do cp charter.note "$leaf"; done
}

# Allows many irreversible actions in a row.
many_actions() { amend_first_charter '/^budget /s/ [0-9]+ [0-9]+ [0-9]+$/ 20 1000 0/'; }

etcd_at() { etcdctl --endpoints "127.0.0.1:$(port "$1")" --command-timeout 30s "${@:2}"; }
redis_at() { redis-cli -p "$(port "$1")" "${@:2}"; }

# Writes a deployment for a Redis primary, n1, and its two replicas. The key `height` is the
# position. Standard input has more keys for [adapter.data], and the arguments are for `init`.
init_redis() {
    local n more
    more=$(cat)
    init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf" "$@"
    no_automation
    for n in 1 2 3; do
        mkdir "redis$n"
        printf '%s\n' 'bind 127.0.0.1' "port $(port "$n")" "dir $PWD/redis$n" 'save ""' \
            'appendonly yes' 'appendfsync always' 'repl-diskless-sync-delay 0' > "n$n.conf"
        [ "$n" = 1 ] || echo "replicaof 127.0.0.1 $(port 1)" >> "n$n.conf"
        cat >> "$(config "$n")" << END

[adapter.data]
directory = "$PWD/redis$n"
store = "$PWD/store"
position = ["redis-cli", "-p", "$(port "$n")", "get", "height"]
check = ["$ROOT/deploy/data/redis", "check"]
$more
END
    done
}
