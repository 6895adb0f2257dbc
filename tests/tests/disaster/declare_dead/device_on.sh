# shellcheck shell=bash
# One device says "on" and the other fails, so operators attest. `--powered-off` keeps the wait.

stop prod/agent-n2 prod/agent-n3
power 1 3
eventually exits 6 "${DECLARE[@]}"
has 'give --stays-off n2,n3 instead.*help quorate declare-dead kv .* --powered-off n2,n3 --confirm=kv'

says 'waits 64 s, because nothing shows that these hosts stay off: n2, n3' "${DECLARE[@]}" --powered-off n2,n3
has 'until the old permissions to start have expired.*Cluster kv serves'
write 1 after
grep -rq declare-dead prod/agent-n1/data/evidence
if skipped_the_wait; then exit 1; fi
[ "$(sort -u device.asked)" = status ]
holds_all 1
echo passed
