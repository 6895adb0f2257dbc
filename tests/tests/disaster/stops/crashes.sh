# shellcheck shell=bash
# Most members crash, and neither a service manager nor an operator starts them.

init_etcd
start_etcd
write 1 before

# Succeeds if no decision holds the slot, and there have been $1.
settled() { ends "$1" EFFECTIVE && decisions "$1"; }

# Members that an operator has stopped have not crashed, even after their release.
confirmed quorate automation pause --reason 'the holds come first' --for 1h
for n in 2 3; do quorate agent hold --config "$(config "$n")" --reason test --wait; done
for n in 2 3; do quorate agent release --config "$(config "$n")" --wait; done
confirmed quorate automation resume --reason 'both are released'
sleep 25
decisions 0
start_members 2 3
write 1 after-release
eventually healthy 3
for n in 2 3; do eventually test ! -e "prod/agent-n$n/data/member.stopped"; done

# The survivor keeps its process.
survivor=$(pid_of 1)
kill -9 "$(pid_of 2)" "$(pid_of 3)"
write 2 after-two
eventually healthy 3
settled 2
[ "$(pid_of 1)" = "$survivor" ]

# A power cut ends every process, and only Quorate's daemons start at boot.
stop prod/coordinator-{1,2,3} prod/agent-n{1,2,3}
# The members' parents would not have survived it either.
rm prod/agent-n?/data/member.pid.exit
start_daemons
write 1 after-all
eventually healthy 3
settled 5
for n in 1 2 3; do holds_all "$n"; done

# The agents that started the members are replaced, and their successors still recognise a crash.
for n in 1 2 3; do kill_daemon "prod/agent-n$n"; done
start_agents 1 2 3
# Until a new agent has seen its member answer, it takes any unknown ending for a crash.
sleep 15
write 1 after-new-agents
kill -9 "$(pid_of 2)" "$(pid_of 3)"
write 2 after-their-crash
eventually healthy 3
settled 7

# A member that hangs is not restarted during the storm, while the crashed ones come back.
hung=$(pid_of 1)
kill -STOP "$hung"
kill -9 "$(pid_of 2)" "$(pid_of 3)"
write 2 beside-a-hung-member
[ "$(pid_of 1)" = "$hung" ]
kill -CONT "$hung"
for n in 1 2 3; do holds_all "$n"; done
echo passed
