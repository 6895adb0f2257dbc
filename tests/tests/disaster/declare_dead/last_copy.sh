# shellcheck shell=bash
# The host of n3 is replaced, and the other two are lost before the new one has a copy.

init_etcd
no_automation
start_etcd
write 1 before
holds_all 3
# etcd saves its store every 100 ms. Until then the disk does not show that write as committed, and it counts as lost.
sleep 2
stop prod/agent-n3
etcd_at 1 put late 'not on n3'
eventually reported 4 2
stop prod/agent-n1 prod/agent-n2

set_keys host.n3 "agent_port=$((PORT + 14))"
ask_to_join n3 host3
apply_file > approve.out 2>&1
take_grant n3 host3
sed -i '1i automation = "off"' host3/agent/agent.toml
start host3/agent/agent.toml
eventually says 'If a replaced host has a copy' quorate status
holds 'all(.recovery[0].next[]; .operation != "declare")' status

kill_daemon host3/agent
cp -aT prod/agent-n3/member host3/agent/member
start host3/agent/agent.toml
quorate charter set "$(grep -oE -m 1 'kv/retired-[0-9a-f]{8}=attest:off' approve.out)" "${KEYS[@]}"
eventually holds '[.recovery[0].survivors[] | select(.recommended).member] == ["n3"]' status
DECLARE=(quorate declare-dead kv --no-wait --confirm=kv --stays-off 'n1,n2')
for who in ana ben chen; do DECLARE+=(--key "prod/operators/$who/key.pem"); done

# The other hosts never heard of the new one, so the declaration waits and names the override.
"${DECLARE[@]}" > declare.log 2>&1 &
# shellcheck disable=SC2034 # kill_daemon reads it.
PIDS['declare']=$!
eventually says 'override sign --rule survivor-known' cat declare.log
kill_daemon declare
decisions 0
id=$(sed -nE '/--rule survivor-known --proposal/ { s/.*--proposal ([^ ]+).*/\1/p; q }' declare.log)
says 'quorate sign sha256:' quorate override sign --rule survivor-known --proposal "$id" --reason test --share
quorate sign "$(grep -oE -m 1 'sha256:[0-9a-f]{64}' said)" --context ben
says 'Cluster kv serves' timeout 4m "${DECLARE[@]}"
write 3 after
holds_all 3

# An old disk returns, and shows the write that was given up.
start_agents 1
eventually says 'The old disk of n1 holds (at least )?1 revisions that the declaration gave up' quorate status
echo passed
