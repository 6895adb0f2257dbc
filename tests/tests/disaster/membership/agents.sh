# shellcheck shell=bash
# A real etcd member's host is replaced at another address, and the other agents follow it.

deploy --adapter etcd
quorate charter set grace=5s "${KEYS[@]}"
quorate automation pause --reason 'the test replaces n3 itself' --for 1h
start_agents 1 2 3
start_members 1 2 3
eventually etcdctl --endpoints "$(at 20)" put before 'the loss'

move_n3
is_public "$TOML"
propose_rejoin
for operator in ben chen; do eventually quorate vote approve "$ID" --context "$operator" --confirm=kv --expect-answering 2; done
eventually says 'the loss' etcdctl --endpoints "$(at 26)" get before
eventually says ' effective readmit' quorate decision list
eventually says 'n1 ✔ up .* n2 ✔ up .* n3 ✔ up' quorate status
eventually says '"reading":"up"' bash -c "grep '.seen.,.member.:.n3.' prod/agent-n1.log | tail -1"

set_keys cluster.kv.members "n4=$(at 28)"
example "$PAGE" 'Add a host' s/10.0.0.6/127.0.0.1/ >> "$TOML"
set_keys host.n4 "agent_port=$((PORT + 14))"
admit n4 host6
start host6/agent/agent.toml
eventually reports n4 down
eventually grep -q "$(at 28)" prod/agent-n1.log
follows_the_log host6/agent
echo passed
