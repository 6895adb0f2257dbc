# shellcheck shell=bash
# A cluster loses two hosts while it is only watched.

# shellcheck disable=SC2119 # It needs no further flag.
running_cluster
watch_it
stop prod/agent-n2 prod/agent-n3
eventually advises arm n1
refused 'quorate system arm .*--no-restart' all_operators --stays-off n2,n3 --no-wait
refused 'unarmed' propose declare-dead --survivor n1 --dead n2=attest:off --dead n3=attest:off
arm 1 --no-restart
recover
has 'You attest that n2 does not start again.*You attest that n3 does not start again'
write 1 after

# The hosts return with their members off. Once armed, they keep their gates while they are dead.
start_agents 2 3
for n in 2 3; do
    eventually advises arm "n$n"
    arm "$n" --no-restart
done
refused 'only its gate keeps it stopped' disarm 2
refused DECLARED_DEAD start_member 2
grow_back
quorate system arm "${KEYS[@]}"
echo passed
