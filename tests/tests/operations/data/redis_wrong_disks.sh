# shellcheck shell=bash
# Replicas copy whatever their primary starts with, so it must not start on emptied, older or foreign files.

remembers() { grep -qE "$1" prod/agent-n1/data/reading.state; }
everywhere() { local n; for n in 1 2 3; do eventually says "$1" redis_at "$n" get key; done; }
# Saves a value, and waits until the agent has stored that.
save() {
    local offset
    eventually redis_at 1 -e set key "$1"
    everywhere "$1"
    offset=$(redis_at 1 role | sed -n 2p)
    redis_at 1 -e save
    # shellcheck disable=SC2016
    eventually awk -v at="$offset" '$1 == "mark" { exit !($6 + 0 >= at) }' prod/agent-n1/data/reading.state
    eventually remembers primary
}

init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf"
no_automation
configure_redis 1 2 3
for n in 1 2 3; do
    printf '%s\n' 'appendonly no' 'repl-diskless-sync-delay 0' >> "n$n.conf"
    [ "$n" = 1 ] || echo "replicaof 127.0.0.1 $(port 1)" >> "n$n.conf"
done
start_daemons
start_members 1 2 3

# A primary that has never saved starts empty only by a vote.
eventually redis_at 1 -e set key cached
everywhere cached
redis_at 2 -e --rdb foreign
kill_member 1
refused 'replicas would copy' start_member 1
says cached redis_at 2 get key
eventually propose restart member:n1 --param planned=yes --accept-loss any
says effective decide

save old
cp redis1/dump.rdb older
save new
kill_member 1
mv redis1/dump.rdb own
refused 'its data is gone' start_member 1
cp older redis1/dump.rdb
refused 'rolled back' start_member 1
cp foreign redis1/dump.rdb
refused 'another history' start_member 1
quorate status
says new redis_at 2 get key

# Its own file starts. So does a wiped replica.
kill_member 3
rm redis3/dump.rdb
start_member 3
cp own redis1/dump.rdb
start_member 1
everywhere new

# Deleting every key is no damage, even if the agent has not seen it.
save doomed
printf '%s\n' flushall save | redis_at 1
kill_member 1
start_member 1

# An append-only file has no offset, but must be there and not older. A vote starts the primary without it.
eventually redis_at 1 -e config set appendonly yes
redis_at 1 config rewrite
redis_at 1 set key logged
everywhere logged
eventually remembers primary
kill_member 1
mkdir unmounted
mv redis1/* unmounted
refused 'its data is gone' start_member 1
mv unmounted/* redis1
start_member 1
everywhere logged
cp -r redis1 earlier
redis_at 1 set key newer
everywhere newer
eventually grep -q "\"bytes\":$(stat -c %s redis1/appendonlydir/*.incr.aof)," prod/agent-n1/data/member.files
kill_member 1
mv redis1/appendonlydir own-log
cp -r earlier/appendonlydir redis1
refused 'lacks writes that it had' start_member 1
rm -r redis1/appendonlydir
mv own-log redis1/appendonlydir
start_member 1
everywhere newer
kill_member 1
rm -r redis1/*
refused 'its data is gone' start_member 1
eventually propose restart member:n1 --param planned=yes --accept-loss unrelated
says effective decide
eventually redis_at 1 -e set key anew
everywhere anew
echo passed
