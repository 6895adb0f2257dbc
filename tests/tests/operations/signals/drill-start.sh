# shellcheck shell=bash
# An etcd whose agents have a backup store, of which n2 is overdue almost at once.

found --backup-store "$PWD/backups"
printf '\n[drill]\noverdue_ms = 1000\ndata_age_target_ms = 1\n' >> "$(config 2)"
for n in 1 2 3; do
  printf '\n[notify.sinks.file]\ntype = "exec"\ncommand = ["/bin/sh", "-c", "cat >> ../../events.jsonl"]\n' \
    >> "prod/coordinator-$n/coordinator.toml"
done
# notified TYPE MEMBER [FILTER]
notified() {
  jq -se "any(.type == \"quorate.drill.$1\" and .subject == \"drill/kv/member:$2\" and (${3:-true}))" events.jsonl
}
exits 1 quorate drill run --config "$(config 1)"
grep 'quorate agent run' said.log
start_all
metric() {
  curl -fsS --cacert prod/reader/ca.pem --cert prod/reader/tls.pem --key prod/reader/tls.key \
    "https://127.0.0.1:$PORT/metrics" | grep -x "$1{cluster=\"kv\"} $2"
}
await metric quorate_drill_overdue 1
quorate doctor > doctor.log || true
grep 'a drill is overdue' doctor.log
exits 3 quorate drill report
grep OVERDUE said.log
await notified overdue n2

# The how-to that follows lists all drills, and none may be overdue there.
kill "$(cat agent2.pid)"
wait "$(cat agent2.pid)" || true
sed -i '/^overdue_ms/d' "$(config 2)"
start_agent 2
await metric quorate_drill_overdue 0
await quorate drill report
await notified closed n2
