# shellcheck shell=bash disable=SC2034 # The scripts use the variables.
# Functions for the scripts that `manual::run_script` runs. ROOT is the repository, and PORT the first
# of 40 free ports. The deployment is the folder `prod`, its cluster kv, and the members n1, n2, ….

# Options, which a test may change.
NETWORK=example.org/prod
WAIT_SECONDS=120
POLL_SECONDS=1
ETCDCTL_LIMIT=10s
# The signal with which `stop_all` ends the members.
STOP_SIGNAL=KILL

export ETCDCTL_API=3
SHIPPED=$ROOT/deploy/playbooks
TOML=prod/quorate.toml
KEYS=(--key prod/operators/ana/key.pem --key prod/operators/ben/key.pem "--confirm=$NETWORK")
# The background processes, which `stop_all` kills. A daemon's name is its folder.
declare -A PIDS=()
# The number of the last decision.
DECISION=0

## Waiting and asserting

# Repeats a command until it succeeds.
eventually() {
    local end=$((SECONDS + WAIT_SECONDS))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep "$POLL_SECONDS"
    done
}

# Succeeds if a command exits with the code $1. Its output stays in the file `said`.
exits() {
    local status=0
    "${@:2}" > said 2>&1 || status=$?
    cat said
    [ "$status" = "$1" ]
}

# Succeeds if `said`, on one line with single spaces, matches the extended expression $1.
has() { tr -s ' \n' ' ' < said | grep -E -e "$1" > /dev/null; }

# The command must succeed for `says` and fail for `refused`, and its output must match $1.
says() { exits 0 "${@:2}" && has "$1"; }
refused() { ! exits 0 "${@:2}" && has "$1"; }

# holds FILTER ARGUMENT…: checks the JSON that quorate prints, whatever its exit code.
holds() {
    quorate "${@:2}" -o json | tee answer.json || true
    jq -en "input | $1" answer.json
}

# Runs the commands under one heading or subheading of a how-to, after applying the remaining arguments with sed.
follow() {
    local page=docs/how-to/$1.md heading=$2 line lines
    shift 2
    mapfile -t lines < <(
        awk -v heading="## $heading" '
            /^## / { inside = whole = $0 == heading }
            /^### / { inside = whole || $0 == "#" heading }
            /^```/ { block = $0 == "```console"; next }
            inside && block { sub(/^\$ /, ""); if (sub(/\\$/, "")) printf "%s", $0; else print }' "$page" |
            sed -E -e 's/^quorate (coordinator|agent) run --config/start/' \
                -e 's/^quorate (status|quorum list)/eventually &/' "${@/#/-e}"
    )
    [ "${#lines[@]}" -gt 0 ]
    for line in "${lines[@]}"; do eval "$line"; done
}

# Prints the TOML under one heading of a how-to, after applying the remaining arguments with sed.
example() {
    awk -v heading="## $2" '
        /^## / { inside = $0 == heading }
        /^```/ { block = $0 == "```toml"; print ""; next }
        inside && block' "docs/how-to/$1.md" | sed -E -f <(printf '%s\n' "${@:3}") | cat -s
}

## Writing a deployment

# Prints the loopback address at an offset from PORT.
at() { echo "127.0.0.1:$((PORT + $1))"; }

# These take a member's number. Its client port is at the offset 20, 22, ….
port() { echo $((PORT + 18 + 2 * $1)); }
address() { echo "127.0.0.1:$(port "$1")"; }
config() { echo "prod/agent-n$1/agent.toml"; }
pid_of() { awk '{ print $1; exit }' "prod/agent-n$1/data/member.pid"; }

# Prints the value of --members for three members, with the URL scheme $1 if there is one.
members() { echo "n1=${1:-}$(address 1),n2=${1:-}$(address 2),n3=${1:-}$(address 3)"; }

init() {
    export QUORATE_CONFIG=prod/config.toml
    quorate init prod --network "$NETWORK" --cluster kv --port "$PORT" "$@"
}

init_etcd() { init --adapter etcd --members "$(members)" "$@"; }

# Leaves the members to the operators, so that no restart competes with a test.
no_automation() { sed -i '1i automation = "off"' prod/agent-n?/agent.toml; }

# Edits the first charter with the sed scripts in the arguments, and signs it again.
amend_first_charter() {
    local who leaf
    quorate charter show --file prod/charter.leaf --text | sed -E "${@/#/-e}" > charter.note
    for who in ana ben chen; do
        quorate sign charter.note --key "prod/operators/$who/key.pem"
    done
    for leaf in prod/charter.leaf prod/*/charter.leaf; do cp charter.note "$leaf"; done
}

# Allows many irreversible actions in a row.
many_actions() { amend_first_charter '/^budget /s/ [0-9]+ [0-9]+ [0-9]+$/ 20 1000 0/'; }

## Changing the membership

# set_keys TABLE KEY=VALUE…: edits or adds a table of the deployment's file. An empty value removes its key.
set_keys() {
    local pair value
    grep -qxF "[$1]" "$TOML" || printf '\n[%s]\n' "$1" >> "$TOML"
    for pair in "${@:2}"; do
        value=${pair#*=}
        [[ $value =~ ^(true|false|[0-9]*|\[.*)$ ]] || value=\"$value\"
        awk -v header="[$1]" -v key="${pair%%=*}" -v value="$value" '
            /^\[/ { inside = $0 == header }
            !inside || $1 != key
            $0 == header && value != "" { print key " = " value }' "$TOML" > edited.toml
        cat edited.toml > "$TOML"
    done
}

# Removes these tables from the file, with those below them.
drop_tables() {
    local table
    for table; do
        awk -v table="[$table" '/^\[/ { inside = $0 == table "]" || index($0, table ".") == 1 } !inside' "$TOML" > edited.toml
        cat edited.toml > "$TOML"
    done
}

# These take a host of the file, the directory that stands for its machine, and options of `up`. They start nothing.
up_into() { quorate up "$TOML" --host "$1" --into "$2" --no-start "${@:3}"; }
ask_to_join() {
    up_into "$@" -o json > up.json
    set_keys "host.$1" "request=$(jq -er .request up.json)"
}
take_grant() { eventually holds '.request == null' up "$TOML" --host "$1" --into "$2" --no-start "${@:3}"; }

# Amends the charter to match the file, with the keys of ana and ben.
apply_file() { quorate apply "$TOML" "${KEYS[@]}" "$@"; }

# Takes a new host from no key to complete folders.
admit() {
    ask_to_join "$@"
    apply_file
    take_grant "$1" "$2"
}

# Runs `apply` as the operator $1, on a machine without any other configuration. Its folder is then in ./$1.
apply_as() {
    local own=$1/.config/quorate/${NETWORK//\//_}/$1
    mkdir -p "$1"
    ln -sfn "${own#*/}/operator" "$1/operator"
    XDG_CONFIG_HOME=$PWD/$1/.config env -u QUORATE_CONFIG quorate apply "$TOML" --as "$@"
}

## Starting and stopping

# Starts the daemon of a configuration file, behind the command in the remaining arguments.
start_behind() {
    local folder=${1%/*}
    "${@:2}" quorate "$(basename "$1" .toml)" run --config "$1" >> "$folder.log" 2>&1 &
    PIDS[$folder]=$!
}

start() { start_behind "$1"; }
start_coordinators() { local n; for n in 1 2 3; do start "prod/coordinator-$n/coordinator.toml"; done; }
start_agents() { local n; for n; do start "$(config "$n")"; done; }
start_member() { quorate agent start-member --config "$(config "$1")"; }
start_members() { local n; for n; do eventually start_member "$n"; done; }

# Keeps the commands of these running members for `run_member`.
save_commands() { local n; for n; do cat "/proc/$(pid_of "$n")/cmdline" > "command$n"; done; }

# Runs the saved command of member $1 behind the remaining arguments, so that its agent finds it.
run_member() {
    local words folder=prod/agent-n$1
    mapfile -d '' words < "command$1"
    (cd "$folder" && exec setsid "${@:2}" "${words[@]}") >> "$folder/data/member.log" 2>&1 &
    echo $! > "$folder/data/member.pid"
}

start_daemons() {
    start_coordinators
    start_agents 1 2 3
}

# Creates `prod` with three members and these options, and starts its coordinators.
deploy() {
    init --members "$(members)" "$@"
    start_coordinators
    eventually voters 1 2 3
}

# Starts the coordinators, and the agents and members with these numbers.
start_all() {
    start_coordinators
    start_agents "$@"
    start_members "$@"
    eventually healthy $#
}

# Starts the coordinators, three agents and their etcd members, which then hold the key `first`.
start_etcd() {
    local n
    start_daemons
    eventually voters 1 2 3
    for n in 1 2 3; do start_member "$n"; done
    eventually etcd_at 1 put first value
    for n in 1 2 3; do eventually etcd_at "$n" get first; done
    sleep 3
}

# Kills one of PIDS. An agent's member keeps running.
kill_daemon() {
    kill -9 "${PIDS[$1]}" || true
    wait "${PIDS[$1]}" || true
    unset "PIDS[$1]"
}

# Kills these of PIDS, and each agent's member with it.
stop() {
    local folder
    for folder in "$@"; do
        kill_daemon "$folder"
        if [ -f "$folder/data/member.pid" ]; then
            kill -9 "$(awk '{ print $1; exit }' "$folder/data/member.pid")" || true
        fi
    done
}

# Sends the signal $2 to the process in a pid file, if it still works in this directory or below, and waits for its end.
end_process() {
    local pid
    pid=$(awk '{ print $1; exit }' "$1" 2> /dev/null) || return 0
    [[ $(readlink "/proc/$pid/cwd")/ == "$(pwd -P)"/* ]] || return 0
    kill "-$2" "$pid"
    eventually test ! -e "/proc/$pid/cwd"
}

kill_member() { end_process "prod/agent-n$1/data/member.pid" "${2:-KILL}"; }

# Ends every process. After a failure it prints the ends of their logs.
stop_all() {
    local status=$? name
    set +x
    for name in "${!PIDS[@]}"; do
        [ "$status" = 0 ] || tail -v -n 15 "$name.log" "$name/data/member.log" >&2 2> /dev/null || true
        kill_daemon "$name"
    done
    for name in */*/data/member.pid; do end_process "$name" "$STOP_SIGNAL" || true; done
}

## Reading a deployment's state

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
reports() { says "$1 [a-z]+/[a-z0-9]+ (- )?observer $2" quorate agent list "${@:3}"; }

# Succeeds if the running agent of this folder has verified a certified head that ends in a new amendment.
follows_the_log() {
    quorate charter show --next > same.charter
    quorate sign same.charter --key "${2:-prod/operators/ana/key.pem}"
    quorate sign same.charter --key "${3:-prod/operators/ben/key.pem}"
    eventually quorate submit same.charter "--confirm=$NETWORK"
    eventually grep -aqF "$(grep '^previous ' same.charter)" "$1/data/gate.state"
}

# Applies the sed script $1 to the body of each state file that follows, and renews its checksum.
edit_state() {
    local file body
    for file in "${@:2}"; do
        body=$(tail -n +3 "$file" | sed "$1")
        printf '%s\n' "$(head -n 1 "$file")" "sha256:$(sha256sum <<< "$body" | cut -d ' ' -f 1)" "$body" > edited.state
        cat edited.state > "$file"
    done
}

# Fails if a file holds a private key.
is_public() { ! grep -q 'PRIVATE KEY' "$@"; }

# Succeeds if $2 members' agents have reported the position $1.
reported() { [ "$(quorate status -o json | grep -c "\"position\": \"$1\"")" -ge "$2" ]; }

# Waits until every agent has seen the member with this number up, because only then do their probes count.
until_seen_up() {
    local agent
    for agent in prod/agent-n?; do eventually grep -q "^probe n$1 .* confirmed$" "$agent/data/checks.state"; done
}

healthy() { holds "[.clusters[0].members[] | select(.health == \"MEMBER_STATE_UP\")] | length == $1" status; }
ends() { eventually holds ".state == \"DECISION_STATE_$2\"" decision show "$1"; }
decisions() { holds ".decisions // [] | length == $1" decision list; }

# Reads the metrics of coordinator 1, with more options for curl.
metrics() { curl -fsS --cacert prod/reader/ca.pem "$@" "https://127.0.0.1:$PORT/metrics"; }
metric() { metrics --cert prod/reader/tls.pem --key prod/reader/tls.key | grep -E "^$1.* $2$"; }

# Prints the jq function `after`: the seconds from the first decision to one of its incident's deadlines. The incident's
# own `since` is earlier if a proposal was voided before that decision.
define_after() {
    printf '%s\n' 'def s: sub("\\.[0-9]+"; "") | fromdate;'
    echo "def after(f): (f | s) - ($(quorate decision show 1 -o json | jq .time) | s);"
}

## Acting as the operators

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

# Opens and approves a proposal as ana, and sets ID. It fails on a refusal also where `set -e` is off, as in `eventually`.
propose() {
    says . confirmed quorate proposal create "$@" --reason test --approve \
        --request-id "$(cat /proc/sys/kernel/random/uuid)" || return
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
    BACKUP=$(awk '$1 == "backup" { print $2 }' said)
}

## etcd and Redis

etcd_at() { etcdctl --endpoints "$(address "$1")" --command-timeout "$ETCDCTL_LIMIT" "${@:2}"; }
redis_at() { redis-cli -p "$(port "$1")" "${@:2}"; }

# Writes a key through a member. `holds_all` expects it from then on.
write() {
    eventually etcd_at "$1" put "$2" "value of $2"
    echo "$2" >> acknowledged
}

holds_all() {
    local key
    while read -r key; do eventually says "value of $key" etcd_at "$1" get "$key"; done < acknowledged
}

# Writes the configuration of a Redis that stands alone and loses no acknowledged write.
configure_redis() {
    local n
    for n; do
        mkdir "redis$n"
        printf '%s\n' 'bind 127.0.0.1' "port $(port "$n")" "dir $PWD/redis$n" 'save ""' \
            'appendonly yes' 'appendfsync always' > "n$n.conf"
    done
}

# Writes a deployment for a Redis primary, n1, and its two replicas. The key `height` is the
# position. Standard input has more keys for [adapter.data], and the arguments are for `init`.
init_redis() {
    local n more
    more=$(cat)
    init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf" "$@"
    no_automation
    configure_redis 1 2 3
    for n in 1 2 3; do
        echo 'repl-diskless-sync-delay 0' >> "n$n.conf"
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
