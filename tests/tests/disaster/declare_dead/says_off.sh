# shellcheck shell=bash
# A FAKE device says "off" of hosts that run. It proves nothing when they are lost, so operators attest.

stands() { grep -q "^$1 sha256:.* $2\$" prod/agent-n1/data/checks.state; }
finds() { holds "any(.findings[]; .check == \"$1\" and (.message | test(\"$2\")))" doctor; }

power 2 2 3
eventually finds fence 'n2 still accepts connections'
for n in 2 3; do eventually stands "device n$n" contradicted; done

# The agent still knows that after a restart, when no running member contradicts the device.
stop prod/agent-n2 prod/agent-n3
kill_daemon prod/agent-n1
start_agents 1
for n in 2 3; do eventually finds fence "device of n$n said off while n$n worked"; done
eventually exits 6 "${DECLARE[@]}"
has 'help quorate declare-dead kv .* --powered-off n2,n3'
says 'Cluster kv serves' "${DECLARE[@]}" --stays-off n2,n3
write 1 after
holds_all 1
echo passed
