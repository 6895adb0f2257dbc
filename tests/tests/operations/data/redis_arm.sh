# shellcheck shell=bash
# Arming restarts the member, so it must not stop a primary that would come back empty.

init --watch --members "$(members redis://)" --command "redis-server $PWD/{member}.conf"
# Only a member that can be fenced or declared dead is restarted for its gate.
printf '\n[adapter.fence]\n' >> "$(config 1)"
configure_redis 1 2 3
for n in 1 2 3; do
    printf '%s\n' 'appendonly no' 'repl-diskless-sync-delay 0' >> "n$n.conf"
    [ "$n" = 1 ] || echo "replicaof 127.0.0.1 $(port 1)" >> "n$n.conf"
done
start_all 1 2 3
everywhere() { local n; for n in 1 2 3; do eventually says "$1" redis_at "$n" get key; done; }
eventually redis_at 1 -e set key unsaved
everywhere unsaved

before=$(pid_of 1)
refused 'restart-keeps-data.*was not stopped' quorate system arm --config "$(config 1)" --accept-downtime
[ "$(pid_of 1)" = "$before" ]

# The printed cure works.
has "CONFIG SET save '3600 1'"
redis_at 1 -e config set save '3600 1'
says 'n1 is armed' quorate system arm --config "$(config 1)" --accept-downtime
[ "$(pid_of 1)" != "$before" ]
everywhere unsaved
echo passed
