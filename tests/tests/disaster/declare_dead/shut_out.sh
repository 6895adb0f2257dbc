# shellcheck shell=bash
# Two etcd hosts return after a declaration, and their members are started without the gate.

verdict_is() { holds "any(.. | objects; .state == \"SERVICE_STATE_$1\" and (.cause // \"\") == \"$2\")" status; }
# Runs etcd on the data of member $1, with the remaining arguments.
bare() {
    exec timeout 5m etcd --name "n$1" --data-dir "prod/agent-n$1/member" \
        --listen-client-urls "http://$(address "$1")" --advertise-client-urls "http://$(address "$1")" \
        --listen-peer-urls "http://$(at $((30 + $1)))" "${@:2}"
}
by_hand() { (bare "$@"); }
data() { find "prod/agent-n$1/member/member" -type f -exec cksum {} + | sort; }
declare_dead() { quorate declare-dead kv "${KEYS[@]:0:4}" --key prod/operators/chen/key.pem --confirm=kv "$@"; }

init_etcd
start_etcd
write 1 before
stop prod/agent-n2 prod/agent-n3
eventually says 'Cluster kv serves' declare_dead --stays-off n2,n3
write 1 after

# n3's agent learns of the declaration first. Its mark holds when that agent is gone again.
data 3 > data.before
start_agents 3
eventually test -e prod/agent-n3/member/proxy
kill_daemon prod/agent-n3
refused 'member and proxy' by_hand 3
refused 'member and proxy' by_hand 3 --force-new-cluster
data 3 | diff data.before -
refused 'delete [^ ]*member/proxy' quorate gate --config "$(config 3)"
start_agents 3

# n2 starts before its agent, so only the other agents' probes can see it.
# etcd greets its old peers before it drops them, and ends if n1 answers in time that it was removed.
kill -STOP "$(pid_of 1)"
bare 2 --force-new-cluster > second.log 2>&1 &
PIDS["second"]=$!
eventually etcd_at 2 put a lost
kill -CONT "$(pid_of 1)"
for key in b c d e; do eventually etcd_at 2 put "$key" lost; done
eventually verdict_is NOT_SERVING two-writers
kill "${PIDS["second"]}"
wait "${PIDS["second"]}" || true
unset 'PIDS[second]'

# Its disk still shows the second cluster. That of n3 does not.
start_agents 2
eventually verdict_is DEGRADED two-writers
quorate status > said || true
has 'it was split: n2 ran while shut out'
refused 'n2 ran while shut out' quorate doctor

# Rejoins end the marks and the alarm.
for n in 2 3; do
    eventually test -e "prod/agent-n$n/member/proxy"
    mv "prod/agent-n$n/member/member" "old-n$n"
done
eventually says 'has no dead member' declare_dead
write 3 grown
for n in 2 3; do
    holds_all "$n"
    test ! -e "prod/agent-n$n/member/proxy"
done
eventually verdict_is SERVING ''
echo passed
