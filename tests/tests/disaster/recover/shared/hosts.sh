# shellcheck shell=bash
# Three hosts, each with a coordinator, an agent and an etcd member.

CONFIRM=--confirm=$NETWORK

boot() {
    local host
    for host in "$@"; do
        start "$host/coordinator/coordinator.toml"
        start "$host/agent/agent.toml"
    done
}

power_off() {
    local host
    for host in "$@"; do stop "$host/coordinator" "$host/agent"; done
}

start_member_of() { quorate agent start-member --config "$1/agent/agent.toml"; }

# Prints the time from now until member number $1 acknowledges a write. $2 names the present moment.
time_to_write() {
    local began=${EPOCHREALTIME//[.,]/}
    ETCDCTL_LIMIT=1s POLL_SECONDS=0.1 write "$1" timed
    echo "measured: etcd wrote $(((${EPOCHREALTIME//[.,]/} - began) / 1000)) ms after $2"
}

init_hosts() { init_etcd --shared-hosts; }

# Writes host1 to host3 with the charter of `init`, to which any arguments are applied with sed.
install_hosts() {
    local n
    init_hosts
    if [ $# -gt 0 ]; then
        amend_first_charter "$@"
        no_automation
    fi
    for n in 1 2 3; do
        mkdir "host$n"
        cp -a "prod/coordinator-$n" "host$n/coordinator"
        cp -a "prod/agent-n$n" "host$n/agent"
    done
}

# Installs the hosts with these arguments, and starts them.
found() {
    local n
    install_hosts "$@"
    boot host1 host2 host3
    for n in 1 2 3; do eventually start_member_of "host$n"; done
    write 1 first
    holds_all 2
    holds_all 3
}

# The edit for `found` that shortens the grace, the veto window and the max-age.
# shellcheck disable=SC2034 # The scripts use it.
SHORT='/^(max-age|rule \* grace|class \* irreversible) /s/ 60000( |$)/ 10000\1/'

# Opens a proposal that all operators approve, and prints its id.
approve() {
    local id who answering
    # Right after a stop, another agent's last report may still show the member as up.
    for _ in $(seq 20); do
        answering=$(quorate proposal create "$@" --reason test --dry-run -o json | grep -m 1 '"answering"' | tr -dc 0-9) || true
        [ -z "$answering" ] || break
        sleep 1
    done
    id=$(quorate proposal create "$@" --reason test --approve --confirm=kv --expect-answering "$answering" |
        awk '/^proposal/ && !seen++ { print $2 }') || return
    for who in ben chen; do quorate vote approve "$id" --context "$who" --confirm=kv >&2; done
    echo "$id"
}

# Rejoins the member with this number, and waits until it holds every write.
rejoin() {
    approve rejoin "member:n$1"
    holds_all "$1"
    eventually says 'decision.*effective' quorate decision show "$(newest_decision)"
}

newest_decision() {
    quorate status -o json | sed -nE 's/^ *"token": "[0-9]+\.([0-9]+)",?$/\1/p' | sort -n | tail -n 1
}

# Gives the member with this number an empty disk, and rejoins it.
replace_disk() {
    quorate agent hold --config "host$1/agent/agent.toml" --reason 'new disk' --wait
    rm -r "host$1/agent/member"
    rejoin "$1"
    eventually everyone_is_known
}

# Joins two new hosts, each given as NUMBER:MEMBER, and rejoins their members.
grow_back() {
    local pair
    for pair in "$@"; do
        set_keys "host.n${pair#*:}" "coordinator=$((PORT + 2 * ${pair%:*} + 2))"
        ask_to_join "n${pair#*:}" "host${pair%:*}"
    done
    apply_file
    for pair in "$@"; do
        take_grant "n${pair#*:}" "host${pair%:*}"
        boot "host${pair%:*}"
    done
    eventually has_two_followers
    for pair in "$@"; do
        eventually says "rejoin member:n${pair#*:}" quorate status
        rejoin "${pair#*:}"
    done
}

has_two_followers() { [ "$(quorate quorum list | grep -ci follower)" = 2 ]; }

everyone_is_known() {
    quorate doctor > doctor.out || true
    grep -q 'coordinator' doctor.out && ! grep -q 'has reported that' doctor.out
}

on() { echo "--config=$1/coordinator/coordinator.toml"; }

# Plans with a collection and any options, and has a second operator sign. The plan is in plan.out.
plan_and_sign() {
    rm -f recovery.plan
    quorate recover plan "$@" --out recovery.plan --sign "$CONFIRM" | tee plan.out
    quorate sign recovery.plan --context ben "$CONFIRM" "${@:2}"
}

# Succeeds if the last plan's output matches.
planned() { says "$1" cat plan.out; }

audit() {
    quorate log export > log.txt
    quorate log verify log.txt --charter prod/charter.leaf
    quorate log verify log.txt --replay
}
