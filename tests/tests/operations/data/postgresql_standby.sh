# shellcheck shell=bash
# A standby is restored twice: while the primary has the WAL since the backup, and after it has removed that.

PATH=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1):$PATH
export PGUSER=postgres PGHOST=127.0.0.1
# shellcheck disable=SC2034 # stop_all reads it.
STOP_SIGNAL=QUIT
AS_OWNER=(setpriv --reuid postgres --regid postgres --clear-groups)
sql() { psql -p "$(port "$1")" -XAtc "$2"; }
replicates() { sql 1 "insert into rows values ($1)" && eventually says "$1" sql 2 "select n from rows where n = $1"; }

chmod 755 .
cp "$ROOT/deploy/data/postgresql" commands
install -d -o postgres -g postgres pg
init --members "$(members postgres://)" \
    --command "${AS_OWNER[*]} postgres -D $PWD/pg/{member} --config-file=$PWD/pg/{member}.conf"
no_automation
many_actions
"${AS_OWNER[@]}" initdb --no-sync --auth=trust --wal-segsize=1 pg/n1
for n in 1 2 3; do
    printf '%s\n' "port = $(port "$n")" "listen_addresses = '127.0.0.1'" "unix_socket_directories = ''" \
        'fsync = off' 'shared_buffers = 16MB' 'autovacuum = off' 'wal_keep_size = 64MB' > "pg/n$n.conf"
    cat >> "$(config "$n")" << END

[action]
verify_ms = 60000

[adapter.data]
directory = "$PWD/pg/n$n"
store = "$PWD/store"
every_ms = 0
snapshot = ["$PWD/commands", "snapshot", "port=$(port "$n")"]
check = ["$PWD/commands", "check"]
position = ["$PWD/commands", "position", "port=$(port "$n")"]
END
done
start_daemons
start_members 1
eventually sql 1 'create table rows (n int)'
for n in 2 3; do
    "${AS_OWNER[@]}" pg_basebackup -p "$(port 1)" -D "pg/n$n" -c fast -R --no-sync
    start_members "$n"
done
back_up 2
restore=(restore-backup member:n2 --param "backup=$BACKUP" --accept-loss any)
OWN=$BACKUP

# The newer backup has the settings of n3.
back_up 3
holds ".suggested == \"$OWN\"" data list --config "$(config 2)"
quorate proposal create restore-backup member:n2 --param "backup=$BACKUP" --reason test --dry-run > said 2>&1 || true
has 'settings of n3.* preserve'

replicates 101
propose "${restore[@]}"
says effective decide
replicates 102

sql 1 'alter system set wal_keep_size = 0'
sql 1 'select pg_reload_conf()'
for n in 103 104 105; do
    sql 1 'select pg_switch_wal()'
    replicates "$n"
    sql 1 checkpoint
done
propose "${restore[@]}"
refused 'ineffective.* does not follow n1.* propose a resync' decide
echo passed
