# shellcheck shell=bash
# The coordinators keep their quorum. Each operator answers one prompt, and adds that the hosts stay off.

init_etcd
amend_first_charter "$SHORT"
start_etcd
write 1 before
stop prod/agent-n2 prod/agent-n3
eventually exits 6 quorate declare-dead kv --no-wait

for who in ana ben; do
    NO_COLOR=1 says 'must be off n2 at 127.0.0.1, n3 at 127.0.0.1' \
        script -qec "quorate declare-dead kv --no-wait --context $who" /dev/null <<< 'n2,n3 stays-off'
done
has 'no wait, because operators attest that these hosts stay off: n2, n3.*Cluster kv serves'
write 1 after
holds_all 1
echo passed
