# shellcheck shell=bash
# The append-only file of a crashed Redis primary is damaged, and its replicas hold every key.

init_redis <<< "every_ms = 0
repair = [\"$ROOT/deploy/data/redis\", \"repair\"]"
many_actions
start_daemons
start_members 1 2 3
holds_keys() { [ "$(redis_at "$1" keys 'key*' | wc -l)" = "$2" ]; }
all_hold() { for n in 1 2 3; do eventually holds_keys "$n" "$1"; done; }
for n in $(seq 100); do echo "mset height $n key$n value"; done | redis_at 1 > /dev/null
all_hold 100
eventually reported 100 3
FILE=$(echo redis1/appendonlydir/*.incr.aof)

# A primary is not emptied: its replicas would follow.
for kind in wipe-member resync; do
    refused 'would start empty as the writer' quorate proposal create "$kind" member:n1 --reason test --dry-run
done

# Damage behind the last write costs nothing.
kill_member 1
head -c 8 /dev/zero >> "$FILE"
propose repair-data member:n1
says effective decide
all_hold 100

# Damage before the 51st write would cost 50 writes on every member.
kill_member 1
AT=$(grep -abo key51 "$FILE" | cut -d: -f1)
head -c 8 /dev/zero | dd of="$FILE" bs=1 seek="$((AT - 4))" conv=notrunc
DAMAGED=$(sha256sum "$FILE")
propose repair-data member:n1
refused 'position 50, with a data loss of 50.*accept-loss=50.*the data is unchanged' decide
[ "$(sha256sum "$FILE")" = "$DAMAGED" ]
holds_keys 2 100
holds_keys 3 100

# One way forward: n2 is promoted. n1 may not become a second primary, whatever loss is accepted.
sed -i '/^replicaof/d' n2.conf
redis_at 2 replicaof no one
redis_at 3 replicaof 127.0.0.1 "$(port 2)"
redis_at 2 mset height 101 key101 value
eventually reported 101 2
refused 'would start as a writer, and n2 is one' quorate proposal create repair-data member:n1 \
    --param accept-loss=any --reason test --dry-run
echo "replicaof 127.0.0.1 $(port 2)" >> n1.conf
propose resync member:n1 --param source=n2
says effective decide
all_hold 101

# The other way: the loss is accepted.
kill_member 2
FILE=$(echo redis2/appendonlydir/*.incr.aof)
truncate -s -4 "$FILE"
propose repair-data member:n2 --param accept-loss=1+unknown
says effective decide
all_hold 100
echo passed
