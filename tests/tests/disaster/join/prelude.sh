# shellcheck shell=bash
# Functions that the scripts in this folder share. PORT is the first of 40 free ports.

NETWORK=example.org/prod
# shellcheck disable=SC2034 # The scripts use it.
KEYS=(--key prod/operators/ana/key.pem --key prod/operators/ben/key.pem "--confirm=$NETWORK")
declare -A PIDS=()

# Prints the loopback address at an offset from PORT.
at() { echo "127.0.0.1:$((PORT + $1))"; }

# Starts the daemon of a configuration file, and names it by its folder.
start() {
    local folder
    folder=$(dirname "$1")
    quorate "$(basename "$1" .toml)" run --config "$1" >> "$folder.log" 2>&1 &
    PIDS[$folder]=$!
}

stop() {
    local folder
    for folder in "$@"; do
        kill -9 "${PIDS[$folder]}" || true
        wait "${PIDS[$folder]}" || true
        unset "PIDS[$folder]"
        if [ -f "$folder/data/member.pid" ]; then
            kill -9 "$(awk '{ print $1; exit }' "$folder/data/member.pid")" || true
        fi
    done
}

stop_all() {
    local status=$? folder
    set +x
    if [ "$status" != 0 ]; then
        for folder in "${!PIDS[@]}"; do tail -v -n 15 "$folder.log" >&2; done
    fi
    stop "${!PIDS[@]}"
}

# Repeats a command until it succeeds, for up to JOIN_WAIT seconds.
eventually() {
    local end=$((SECONDS + ${JOIN_WAIT:-120}))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 1
    done
}

# Succeeds if the output of a command, on one line with single spaces, matches an extended expression.
prints() {
    local expected=$1 output
    shift
    output=$("$@" 2>&1 | tr -s ' \n' ' ') || return 1
    grep -Eq -- "$expected" <<< "$output"
}

# Succeeds if a command fails, and its error matches.
refused() {
    local expected=$1
    shift
    if "$@" > refused.out 2>&1; then return 1; fi
    prints "$expected" cat refused.out
}

# Runs the commands under one heading of a how-to, after applying the remaining arguments with sed.
follow() {
    local page=docs/how-to/$1.md heading=$2 line lines
    shift 2
    mapfile -t lines < <(
        awk -v heading="## $heading" '
            /^## / { inside = $0 == heading }
            /^```/ { block = $0 == "```console"; next }
            inside && block { sub(/^\$ /, ""); if (sub(/\\$/, "")) printf "%s", $0; else print }' "$page" |
            sed -E -e 's/^quorate (coordinator|agent) run --config/start/' \
                -e 's/^quorate (status|quorum list)/eventually &/' "${@/#/-e}"
    )
    [ "${#lines[@]}" -gt 0 ]
    for line in "${lines[@]}"; do eval "$line"; done
}

# Creates `prod` with the members n1 to n3 at the offsets 20, 22 and 24, and starts its coordinators.
deploy() {
    quorate init prod --network "$NETWORK" --port "$PORT" --cluster kv \
        --members "n1=$(at 20),n2=$(at 22),n3=$(at 24)" "$@"
    export QUORATE_CONFIG=prod/config.toml
    for id in 1 2 3; do start "prod/coordinator-$id/coordinator.toml"; done
    eventually voters 1 2 3
}

# Succeeds if exactly these coordinators take part in Raft, and all of them vote and answer.
voters() {
    local list
    list=$(quorate quorum list -o json | tr -d ' \n') || return 1
    [ "$(grep -oE '"id":"?[0-9]+' <<< "$list" | tr -dc '0-9\n' | xargs)" = "$*" ] &&
        [ "$(grep -oE 'ROLE_(LEADER|FOLLOWER)' <<< "$list" | wc -l)" = $# ] &&
        [ "$(grep -o '"reachable":true' <<< "$list" | wc -l)" = $# ] &&
        ! grep -q '"changing":true' <<< "$list"
}

# Succeeds if the coordinators have a report of this agent's member.
reports() { prints "$1 [a-z]+/[a-z0-9]+ (- )?observer $2" quorate agent list "${@:3}"; }

# Succeeds if the running agent of this folder has verified a certified head that ends in a new amendment.
follows_the_log() {
    quorate charter next > same.charter
    quorate charter sign same.charter --key "${2:-prod/operators/ana/key.pem}" > one.note
    quorate charter sign one.note --key "${3:-prod/operators/ben/key.pem}" > two.note
    eventually quorate charter amend --note two.note "--confirm=$NETWORK"
    eventually grep -aqF "$(grep '^previous ' same.charter)" "$1/data/gate.state"
}

# Fails if a file holds a private key.
is_public() { ! grep -q 'PRIVATE KEY' "$@"; }
