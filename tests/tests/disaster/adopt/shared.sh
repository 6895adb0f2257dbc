# shellcheck shell=bash
# A watched cluster loses two hosts with their coordinators, so that nothing can be amended.

running_cluster --shared-hosts
watch_it
stop prod/{agent-n,coordinator-}{2,3}
SURVIVOR=--config=prod/coordinator-1/coordinator.toml
eventually quorate recover collect "$SURVIVOR" --out survivor.collection
says 'You attest that n2 does not start again' \
    quorate recover plan survivor.collection --out recovery.plan --sign --stays-off --off-until-armed n2,n3 "--confirm=$NETWORK"
has 'quorate system arm .*--no-restart'
SIGN=(quorate sign recovery.plan --context ben --stays-off "--confirm=$NETWORK")
refused 'add --off-until-armed n2,n3' "${SIGN[@]}"
"${SIGN[@]}" --off-until-armed n2,n3
arm 1 --no-restart
quorate recover apply "$SURVIVOR" recovery.plan
quorate recover verify recovery.plan --wait
write 1 after
holds_all 1
eventually status_says 'n2 MUST NOT START.*n3 MUST NOT START'
echo passed
