# shellcheck shell=bash
# More functions for the scripts in this folder, which follow data/prelude.sh.

pid_of() { awk '{ print $1; exit }' "prod/agent-n$1/data/member.pid"; }

# Starts the coordinators, and the agents and members with the given numbers. Automation is paused
# meanwhile, so that a slow first start opens no incident.
start_all() {
    local n
    for n in 1 2 3; do start coordinator "$n"; done
    eventually quorate automation pause --for 1h --reason 'first start'
    for n; do start agent "n$n"; done
    for n; do eventually start_member "$n"; done
    eventually healthy $#
    eventually quorate automation resume --reason started
}

stop_everything() {
    stop_all
    kill_member 4
    kill_member 5
}

# holds FILTER ARGUMENT…: checks the JSON that quorate prints, whatever its exit code.
holds() {
    quorate "${@:2}" -o json > answer.json || true
    jq -en "input | $1" answer.json
}

healthy() { holds "[.clusters[0].members[] | select(.health == \"MEMBER_STATE_UP\")] | length == $1" status; }
ends() { eventually holds ".state == \"DECISION_STATE_$2\"" decision show "$1"; }
decisions() { holds ".decisions // [] | length == $1" decision list; }

# Reads the metrics of coordinator 1, with more options for curl.
metrics() { curl -fsS --cacert prod/reader/ca.pem "$@" "https://127.0.0.1:$PORT/metrics"; }
metric() { metrics --cert prod/reader/tls.pem --key prod/reader/tls.key | grep -E "^$1.* $2$"; }

# Writes the configuration of a Redis that stands alone and loses no acknowledged write.
configure_redis() {
    local n
    for n; do
        mkdir "redis$n"
        printf '%s\n' 'bind 127.0.0.1' "port $(port "$n")" "dir $PWD/redis$n" 'save ""' \
            'appendonly yes' 'appendfsync always' > "n$n.conf"
    done
}

# The seconds from an incident's start to one of its deadlines, as a function of jq.
# shellcheck disable=SC2034 # The scripts use it.
AFTER='def s: sub("\\.[0-9]+"; "") | fromdate; def after(f): (f | s) - (.since | s);'
