# shellcheck shell=bash
# One device says "on" and the other fails, so operators attest. `stays-off` is refused, and
# `--powered-off` keeps the wait.

stop prod/agent-n2 prod/agent-n3
power 1 3
eventually exits 6 "${DECLARE[@]}"
has 'give --stays-off n2,n3 instead.*help quorate declare-dead kv .* --powered-off n2,n3 --confirm=kv'

quorate proposal create declare-dead --survivor n1 --dead n2=attest:stays-off --dead n3=attest:stays-off \
    --reason test --dry-run > said 2>&1 || true
has 'preflight by n1 failed: stays-off: .*device has reported n2 as on; switch that host off'

says 'waits 64 s, because nothing shows that these hosts stay off: n2, n3' "${DECLARE[@]}" --powered-off n2,n3
has 'warning [^ ]*device has reported n2 as on: if that host is only cut off'
has 'until the old permissions to start have expired.*Cluster kv serves'
write 1 after
grep -rq declare-dead prod/agent-n1/data/evidence
if skipped_the_wait; then exit 1; fi
[ "$(sort -u device.asked)" = status ]
holds_all 1
echo passed
