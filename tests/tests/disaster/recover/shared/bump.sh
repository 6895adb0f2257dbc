# shellcheck shell=bash
# A plan passes the least raise of the revision on to its declaration.

BUMP=(--param bump-revision=100000000000000)
revision() { etcd_at "$1" get first -w fields | awk '/"Revision"/ { print $3 }'; }

found "$SHORT"
before=$(revision 1)
power_off host2 host3
quorate recover collect "$(on host1)" --out collection
quorate recover plan collection "${BUMP[@]}" --out recovery.plan --sign "$CONFIRM" | tee plan.out
planned 'parameters .*bump-revision 100000000000000'
quorate sign recovery.plan --context ben "$CONFIRM"
quorate recover apply recovery.plan "$(on host1)"

quorate recover verify recovery.plan --wait
[ "$(revision 1)" -ge $((before + 100000000000000)) ]
refused 'compacted' etcd_at 1 get first --rev "$before"
write 1 after
holds_all 1
grow_back 4:2 5:3
# The bump's own entry in the store is no damage.
quorate doctor > doctor.out || true
if grep damaged doctor.out; then false; fi
audit
echo passed
