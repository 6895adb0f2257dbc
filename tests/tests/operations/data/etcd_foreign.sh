# shellcheck shell=bash
# A snapshot is restored with etcd's own tool. Nothing starts it until a declaration adopts it.

DATA=prod/agent-n1/member/member
hold() { local n; for n; do eventually quorate agent hold --config "$(config "$n")" --reason test --wait; done; }

init_etcd
start_etcd
write 1 saved
etcd_at 1 snapshot save snapshot.db
IFS=', ' read -r _ _ _ peer _ < <(etcd_at 1 member list | grep ', n1,')
"$(command -v etcdutl || echo etcdctl)" snapshot restore snapshot.db --data-dir restored --name n1 \
    --initial-cluster "n1=$peer" --initial-advertise-peer-urls "$peer"
etcd_at 1 put later given-up
eventually reported 4 3

kill -STOP "$(pid_of 1)"
mv "$DATA" own
mv restored/member "$DATA"
kill_member 1
refused 'another history' start_member 1
# Automation would have restarted a crashed member by now.
sleep 30
decisions 0
refused . etcd_at 1 put second cluster --command-timeout 2s

hold 2 3
eventually propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop --accept-loss unrelated
says effective decide
write 1 adopted
[ -z "$(etcd_at 1 get later)" ]

# The adopted data is now the member's own.
sleep 6
kill_member 1
start_members 1
holds_all 1
echo passed
