# shellcheck shell=bash
# The file of `init`, and the one that is exported with the owners' edits, both match the charter.

init_etcd --watch
printf '%s\n' '[notify.sinks.script]' 'type = "exec"' 'command = ["/bin/cat"]' | tee -a prod/coordinator-?/coordinator.toml
sed -i 's/^failures = 3$/failures = 7/' "$(config 2)"
for id in 1 2 3; do
    quorate coordinator run --config "prod/coordinator-$id/coordinator.toml" 2> "coordinator-$id.out" &
    PIDS["coordinator-$id"]=$!
done
stop_all() { kill "${PIDS[@]}"; }

matches() { gives '(.changed or .waiting | not) and .changes == []' quorate apply "$1"; }
eventually matches prod
gives '.changed and (.text | test("host.n1"))' quorate apply --export --dry-run
[ ! -e quorate.toml ]
gives .changed quorate apply --export
gives '.changed | not' quorate apply --export
matches .
grep -qxF '[sink.script]' quorate.toml
[ "$(grep -A 1 -xF '[host.n2.agent.probe]' quorate.toml | tail -n 1)" = 'failures = 7' ]
[ "$(grep -c '^\[host\..*\.' quorate.toml)" = 1 ]

sed -i 's/^armed = false$/armed = true/' quorate.toml
refused 'already exists' quorate apply --export
refused 'hosts are not armed: n1, n2, n3' quorate apply "${KEYS[@]}"
sed -i 's|^network = .*|network = "example.org/other"|; /^key = /d' quorate.toml
refused 'line 3: the coordinators belong to the network' quorate apply "${KEYS[@]}"
echo passed
