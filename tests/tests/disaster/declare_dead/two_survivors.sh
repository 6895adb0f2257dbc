# shellcheck shell=bash
# Five coordinators without agents pass on an amendment, and then a plan when three of them are lost.

# shellcheck disable=SC2034 # The prelude uses it.
POLL_SECONDS=0.3
init --members "$(members)" --coordinators 5
mkdir hosts
mv prod/coordinator-? hosts
for n in 1 2 3 4 5; do start "hosts/coordinator-$n/coordinator.toml"; done
separate_machines ana ben
eventually voters 1 2 3 4 5

# Coordinator 1 misses the amendment, so it will need the other survivor's log.
eventually quorate log export > /dev/null
sleep 3
stop hosts/coordinator-1
eventually says 'not in force yet' on_machine ana quorate charter set grace=90s --share "--confirm=$NETWORK"
read -ra APPROVE < <(grep 'quorate charter approve' said)
exits 6 on_machine ben "${APPROVE[@]}"
has 'Signed by ana.*grace'
on_machine ben "${APPROVE[@]}" "--confirm=$NETWORK"
says 'in force already' on_machine ana "${APPROVE[@]}"
sleep 3

stop hosts/coordinator-{3,4,5}
start hosts/coordinator-1/coordinator.toml
eventually refused 'Silent: coordinator/3' quorate declare-dead kv

# Both begin at once, each with a reason of their own, and neither is asked a third time.
for who in ana ben; do begin_at_terminal "$who" "quorate declare-dead kv --suspend --reason 'seen by $who'"; done
for who in ana ben; do shows "$who" 'type their names'; done
answer ana 'type their names' coordinator/3,coordinator/4,coordinator/5
shows ana "On ben's machine"
answer ben 'type their names' coordinator/3,coordinator/4,coordinator/5
eventually voters 1 2
eventually quorate recover verify
says 'grace 90000' quorate charter show --text
cat ana.log ben.log
echo passed
