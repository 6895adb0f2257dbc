# shellcheck shell=bash
# The agents were once down, so their positions were replicated. Later n1 misses 40 acknowledged
# writes, all hosts lose power, and only host 1 returns. Its coordinator may have saved the readings before,
# during or after those writes, so the known part of the loss is anything up to their number.

loss='([1-4]?[0-9]\+)?unknown'
found "$SHORT"
for n in 1 2 3; do kill_daemon "host$n/agent"; done
sleep 20
for n in 1 2 3; do start "host$n/agent/agent.toml"; done
sleep 8
kill -9 "$(awk '{ print $1; exit }' host1/agent/data/member.pid)"
for key in $(seq 40); do eventually etcd_at 2 put "late/$key" acknowledged; done
sleep 8
power_off host1 host2 host3
boot host1

eventually quorate recover collect "$(on host1)" --out collection
refused "give --accept-loss $loss" quorate recover plan collection --out recovery.plan --accept-loss 0
plan_and_sign collection
planned "data loss [^ ]* ?$loss"
planned 'POSITION AGE MEASURED'
quorate recover apply recovery.plan "$(on host1)"
quorate recover verify recovery.plan --wait
says "data loss of 2.1, by n1: $loss" quorate decision show 1
says "\"loss\": \"$loss\"" quorate decision show 1 -o json
write 1 after
[ -z "$(etcd_at 1 get --prefix late/)" ]
echo passed
