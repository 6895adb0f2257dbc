# shellcheck shell=bash
# The plan carries the reports of the older agents that the survivor has rejoined.

found "$SHORT"
replace_disk 2

# A rotation is no join, so `doctor` does not warn although no older agent knows the new key.
stop host1/agent host3/agent
quorate key generate --name "$NETWORK/agent/n2" --out host2/agent/new.pem
quorate key rotate agent/n2 --new host2/agent/new.pem.vkey "${KEYS[@]}"
mv host2/agent/new.pem host2/agent/vote.pem
mv host2/agent/new.pem.vkey host2/agent/vote.pem.vkey
quorate charter show --note > pinned.leaf
mv pinned.leaf host2/agent/charter.leaf
stop host2/agent
start host2/agent/agent.toml
everyone_is_known
for n in 1 3; do start "host$n/agent/agent.toml"; done
for n in 1 2 3; do eventually start_member_of "host$n"; done
eventually everyone_is_known
write 2 last

power_off host1 host3
quorate recover collect "$(on host2)" --out collection
plan_and_sign collection
planned 'carried over: older agents of kv know all joins'
quorate recover apply recovery.plan "$(on host2)"
quorate recover verify recovery.plan --wait
write 2 after
holds_all 2
audit
echo passed
