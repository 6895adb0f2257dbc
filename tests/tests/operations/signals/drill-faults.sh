# shellcheck shell=bash
# Follows the how-to, whose drill has passed and whose $report is set.

holds '.passed and (.observers | length) >= 2 and .dataAgeMs > 0 and (.checked | length) > 0' \
  drill report --config "$(config 1)"
await holds '.decisions // [] | length == 0' decision list
# shellcheck disable=SC2154
sed 's/^restore-time .*/restore-time 0/' "$report" > edited
exits 3 quorate drill report edited --charter prod/charter.leaf
grep VERIFICATION_FAILED said.log

# A missed target.
exits 3 quorate drill run --config "$(config 2)"
grep 'data age .* exceeds the target' said.log
await metric quorate_drill_failed 1

# A drill waits while a decision holds the slot, and a schedule needs no operator.
kill "$(cat agent3.pid)"
wait "$(cat agent3.pid)" || true
printf '\n[drill]\nevery_ms = 5000\noverdue_ms = 3600000\n' >> "$(config 3)"
start_agent 3
await holds '.passed' drill report --config "$(config 3)"
kill -9 "$(member_pid 2)"
await holds '.state == "DECISION_STATE_EXECUTING"' decision show 1
quorate drill run --config "$(config 1)"
await holds '.state == "DECISION_STATE_EFFECTIVE"' decision show 1

# A damaged backup.
quorate data backup --config "$(config 1)"
find backups -name '*.zst' -exec truncate -s -100 {} +
exits 3 quorate drill run --config "$(config 1)"
grep 'the drill failed' said.log
etcdctl --endpoints "$(client 1)" get first | grep value
echo passed
