# shellcheck shell=bash
# All nine closing checks on etcd and Prometheus, with the commands of the manual.

init_etcd --playbook "$SHIPPED"/s22-closing-checklist.toml
prometheus="127.0.0.1:$((PORT + 19))"
for n in 1 2 3; do
  printf '\n[prometheus]\nurl = "http://%s"\n' "$prometheus" >> "$(config $n)"
  sed -n '/^\[measure\]/,/^integrity/p' docs/how-to/write-a-playbook.md |
    sed "s/127.0.0.1:2379/$(address $n)/" >> "$(config $n)"
done
start_etcd
until_seen_up 2
kill -9 "$(pid_of 2)"
eventually holds '.state == "DECISION_STATE_EFFECTIVE"' decision show 1
open_checks() {
  holds "[.checks[] | select(.standing != \"passed\") | .check] == $1" incident show s22-n2-1
}

# Without Prometheus, no alert is not the same as no answer.
eventually open_checks '["alerts-resolved", "metrics-flowing"]'
exits 7 quorate incident close s22-n2-1 --reason restarted
grep CHECKLIST_OPEN said
quorate doctor > doctor.log || true
grep 'measurements fail' doctor.log

cat > prometheus.yml << END
global: {scrape_interval: 2s, evaluation_interval: 2s}
rule_files: [alerts.yml]
scrape_configs: [{job_name: etcd, static_configs: [{targets: ["$(address 2)"], labels: {member: n2}}]}]
END
echo 'groups: [{name: test, rules: [{alert: Keys, expr: etcd_debugging_mvcc_keys_total > 2}]}]' > alerts.yml
etcd_at 1 put surplus value
prometheus --config.file prometheus.yml --storage.tsdb.path tsdb --web.listen-address "$prometheus" 2> prometheus.log &
# shellcheck disable=SC2034 # stop_all reads it.
PIDS['prometheus']=$!
eventually holds '.checks[] | select(.check == "alerts-resolved") | .value | contains("n2: 1")' incident show s22-n2-1
eventually open_checks '["alerts-resolved"]'

etcd_at 1 del surplus
etcd_at 1 compact "$(etcd_at 1 put first again -w json | jq .header.revision)"
eventually open_checks '[]'
eventually quorate incident close s22-n2-1 --reason restarted --dry-run
quorate incident close s22-n2-1 --reason restarted
quorate log export > log.txt
quorate log verify evidence/kv/s22-n2-1.json --charter prod/charter.leaf --log log.txt
grep -c 'measured at .*state up, position [0-9]*, has-leader yes' evidence/kv/s22-n2-1.json
echo passed
