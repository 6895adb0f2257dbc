# shellcheck shell=bash
# The host of n2 is lost while a restore, which its agent should stop it for, gets its votes.

restore() { quorate data restore snapshot.db --member n1 --confirm=kv "$@"; }

init_etcd
start_etcd
etcd_at 1 put before value
etcd_at 1 snapshot save snapshot.db
etcd_at 1 put later value
eventually says 'needs 1 more vote' restore --no-wait
first=$(quorate proposal list -o json | jq -r '.proposals[0].id')
stop prod/agent-n2
# The obstacle appears only when the last report of n2 has become stale.
refused 'start the agent of n2; if that host is lost' restore --context ben --wait=45s
eventually holds '.clusters[0].members[1].agentState == "AGENT_STATE_SILENT"' status

# Without an argument, the command keeps the proposed data.
eventually says 'this replaces it.*needs 1 more vote' quorate data restore --confirm=kv --no-wait --stays-off n2
says 'serves. Still declared dead: n2' restore --no-wait --stays-off n2 --key=prod/operators/{ben,chen}/key.pem
for n in 1 3; do
    eventually says value etcd_at "$n" get before
    [ -z "$(etcd_at "$n" get later)" ]
done
# The first proposal must not restore the snapshot once more.
says 'decision 1 has chosen the survivor' quorate proposal show "$first"
holds '[.decisions[] | select(.kind == "declare-dead")] | length == 1' decision list
echo passed
