# shellcheck shell=bash
# Folders that `up` has not written keep their keys, their stores and their owner's settings.

quorate init prod --network "$NETWORK" --cluster kv --adapter etcd --members "$(members)" --port "$PORT" --watch
export FILE=prod/quorate.toml
host=$(sed -n 's/^\[host\.\([^].]*\)\]$/\1/p' "$FILE" | grep -x n1)
mkdir n1
mv prod/agent-n1 n1/agent
! sed -n '/^\[host\.n1\]/,/^\[/p' "$FILE" | grep -q '^coordinator ' || mv prod/coordinator-1 n1/coordinator
sed -i 's/^failures = 3$/failures = 7 # mine/; 1i automation = "off"' n1/agent/agent.toml
before=$(state_of n1/agent)

gives '(.changes | all(startswith("adopt"))) and (.warnings | any(test("probe.failures")))' up "$host" --no-start
[ "$(state_of n1/agent)" = "$before" ]
gives '.changed | not' up "$host" --no-start

printf '%s\n' '[host.n1.agent]' 'probe.interval_ms = 700' >> "$FILE"
gives '.changed' up "$host" --no-start
for line in 'interval_ms = 700' 'failures = 7' 'automation = "off"'; do grep -qx "$line" n1/agent/agent.toml; done

echo 'probe.failures = 4' >> "$FILE"
gives '.warnings | any(test("probe.failures")) | not' up "$host" --no-start
grep -qx 'failures = 4' n1/agent/agent.toml
echo passed
