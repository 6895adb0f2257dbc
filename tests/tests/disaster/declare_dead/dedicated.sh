# shellcheck shell=bash
# Two of three etcd hosts are lost, and the coordinators keep their quorum.

declarations() { holds "[.proposals[]? | select(.kind == \"declare-dead\")] | length == $1" proposal list; }

init_etcd
start_etcd
write 1 before
exits 7 quorate declare-dead
has CLUSTER_SERVES
# A wait that is shorter than the watch gives the same answer.
exits 7 quorate declare-dead --wait=2s
has CLUSTER_SERVES

stop prod/agent-n2 prod/agent-n3
# Neither a missing terminal nor --confirm stands for the attestation.
eventually exits 6 quorate declare-dead kv --no-wait --confirm=kv
has 'survivor n1.*help quorate declare-dead kv --no-wait --powered-off n2,n3 --confirm=kv'
exits 6 quorate declare-dead kv --confirm=kv --powered-off n2
exits 2 quorate declare-dead kv --confirm=kv --powered-off n1,n2,n3
declarations 0

# The first operator is interrupted while she waits for the second, and goes on.
quorate declare-dead kv --powered-off n2,n3 --confirm=kv > ana.log 2>&1 &
# shellcheck disable=SC2034 # The prelude uses it.
PIDS["ana"]=$!
eventually grep -qx '  quorate declare-dead kv --context ben' ana.log
kill_daemon ana
quorate declare-dead kv --no-wait -o json > report.json
declarations 1
mapfile -t BEN < <(jq -r '.next[0].arguments[]' report.json)
mapfile -t ANSWERS < <(jq -r '.next[0].answers[]' report.json)

# The second operator's options bound his vote.
exits 2 "${BEN[@]}" "${ANSWERS[@]}" --accept-loss 0 --param bump-revision=1000
has 'above --accept-loss 0; it lacks --param bump-revision=1000.*quorate proposal veto'
holds 'first(.proposals[] | select(.kind == "declare-dead")).tally.operatorsHave == 1' proposal list

# The second gives his own word, and is interrupted while he follows the decision.
exits 6 "${BEN[@]}" --confirm=kv
exits 9 "${BEN[@]}" "${ANSWERS[@]}" --wait=5s
says 'Cluster kv serves. Still declared dead: n2, n3' "${BEN[@]}"
etcd_at 1 put after 'value of after'
echo after >> acknowledged
holds_all 1
holds '.stage == "new-hosts"' declare-dead kv
declarations 1

# The old hosts come back without their data.
rm -r prod/agent-n[23]/member
start_agents 2 3
eventually holds 'all(.clusters[0].members[]; .agentState == "AGENT_STATE_LIVE")' status
says 'has no dead member' quorate declare-dead kv "${KEYS[@]:0:4}" --confirm=kv --accept-loss 0
write 3 grown
holds_all 2
holds_all 3
eventually exits 7 quorate declare-dead kv
echo passed
