# shellcheck shell=bash
# A Redis primary and its replicas keep their data only in RDB files, which they write when they are told to.

init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf"
no_automation
many_actions
configure_redis 1 2 3
for n in 1 2 3; do
    printf '%s\n' 'appendonly no' 'repl-diskless-sync-delay 0' 'repl-ping-replica-period 5' >> "n$n.conf"
    printf '\n[adapter.data]\ndirectory = "%s"\nstore = "%s"\nevery_ms = 0\n' "$PWD/redis$n" "$PWD/store" >> "$(config "$n")"
    echo "check = ['sh', '-c', 'redis-check-rdb \"\$QUORATE_DIR\"/*.rdb']" >> "$(config "$n")"
done
echo "replicaof 127.0.0.1 $(port 1)" >> n2.conf
start_daemons
start_members 1 2 3
eventually redis_at 3 -e replicaof 127.0.0.1 "$(port 1)"
offset() { redis_at 1 info replication | tr -d '\r' | sed -n 's/^master_repl_offset://p'; }
member() { holds ".readings[0].members[$(($1 - 1))] | $2" status; }
write_key() {
    eventually redis_at 1 -e set key "$1"
    for n in 2 3; do eventually says "$1" redis_at "$n" get key; done
}
crash() {
    kill_member 1
    eventually member 1 '.source == "READING_SOURCE_DISK"'
}

# A backup holds what was saved, and says so.
write_key first
write_key saved
redis_at 1 save
write_key unsaved
written=$(offset)
# A write that no reading shows yet would count as unknown.
eventually member 1 "(.position | tonumber) >= $written"
back_up 1
[ "$(awk '$1 == "position" { print $2 }' said)" -lt "$written" ]
says 'loss [1-9]' quorate proposal create restore-backup member:n1 --param "backup=$BACKUP" --reason test --dry-run

# Only a command has made n3 a replica, so it would start as a primary.
warns() { holds "any(.findings[]; .check == \"$1\" and .subject == \"agent/n3\" and (.message | test(\"$2\")))" doctor; }
eventually warns restart 'would start as a writer beside n1'
warns restore 'would start as a writer, and n1 is one'
redis_at 3 config rewrite

# Pings after the last save are no loss.
redis_at 1 save
saved=$(offset)
for n in 1 2; do eventually member "$n" "(.position | tonumber) >= $((saved + 28))"; done
crash
propose restart member:n1
says 'effective.*data loss of 1.1, by n1: none' decide
says unsaved redis_at 1 get key

# A write is one. The vote must accept it, and the outcome states it.
write_key lost
crash
refused 'data loss would be [1-9]' propose restart member:n1
loss=$(grep -oE 'data loss would be [0-9]+' said | awk '{ print $NF; exit }')
says lost redis_at 2 get key
propose restart member:n1 --accept-loss "$loss"
says "effective.*data loss of 1.2, by n1: $loss" decide
eventually says unsaved redis_at 2 get key
echo passed
