# shellcheck shell=bash
# The append-only files of Redis are damaged: first so that a repair works, then so that it fails.

PLAYBOOK=$SHIPPED/s36-any-database-corruption.toml
init_redis --playbook "$PLAYBOOK" << END
every_ms = 0
keep = 1
repair = ["$ROOT/deploy/data/redis", "repair"]
END
sed -i 's/^every_ms = 0/every_ms = 3000/' "$(config 1)"
many_actions
start_daemons
start_members 1 2 3
height_at() { [ "$(redis_at "$1" get height)" = "$2" ]; }
listed() { quorate data list --config "$(config 1)" | grep -E "^sha256.* n1 .*$1"; }
grow() { redis_at 1 mset height "$1" "key$1" value; }
grow 5
eventually listed 'position 5 .* verified'

# A repair works on a copy, and the damaged original is kept.
eventually height_at 2 5
kill_member 2
for file in redis2/appendonlydir/*.incr.aof; do printf '*3\r\ngarbage\r\n' >> "$file"; done
refused 'Bad file format' timeout 60 redis-server n2.conf
propose repair-data member:n2 --playbook "$PLAYBOOK"
says effective decide
height_at 2 5
grep -r garbage redis2.quorate-*/old

# A backup that an open proposal names outlives the retention; the others do not.
kill_daemon prod/agent-n1
back_up 1
PINNED=$BACKUP
propose restore-backup member:n3 --param "backup=$PINNED" --accept-loss any
PIN=$ID
start_agents 1
grow 6
eventually listed 'position 6 .* verified'
grow 7
eventually listed 'position 7 .* verified'
is_expired() { ! listed 'position 6'; }
eventually is_expired
listed 'position 5' | grep "$PINNED"
[ "$(listed 'position 5 .* verified' | wc -l)" = 1 ]

# A resync without a command starts the member empty, and it copies its primary's data.
propose resync member:n2 --param height=7
says effective decide
says value redis_at 2 get key7

# Now the primary's base file is destroyed, which no repair mends.
kill_member 1
for file in redis1/appendonlydir/*.base.rdb; do echo REDIS0010garbage > "$file"; done
DAMAGED=$(cat redis1/appendonlydir/* | sha256sum)
refused 'begins with the first step' confirmed quorate proposal create restore-backup member:n1 \
    --playbook "$PLAYBOOK" --param "backup=$PINNED" --reason test
propose repair-data member:n1 --playbook "$PLAYBOOK"
refused 'the data is unchanged' decide
[ "$(cat redis1/appendonlydir/* | sha256sum)" = "$DAMAGED" ]

# A truncated archive changes nothing whatever the votes, and once mended it must be verified again.
ARCHIVE=store/kv/$(jq -r .archive "store/kv/${PINNED#sha256:}.v2.json")
cp "$ARCHIVE" whole
truncate -s -1 "$ARCHIVE"
propose restore-backup member:n1 --playbook "$PLAYBOOK" --param "backup=$PINNED" --accept-loss 2+unknown
has 'the backup is [0-9a-z ]+ old'
confirmed quorate proposal withdraw "$PIN" --reason test
for who in ben chen; do confirmed quorate vote approve "$ID" --context "$who"; done
eventually says 'the backup is damaged' quorate proposal show "$ID"
cp whole "$ARCHIVE"
eventually says 'passed no test restore' quorate proposal show "$ID"
[ "$(cat redis1/appendonlydir/* | sha256sum)" = "$DAMAGED" ]
quorate data verify "$PINNED" --config "$(config 3)"
says 'effective, accepted data loss: 2' outcome
height_at 1 5
says value redis_at 1 get key5
[ "$(cat redis1.quorate-*/old/appendonlydir/* | sha256sum)" = "$DAMAGED" ]
echo passed
