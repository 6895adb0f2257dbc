# shellcheck shell=bash
# A Redis that stores events and delivers them to subscribers is killed. Everything is as shipped.

init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf" \
    --playbook "$SHIPPED/s25-relay-node-crash.toml"
configure_redis 1 2 3
start_all 1 2 3
redis_at 2 -r 50 xadd events '*' text stored > /dev/null
BEFORE=$(pid_of 2)
until_seen_up 2
kill_member 2
refused 'Connection refused' redis_at 2 ping

eventually says PONG redis_at 2 ping
RESTARTED=$(pid_of 2)
ends 1 EFFECTIVE
[ "$RESTARTED" != "$BEFORE" ]
[ "$(pid_of 2)" = "$RESTARTED" ]
[ "$(redis_at 2 xlen events)" = 50 ]

redis-cli -p "$(port 2)" subscribe news > received &
# shellcheck disable=SC2034 # stop_all reads it.
PIDS['subscriber']=$!
eventually grep -x news received
[ "$(redis_at 2 publish news 'a test event')" = 1 ]
eventually grep -x 'a test event' received

holds "$(define_after)"'.severity == "p1" and after(.firstResponse) == 15 * 60 and after(.resolution) == 2 * 3600' \
    incident show s25-n2-1
decisions 1
echo passed
