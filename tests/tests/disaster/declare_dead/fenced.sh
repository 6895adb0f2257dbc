# shellcheck shell=bash
# Two hosts are off, and their device says so: nobody attests, and nothing waits.

finds() {
    holds "any(.findings[]; .check == \"fence\" and .result == \"$1\" and (.message | test(\"$2\")))" doctor
}

eventually finds passed 'reports n2 as on'
power 1 2
power 2 3
eventually finds failed 'the device of n2: .* status ended with'
eventually finds failed 'n3 still accepts connections'
power 0 2 3
# The inspection asks every device again, which ends the contradiction.
eventually finds passed 'reports n3 as on'
eventually grep -q '^device n3 .* confirmed$' prod/agent-n1/data/checks.state

stop prod/agent-n2 prod/agent-n3
touch device.slow
power 2 2 3
is_proven() { holds 'any(.recovery[]?.next[]; .command | contains("n2=proof --dead n3=proof"))' status; }
eventually is_proven
# The proof lasts while a slow device is asked again.
for _ in $(seq 10); do
    sleep 2
    is_proven
done
rm device.slow
says 'no wait, because these hosts are fenced: n2, n3.*Cluster kv serves' "${DECLARE[@]}"
if has 'You attest'; then exit 1; fi
write 1 after
eventually skipped_the_wait
[ "$(sort -u device.asked)" = status ]

# The old hosts return at once, with their data.
power 0 2 3
start_agents 2 3
for n in 2 3; do eventually exits 7 start_member "$n"; done
holds_all 1
echo passed
