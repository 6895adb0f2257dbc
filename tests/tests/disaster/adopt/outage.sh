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
eventually status_says 'No gate is known to hold back n2, n3'
eventually refused 'add --off-until-armed n2,n3' all_operators --stays-off n2,n3
refused 'add --off-until-armed n3' all_operators --stays-off n2,n3 --off-until-armed n2
holds '.proposals // [] | length == 0' proposal list
recover --off-until-armed n2,n3
has 'You attest that n2 does not start again.*You attest that n3 does not start again'
has 'Still declared dead.*n2 MUST NOT START.*n3 MUST NOT START'
write 1 after
status_says 'n2 MUST NOT START.*n3 MUST NOT START'

# The host of n2 was lost during its arming, and has not learned of the declaration.
touch prod/agent-n2/arming
refused 'n2 is declared dead' arm 2
test -e prod/agent-n2/arming

# The hosts return with their members off. Once armed, they keep their gates while they are dead.
start_agents 2 3
for n in 2 3; do
    eventually advises arm "n$n"
    arm "$n" --no-restart
done
eventually holds 'all(.recovery[].next[]; .operation != "arm")' status
refused 'only its gate keeps it stopped' disarm 2
refused 'only its gate keeps it stopped' disarm 2 --anyway
# A killed disarming leaves this file. Arming then only takes it back.
touch prod/agent-n2/arming
says 'n2 is armed' arm 2
refused DECLARED_DEAD start_member 2
grow_back
quorate system arm "${KEYS[@]}"
echo passed
