# shellcheck shell=bash
# A backup from before a declaration has writes that the survivor lacked, and lacks the raise of its revision.

revision() { etcd_at "$1" get first -w json | jq .header.revision; }
hold() { local n; for n; do quorate agent hold --config "$(config "$n")" --reason test --wait; done; }

init_etcd --backup-store store
no_automation
many_actions
start_etcd
FORK=$(revision 1)
eventually reported "$FORK" 3
kill_member 1
for n in $(seq 40); do eventually etcd_at 2 put "lost/$n" value; done
back_up 2
LOST=$(($(revision 2) - FORK))
eventually reported $((FORK + LOST)) 2

hold 2 3
DECLARATION=(declare-dead --survivor n1 --dead n2=stop --dead n3=stop)
eventually refused "give --accept-loss $LOST" confirmed quorate proposal create "${DECLARATION[@]}" \
    --accept-loss 0 --reason test
propose "${DECLARATION[@]}" --accept-loss "$LOST"
says "applied, effective .* by n1: $LOST " decide
for n in $(seq 5); do write 1 "new/$n"; done

# The fork outlives the survivor's agent, and another member's agent learns of it.
sleep 6
kill_daemon prod/agent-n1
start_agents 1
rm -r prod/agent-n2/member
eventually propose rejoin member:n2
says effective decide
holds_all 2
NOW=$(revision 2)
RAISED=$(etcd_at 2 endpoint hashkv -w json | jq '.[0].HashKV.compact_revision + 1')
[ $((NOW - RAISED)) -lt "$LOST" ]
eventually reported "$NOW" 2
hold 1 2
eventually refused "give --accept-loss $((NOW - RAISED))" confirmed quorate proposal create declare-dead \
    --survivor n2 --dead n1=stop --dead n3=stop --param "backup=$BACKUP" --accept-loss 0 --reason test
echo passed
