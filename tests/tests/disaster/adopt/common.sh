# shellcheck shell=bash
# A cluster that runs before Quorate does, with all its files in `members`. A system's script defines:
#
#   set_up            writes the members' configuration
#   serve N           becomes member N, with its data in members/nN
#   serve_alone N     the same, by the system's own procedure for a lost quorum
#   init_system FLAG… runs `init`
#   write_once N      one write, without a retry
#   write, holds_all  as in the prelude

# Runs the function $1 for member $2 without Quorate, and leaves a pid file as an init script would.
by_hand() {
    (
        "$1" "$2" >> "n$2.log" 2>&1 &
        echo $! > "prod/agent-n$2/data/member.pid"
    )
}

# Starts the cluster, and no daemon of Quorate. The arguments are for `init`.
running_cluster() {
    local n
    mkdir members
    set_up
    init_system --watch "$@"
    for n in 1 2 3; do by_hand serve "$n"; done
    write 1 before
    for n in 2 3; do holds_all "$n"; done
}

watch_it() {
    start_daemons
    eventually all_participate
}

all_participate() { holds '[.conditions[]? | select(.condition == "participating")] | length == 3' status; }
advises() { holds "any(.recovery[]?.next[]?; .operation == \"$1\" and .member == \"$2\")" status; }
status_says() { quorate status 2>&1 | tee said || true; has "$1"; }
arm() { quorate system arm --config "$(config "$1")" "${@:2}"; }
disarm() { quorate system disarm --config "$(config "$1")" "${@:2}"; }
is_watching() { [ -e "prod/agent-n$1/watching" ] && [ ! -e "prod/agent-n$1/arming" ]; }
pids() { echo "$(pid_of 1) $(pid_of 2) $(pid_of 3)"; }
all_operators() { quorate declare-dead kv "${KEYS[@]:0:4}" --key prod/operators/chen/key.pem --confirm=kv "$@"; }

# Declares n2 and n3 dead, whose hosts are lost. The arguments are further flags.
recover() {
    eventually advises declare n1
    says 'Cluster kv serves. Still declared dead: n2, n3' all_operators --stays-off n2,n3 "$@"
}

# Rejoins n2 and n3, whose agents run.
grow_back() {
    local n
    rm -r members/n2 members/n3
    for n in 2 3; do eventually advises rejoin "n$n"; done
    says 'has no dead member' all_operators
    write 3 grown
    for n in 1 2 3; do holds_all "$n"; done
    eventually all_participate
}
