# shellcheck shell=bash
# Five disks with the cluster's own id on which a member must not start, and the ways on from them.

DATA=prod/agent-n3/member/member
DECLARATION=(declare-dead --survivor n3 --dead n1=stop --dead n2=stop --accept-loss unrelated)
put_in() { rm -r "$DATA" && cp -a "$1" "$DATA"; }
# Runs n3 outside its gate, with one more flag.
by_hand() { run_member 3 bash -c "exec \"\$@\" $1" -; }
has_snapshot() { etcd_at 3 put filler value && compgen -G "$DATA/snap/*.snap"; }

init_etcd
no_automation
many_actions
start_etcd
save_commands 3
write 1 before
etcd_at 1 snapshot save snapshot.db
eventually test -e prod/agent-n3/data/etcd-has-peers
kill_member 3
cp "$DATA/snap/db" old.db
cp -a "$DATA/wal" old.wal
write 1 later
by_hand --snapshot-count=5
for n in 1 2 3 4 5 6 7; do write 3 "more/$n"; done
eventually has_snapshot
eventually grep -qE '^mark( [0-9]+){4} [0-9]{2,} ' prod/agent-n3/data/reading.state
for n in 1 2 3; do kill_member "$n"; done
for n in 1 2; do quorate agent hold --config "$(config "$n")" --reason test --wait; done
cp -a "$DATA" own

put_in prod/agent-n2/member/member
refused "another member's data" start_member 3

put_in own
cp old.wal/*.wal "$DATA/wal"
refused 'log ends before its store' start_member 3
eventually refused 'cannot be the survivor' quorate proposal create "${DECLARATION[@]}" --reason test

put_in own
cp old.db "$DATA/snap/db"
refused 'older than its newest snapshot' start_member 3
eventually refused 'cannot be the survivor' quorate proposal create "${DECLARATION[@]}" --reason test

"$(command -v etcdutl || command -v etcdctl)" snapshot restore snapshot.db --data-dir restored
rm -r "$DATA/snap"
cp -a restored/member/snap "$DATA"
refused 'restored without its write-ahead log' start_member 3

put_in own
start_member 3
kill_member 3

by_hand --force-new-cluster
eventually etcd_at 3 get first
kill_member 3
refused 'force-new-cluster was run' start_member 3

# A vote adopts that disk. Neither the survivor nor a member that replays its log is refused afterwards.
eventually propose "${DECLARATION[@]}"
says 'applied, effective' decide
kill_member 3
start_member 3
write 3 after
rm -r prod/agent-n2/member
eventually propose rejoin member:n2
says effective decide
eventually test -e prod/agent-n3/data/etcd-has-peers
for n in 2 3; do kill_member "$n"; done
for n in 2 3; do start_member "$n"; done
holds_all 2

# A member that etcdctl leaves alone is intact.
eventually etcd_at 3 member remove "$(etcd_at 3 member list | awk -F ', ' '$3 == "n2" { print $1 }')"
write 3 alone
kill_member 3
start_member 3
holds_all 3
echo passed
