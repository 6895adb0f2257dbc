# shellcheck shell=bash
# A snapshot of etcd keeps its alarms. One with CORRUPT is no backup, and one with NOSPACE is restored.

export ETCD_QUOTA_BACKEND_BYTES=$((2 << 20))
init_etcd --backup-store "$PWD/store"
no_automation
sed -i '/^\[adapter.data\]/a every_ms = 0' prod/agent-n?/etcd.toml
start_daemons
start_members 1 2 3
write 1 key

corrupt_alarm() {
    curl -fsS "http://$(address 1)/v3/maintenance/alarm" -d "{\"action\": \"$1\", \"memberID\": 1, \"alarm\": \"CORRUPT\"}"
}
corrupt_alarm ACTIVATE
eventually refused 'CORRUPT alarm.* disarm' quorate data backup --config "$(config 1)"
corrupt_alarm DEACTIVATE

# With a commit after each write, much of the store is free pages, and defragmenting alone seems to be enough.
put_large() { head -c 200000 /dev/zero | etcd_at 1 put large && sleep 0.3; }
while put_large; do :; done
says NOSPACE etcd_at 1 alarm list
back_up 1
for n in 1 2 3; do kill_member "$n"; done
rm -r prod/agent-n?/member/member
for n in 2 3; do quorate agent hold --reason test --wait --config "$(config "$n")"; done
eventually says "near or above etcd's quota" confirmed quorate proposal create declare-dead --survivor n1 \
    --dead n2=stop --dead n3=stop --param "backup=$BACKUP" --accept-loss any --reason test --approve
last_id
says effective decide
put_large
put_large
etcd_at 1 put after restore
holds_all 1
echo passed
