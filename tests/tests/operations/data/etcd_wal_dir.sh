# shellcheck shell=bash
# n1 keeps its write-ahead log outside of its data directory. A restore must replace both.

hold() { local n; for n; do quorate agent hold --config "$(config "$n")" --reason test --wait; done; }

init_etcd --backup-store "$PWD/store"
no_automation
sed -i "0,/\"--name/ s||\"--wal-dir=$PWD/wal\", \"--name|" prod/agent-n1/etcd.toml
start_etcd
write 1 before
back_up 1
etcd_at 1 put late lost
hold 2 3
eventually propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop --param "backup=$BACKUP" --accept-loss any
says 'applied, effective' decide
write 1 after
test ! -e prod/agent-n1/member/member/wal
# The old log is kept, and the member restarts on the new one.
compgen -G 'wal.quorate-*/old/*.wal'
kill_member 1
start_members 1
holds_all 1
[ -z "$(etcd_at 1 get late)" ]
echo passed
