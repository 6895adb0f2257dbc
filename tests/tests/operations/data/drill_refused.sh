# shellcheck shell=bash
# The agent of n1 has no program that can restore a snapshot.

init_etcd --backup-store "$PWD/store"
no_automation
sed -i '/^.adapter.etcd.$/a restore_program = "/bin/true"' prod/agent-n1/etcd.toml
start_daemons
start_members 1 2 3
eventually etcd_at 1 put key value
for n in 1 2; do back_up "$n"; done
exits 3 quorate drill run --config "$(config 1)"
has 'a restore would be refused: restore-program'
quorate drill run --config "$(config 2)"
echo passed
