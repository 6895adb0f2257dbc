# shellcheck shell=bash
# The plan warns of reused revisions, unless it bumps them.

BUMP=(--param bump-revision=1000000000)
revision() { etcd_at "$1" get first -w fields | awk '/"Revision"/ { print $3 }'; }

found "$SHORT"
before=$(revision 1)
power_off host2 host3
quorate recover collect "$(on host1)" --out collection
# A plan cannot know whether the survivor can bump revisions, so it does not advise that.
says 'such as Kubernetes.*restart them afterwards' quorate recover plan collection --out plain.plan

quorate recover plan collection "${BUMP[@]}" --out recovery.plan --sign "$CONFIRM" | tee plan.out
planned 'parameters .*bump-revision 1000000000'
if grep -q Kubernetes plan.out; then false; fi
quorate recover sign recovery.plan --context ben "$CONFIRM"
quorate recover apply recovery.plan "$(on host1)"

if says bump-revision etcdutl snapshot restore --help || says bump-revision etcdctl snapshot restore --help; then
    quorate recover verify recovery.plan --wait
    [ "$(revision 1)" -ge $((before + 1000000000)) ]
    refused 'compacted' etcd_at 1 get first --rev "$before"
else
    # The how-to's way on.
    id=$(quorate recover verify recovery.plan 2>&1 | sed -nE 's/.*proposal show ([0-9a-f]+).*/\1/p')
    eventually says 'leave bump-revision out' quorate proposal show "$id"
    quorate proposal withdraw "$id" --reason 'no etcdutl'
    quorate recover plan collection --out recovery.plan --sign "$CONFIRM"
    quorate recover sign recovery.plan --context ben "$CONFIRM"
    quorate recover verify recovery.plan --wait
fi
write 1 after
holds_all 1
grow_back 4:2 5:3
# The bump's own entry in the store is no damage.
quorate doctor > doctor.out || true
if grep damaged doctor.out; then false; fi
audit
echo passed
