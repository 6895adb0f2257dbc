# shellcheck shell=bash
# Redis is read without a position command: first three separate servers, then a primary with replicas.

init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf"
no_automation
many_actions
configure_redis 1 2 3
for n in 1 2 3; do
    echo 'repl-diskless-sync-delay 0' >> "n$n.conf"
    printf '\n[adapter.data]\ndirectory = "%s"\nstore = "%s"\nevery_ms = 0\n' "$PWD/redis$n" "$PWD/store" >> "$(config "$n")"
    echo "check = ['$ROOT/deploy/data/redis', 'check']" >> "$(config "$n")"
done
start_daemons
start_members 1 2 3
roles() { holds "[.readings[0].members[].role | ltrimstr(\"MEMBER_ROLE_\") | ascii_downcase] | join(\" \") == \"$1\"" status; }
for n in 1 2 3; do eventually redis_at "$n" -e set key "$n"; done
eventually roles 'none none none'
limited() { holds "[.findings[] | select(.check == \"limit\") | .subject] == $1" doctor; }
mv n2.conf moved.conf
eventually limited '["agent/n2"]'
mv moved.conf n2.conf
eventually limited '[]'
propose restart member:n3 --param planned=yes
says effective decide

for n in 2 3; do
    redis_at "$n" replicaof 127.0.0.1 "$(port 1)"
    redis_at "$n" config rewrite
done
eventually roles 'writer follower follower'
eventually says 1 redis_at 2 get key
redis_at 1 set key backed-up
back_up 1
redis_at 1 set key later

# Redis's configuration gives the role, so the primary's backup suits a replica.
propose restore-backup member:n2 --param "backup=$BACKUP" --accept-loss any
says effective decide
eventually says later redis_at 2 get key
refused READONLY redis_at 2 -e set key second

# The primary counts from the beginning again after a restore.
propose restore-backup member:n1 --param "backup=$BACKUP" --accept-loss any
says effective decide
for n in 1 2 3; do eventually says backed-up redis_at "$n" get key; done
echo passed
