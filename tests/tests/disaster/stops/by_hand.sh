# shellcheck shell=bash
# An administrator stops one member with SIGTERM, and then all of them.

init_etcd
start_etcd
write 1 before
eventually healthy 3

reminds() {
    quorate status > said || true
    tr -s ' \n' ' ' < said | grep "$1 stopped by hand (to start, run .quorate agent start-member"
}

stays_stopped() {
    eventually reminds "$1"
    sleep 25
    decisions 0
    holds '.proposals // [] | map(select(.kind == "restart")) | length == 0' proposal list
}

kill_member 3 TERM
stays_stopped 'n3 was'
start_members 3
eventually healthy 3

# The stop outlasts Quorate's daemons.
for n in 1 2 3; do kill "$(pid_of "$n")"; done
eventually reminds 'n1, n2 and n3 were'
# The leader shuts down slowly, and `stop` would kill it.
for n in 1 2 3; do eventually test ! -e "/proc/$(pid_of "$n")/cwd"; done
stop prod/coordinator-{1,2,3} prod/agent-n{1,2,3}
start_daemons
stays_stopped 'n1, n2 and n3 were'

# An orderly reboot stops members in the same way. It is simulated by changing the recorded boot id.
stop prod/coordinator-{1,2,3} prod/agent-n{1,2,3}
edit_state '1s/^/earlier-/' prod/agent-n?/data/member.run
start_daemons
write 1 after-reboot
eventually healthy 3
for n in 1 2 3; do holds_all "$n"; done
echo passed
