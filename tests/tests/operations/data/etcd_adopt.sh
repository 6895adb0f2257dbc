# shellcheck shell=bash
# An administrator restores a snapshot with etcd's own tool on the members in RESTORED. A declaration adopts it.

init_etcd
no_automation
many_actions
start_etcd
write 1 before
etcd_at 1 snapshot save snapshot.db
for n in $(seq 5); do etcd_at 1 put "lost/$n" value; done
eventually reported "$(etcd_at 1 get first -w json | jq .header.revision)" 3
etcd_at 1 member list -w json > members.json
PEERS=$(jq -r '[.members[] | .name + "=" + .peerURLs[0]] | join(",")' members.json)

kill_member 1
for n in 2 3; do quorate agent hold --config "$(config "$n")" --reason restore --wait; done
for n in $RESTORED; do
    "$(command -v etcdutl || command -v etcdctl)" snapshot restore snapshot.db --data-dir "restored-$n" \
        --name "n$n" --initial-cluster "$PEERS" --initial-cluster-token restored \
        --initial-advertise-peer-urls "$(jq -r ".members[] | select(.name == \"n$n\").peerURLs[0]" members.json)"
    rm -r "prod/agent-n$n/member/member"
    mv "restored-$n/member" "prod/agent-n$n/member/"
done

DECLARATION=(declare-dead --survivor n1 --dead n2=stop --dead n3=stop)
eventually refused 'give --accept-loss unrelated' quorate proposal create "${DECLARATION[@]}" --reason test
refused 'give --accept-loss unrelated' quorate proposal create "${DECLARATION[@]}" --reason test --accept-loss unknown
propose "${DECLARATION[@]}" --accept-loss unrelated
says 'loss-extent unrelated' quorate proposal show "$ID"
says 'applied, effective .* by n1: unrelated' decide
holds '.losses[0] | .loss == "unknown" and .extent == "unrelated"' decision show 1
write 1 after

# The adopted data is now the cluster's, so it passes the gate, and another member can join it.
sleep 6
kill_member 1
start_members 1
write 1 restarted
rm -r prod/agent-n2/member
eventually propose rejoin member:n2
says effective decide
holds_all 2
echo passed
