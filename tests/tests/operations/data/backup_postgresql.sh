# shellcheck shell=bash
# The manual's first example under a root agent: no scratch_dir, PostgreSQL's programs not on the PATH,
# and peer authentication. The gate marks the data directory, and pg_wal is a link.

BIN=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
export PGHOST=$PWD/pg
# shellcheck disable=SC2034 # stop_all reads it.
STOP_SIGNAL=QUIT
AS_OWNER=(setpriv --reuid postgres --regid postgres --clear-groups)
sql() { "${AS_OWNER[@]}" "$BIN/psql" -p "$(port 1)" -XAtc "$1"; }
data() { quorate data "$@" --config "$(config 1)"; }

chmod 755 .
cp "$ROOT/deploy/data/postgresql" commands
install -d -o postgres -g postgres pg pg/space
init --members "$(members)" --command "${AS_OWNER[*]} $BIN/postgres -D $PWD/pg/{member}"
no_automation
"${AS_OWNER[@]}" "$BIN/initdb" --no-sync --auth=peer --wal-segsize=1 --waldir "$PWD/pg/wal" pg/n1
printf '%s\n' "port = $(port 1)" "listen_addresses = '127.0.0.1'" "unix_socket_directories = '$PGHOST'" \
    'fsync = off' 'shared_buffers = 16MB' 'autovacuum = off' 'logging_collector = on' >> pg/n1/postgresql.conf
cat >> "$(config 1)" << END

[gate]
directory = "$PWD/pg/n1"

[adapter.data]
store = "$PWD/store"
every_ms = 0
exclude = ["log/*"]
snapshot = ["$PWD/commands", "snapshot", "port=$(port 1)"]
check = ["$PWD/commands", "check"]
position = ["$PWD/commands", "position", "port=$(port 1)"]
END
start_daemons
eventually start_member 1
eventually sql 'create table rows as select generate_series(1, 100) n'
back_up 1
has 'position [0-9]+'

sql "create tablespace fast location '$PWD/pg/space'"
refused "tablespaces are not supported.* fast at $PWD/pg/space" data backup
sql 'drop tablespace fast'

# The floors allow a restore only while the other members work.
for n in 2 3; do
    "${AS_OWNER[@]}" "$BIN/pg_basebackup" -p "$(port 1)" -D "pg/n$n" -c fast -R --no-sync
    echo "port = $(port "$n")" >> "pg/n$n/postgresql.conf"
    eventually start_member "$n"
done

# The restore keeps the directory's present marker, and not the one from the time of the backup.
sed -i 's/^marker .*/&0/' pg/n1/.quorate-identity
cp pg/n1/.quorate-identity marker
sql 'delete from rows'
restore=(restore-backup member:n1 --param "backup=$BACKUP" --accept-loss any)
refused "link pg_wal to $PWD/pg/wal.* --param replace-links=yes" quorate proposal create "${restore[@]}" \
    --reason test --dry-run
propose "${restore[@]}" --param replace-links=yes
says effective decide
[ "$(sql 'select count(*) from rows')" = 100 ]
cmp marker pg/n1/.quorate-identity

# The decision explains the fall in position.
back_up 1
holds '.problems == []' data list --config "$(config 1)"
echo passed
