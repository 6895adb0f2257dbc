# shellcheck shell=bash
# The append-only file is turned on after a backup. Redis would ignore that backup's RDB file, start empty,
# and empty its replicas.

init_redis << END
every_ms = 0
snapshot = ["$ROOT/deploy/data/redis", "snapshot", "-p", "$(port 1)"]
END
sed -i 's/^appendonly yes/appendonly no/' n1.conf
start_daemons
start_members 1 2 3
eventually redis_at 1 -e mset height 1 acknowledged yes
for n in 2 3; do eventually says yes redis_at "$n" get acknowledged; done
back_up 1
redis_at 1 -e config set appendonly yes
redis_at 1 -e config rewrite

# shellcheck disable=SC2016 # The message has backquotes.
ignored='dump.rdb, which Redis would ignore.* configure `appendonly no`'
restore=(restore-backup member:n1 --param "backup=$BACKUP" --accept-loss any)
eventually refused "$ignored" quorate proposal create "${restore[@]}" --reason test --dry-run
refused "$ignored" quorate data verify "$BACKUP" --config "$(config 1)"

sed -i 's/^appendonly yes/appendonly no/' n1.conf
propose "${restore[@]}"
says effective decide
for n in 1 2 3; do eventually says yes redis_at "$n" get acknowledged; done
echo passed
