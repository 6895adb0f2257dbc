# shellcheck shell=bash
# etcd keeps its write-ahead log in a folder of its own, which its restore refuses.

init_etcd --backup-store "$PWD/store"
no_automation
sed -i "0,/\"--name/ s||\"--wal-dir=$PWD/wal\", \"--name|" prod/agent-n1/etcd.toml
start_daemons
start_members 1 2 3
eventually etcd_at 1 put key value
for n in 1 2; do back_up "$n"; done
exits 3 quorate drill run --config "$(config 1)"
has 'a restore would be refused: seat: .*remove wal-dir'
quorate drill run --config "$(config 2)"
echo passed
