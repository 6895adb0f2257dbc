# shellcheck shell=bash
# A real etcd member's host is replaced at another address, and the other agents follow it.

deploy --adapter etcd
quorate charter set grace=5s "${KEYS[@]}"
quorate automation pause --reason 'the test replaces n3 itself' --for 1h
start_agents 1 2 3
start_members 1 2 3
eventually etcdctl --endpoints "$(at 20)" put before 'the loss'
stop prod/agent-n3
rm -r prod/agent-n3

follow replace-a-host 'Replace an agent' "s/10.0.0.9:2379/$(at 26)/" '/rejoin/d'
is_public host3.request host3.grant
eventually reports n3 down
quorate automation resume --reason 'n3 may rejoin'
follow replace-a-host 'Replace an agent' '/rejoin/!d' 's/.*/eventually & -o json > proposal.json/'
id=$(grep -oE '"id": *"[^"]+' proposal.json | head -1)
for operator in ben chen; do eventually quorate vote approve "${id##*\"}" --context "$operator" --confirm=kv --expect-answering 2; done
eventually says 'the loss' etcdctl --endpoints "$(at 26)" get before
eventually says ' effective readmit' quorate decision list
eventually says 'n1 ✔ up .* n2 ✔ up .* n3 ✔ up' quorate status
eventually says '"reading":"up"' bash -c "grep '.seen.,.member.:.n3.' prod/agent-n1.log | tail -1"

follow join-a-deployment 'Add a member' "s/10.0.0.6:2379/$(at 28)/"
eventually reports n4 down
eventually grep -q "$(at 28)" prod/agent-n1.log
follows_the_log host6/agent
echo passed
