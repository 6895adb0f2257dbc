# shellcheck shell=bash
# The files of a busy Redis are no consistent backup. During a quiesce they are, and the agent takes one.

PLAYBOOK=$SHIPPED/s42-quiesce-for-a-backup.toml
init_redis --playbook "$PLAYBOOK" <<< 'every_ms = 0'
for n in 1 2 3; do
    sed -n "/^\[adapter.modes.writes\]/,/^$/ { s/6379/$(port "$n")/g; p }" \
        "$ROOT/deploy/examples/redis.toml" >> "$(config "$n")"
done
start_daemons
start_members 1 2 3
redis-cli -p "$(port 1)" -r -1 -i 0.005 incr height > /dev/null &
# shellcheck disable=SC2034 # stop_all reads it.
PIDS['client']=$!
eventually refused 'changed during the copy' quorate data backup --config "$(config 1)"
rm -rf store/kv

propose quiesce member:n1 --playbook "$PLAYBOOK" --param for-ms=300000
says effective decide
refused NOREPLICAS redis_at 1 -e incr height
eventually says "n1 .* position $(redis_at 1 get height) [0-9]+ bytes verified" quorate data list --config "$(config 1)"
propose resume member:n1 --playbook "$PLAYBOOK"
says effective decide
redis_at 1 -e incr height
echo passed
