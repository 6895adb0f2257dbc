# shellcheck shell=bash
# A table is emptied by mistake. The primary n1 is rolled back to the moment before, from a base backup
# and the WAL archive, and the standby n2 is copied from it again.

PATH=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1):$PATH
export PGUSER=postgres PGHOST=127.0.0.1 PGSERVICEFILE=$PWD/services
# shellcheck disable=SC2034 # stop_all reads it.
STOP_SIGNAL=QUIT
PLAYBOOK=$SHIPPED/s44-point-in-time-recovery.toml
COMMANDS=$ROOT/deploy/data/postgresql
AS_OWNER=(setpriv --reuid postgres --regid postgres --clear-groups)
sql() { psql -p "$(port "$1")" -XAtc "$2"; }
position() { "$COMMANDS" position "port=$(port 1)"; }

chmod 755 .
install -d -o postgres -g postgres pg pg/wal pg/scratch
init --members "$(members postgres://)" --playbook "$PLAYBOOK" \
    --command "${AS_OWNER[*]} postgres -D $PWD/pg/{member} --config-file=$PWD/pg/{member}.conf"
no_automation
many_actions
"${AS_OWNER[@]}" initdb --no-sync --data-checksums --auth=trust --wal-segsize=1 pg/n1
# As on Debian, the configuration is outside the data, and so in no base backup.
mv pg/n1/{postgresql,pg_hba,pg_ident}.conf pg
for n in 1 2 3; do
    printf '%s\n' "hba_file = '$PWD/pg/pg_hba.conf'" "ident_file = '$PWD/pg/pg_ident.conf'" \
        "port = $(port "$n")" "listen_addresses = '127.0.0.1'" "unix_socket_directories = ''" \
        'fsync = off' 'shared_buffers = 16MB' 'autovacuum = off' 'wal_keep_size = 64MB' 'archive_mode = on' \
        "archive_command = 'cp %p $PWD/pg/wal/%f'" > "pg/n$n.conf"
    printf '[n%s]\nport=%s\n' "$n" "$(port "$n")" >> services
    cat >> "$(config "$n")" << END

[adapter.data]
directory = "$PWD/pg/n$n"
store = "$PWD/store"
scratch_dir = "$PWD/pg/scratch/n$n"
every_ms = 0
snapshot = ["$COMMANDS", "snapshot", "port=$(port "$n")"]
check = ["$COMMANDS", "check"]
position = ["$COMMANDS", "position", "port=$(port "$n")"]
version = ["$COMMANDS", "version"]
roll_forward = ["$COMMANDS", "roll_forward", "$PWD/pg/wal"]
resync = ["$COMMANDS", "resync", "port=$(port 1)"]
source_position = ["$COMMANDS", "source_position", "port=$(port 1)"]
source_version = ["$COMMANDS", "source_version", "service={source}"]
END
done
start_daemons
eventually start_member 1
eventually sql 1 'create table rows (n int)'
for n in 2 3; do
    "${AS_OWNER[@]}" pg_basebackup -p "$(port 1)" -D "pg/n$n" -c fast -R --no-sync
    eventually start_member "$n"
done

EARLY=$(position)
sql 1 'insert into rows select generate_series(1, 100)'
back_up 1
BELOW=$BACKUP
sql 1 'insert into rows select generate_series(101, 150)'
HEIGHT=$(position)
sql 1 'delete from rows'
back_up 1

roll_back() { confirmed quorate proposal create rollback-to-height member:n1 --reason test "$@"; }
refused "no backup is known to be at or below $EARLY" roll_back --param "height=$EARLY"
refused "cannot lead to $HEIGHT; use --param backup=$BELOW" roll_back --param "height=$HEIGHT" --param "backup=$BACKUP"
propose rollback-to-height member:n1 --playbook "$PLAYBOOK" --param "height=$HEIGHT" \
    --param "backup=$BELOW" --accept-loss any
says effective decide
[ "$(sql 1 'select count(*), max(n) from rows')" = '150|150' ]
sql 1 'insert into rows values (151)'

[ "$(sql 2 'select count(*) from rows')" = 0 ]
sql 1 "select pg_create_physical_replication_slot('n2')"
echo "primary_slot_name = 'n2'" >> pg/n2.conf
propose resync member:n2 --param source=n1
says effective decide
eventually says n2 sql 1 'select slot_name from pg_replication_slots where active'
[ "$(sql 2 'select count(*), pg_is_in_recovery() from rows')" = '151|t' ]
grep "version:n3 value $(sql 3 'show server_version_num')" prod/agent-n2/data/evidence/kv/2-resync.json

# The primary's backup would make the standby a second primary, whatever loss is accepted.
back_up 1
kill_member 2 QUIT
propose restore-backup member:n2 --param "backup=$BACKUP" --accept-loss any
eventually says 'failed: one-writer' quorate proposal show "$ID"
confirmed quorate proposal withdraw "$ID" --reason test

# Without a role in the manifest, the unpacked data shows it.
jq 'del(.role)' "store/kv/${BACKUP#sha256:}.v2.json" > roleless
ROLELESS=$(sha256sum roleless | cut -c 1-64)
cp roleless "store/kv/$ROLELESS.v2.json"
propose restore-backup member:n2 --param "backup=sha256:$ROLELESS" --param unverified=yes --accept-loss any
refused 'second writer beside n1.*nothing was changed' decide
refused . sql 2 'insert into rows values (-2)'
sql 1 'insert into rows values (152)'
echo passed
