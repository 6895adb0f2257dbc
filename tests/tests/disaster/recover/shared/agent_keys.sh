# shellcheck shell=bash
# The key of n2's agent is rotated, and that of n3's is revoked, while all members run.

gate() { quorate gate --config "$1/agent/agent.toml" "${@:2}"; }

found "$SHORT"
quorate key generate --name "$NETWORK/agent/n2" --out host2/agent/new.pem
quorate key rotate agent/n2 --new host2/agent/new.pem.vkey "${KEYS[@]}"
for host in host1 host2 host3; do eventually grep -aq ' rotated-' "$host/agent/data/gate.state"; done

# The agent still has the old key. Its gate opens, and it confirms its host to restarted coordinators.
gate host2
stop host{1,2,3}/coordinator
for host in host1 host3; do start "$host/coordinator/coordinator.toml"; done
eventually says 'coordinator 1 confirmed' bash -c 'quorate hosts status || true'
stop host{1,3}/coordinator

# Without a restart, it gives statements as soon as the new key is in place.
eventually refused 'no statement from n2: its key was rotated' gate host1
mv host2/agent/new.pem host2/agent/vote.pem
says 'statements of 2 other agents' gate host1
for host in host1 host2 host3; do start "$host/coordinator/coordinator.toml"; done
eventually voters 1 2 3
write 2 rotated

# A revocation stops no member, and its next start needs a permit.
# The host keeps only its coordinator.
drop_tables host.n3
set_keys host.c3 address=127.0.0.1 "coordinator=$((PORT + 4))" coordinator_id=3
eventually apply_file
eventually refused "does not list this host's key" gate host3
write 3 revoked
gate host3 --wait-for-permit 2m > gate.out 2>&1 &
waiting=$!
eventually grep -q 'quorate sign start:' gate.out
read -ra sign < <(grep -m 1 'quorate sign start:' gate.out)
refused 'no permit for n3 was found: coordinator 1 holds none' quorate submit --config host3/agent/agent.toml
for operator in ana ben; do "${sign[@]}" --context "$operator" --share; done
quorate submit --config host3/agent/agent.toml
wait "$waiting"
holds_all 3
audit
echo passed
