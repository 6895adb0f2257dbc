# shellcheck shell=bash
# Host 3 is replaced by host 4, and boots again with its old disk and key.

gate() { quorate gate --config "$1/agent/agent.toml"; }

found "$SHORT"
power_off host3
set_keys host.n3 "coordinator=$((PORT + 10))" "agent_port=$((PORT + 14))"
set_keys cluster.kv.members "n3=$(at 26)"
ask_to_join n3 host4
eventually quorate charter show --next

# `doctor` warns until an older agent has reported the new host.
kill -STOP "${PIDS[host1/agent]}" "${PIDS[host2/agent]}"
apply_file > approve.out 2>&1
refused 'has reported that they joined: kv/n3' quorate doctor
kill -CONT "${PIDS[host1/agent]}" "${PIDS[host2/agent]}"
eventually everyone_is_known

key=$(grep -oE -m 1 'retired-[0-9a-f]{8}=attest:off' approve.out | cut -c 9-16)
take_grant n3 host4
sed -i '1i automation = "off"' host4/agent/agent.toml
boot host4
eventually voters 1 2 4
eventually reports n3 down
approve rejoin member:n3
holds_all 4
eventually says ' effective readmit' quorate decision list

# After a power loss, the former host returns before the new one. It confirms nothing for it.
power_off host1 host2 host4
boot host1 host2 host3
eventually refused 'another host has replaced this one' gate host3
sleep 6
[ "$( (quorate hosts status || true) | grep -Ec '^coordinator [12] +waiting')" = 2 ]
boot host4
for host in host1 host2 host4; do eventually start_member_of "$host"; done
write 4 replaced

# Its gate stays closed when its agent has forgotten the log.
power_off host3
rm host3/agent/data/gate.state
refused 'another host has replaced' \
    quorate agent enrol n3 --new-journal host3/agent/agent.toml --replace --reason test
quorate agent enrol --new-journal host3/agent/agent.toml --replace
refused 'another host has replaced this one' gate host3

# The new host's stop does not cover it.
says "former-hosts.* n3/$key of kv" bash -c 'quorate doctor || true'
quorate agent hold --config host2/agent/agent.toml --reason test --wait
says "former host n3/$key" quorate agent hold --config host4/agent/agent.toml --reason test --wait
eventually says 'n2 . down .* n3 . down' bash -c 'quorate status || true'
declare=(declare-dead --survivor n1 --fenced n2=stop)
refused "former=n3/$key attest:powered-off" \
    quorate proposal create "${declare[@]}" --fenced n3=stop --reason test --dry-run

# An attestation about the member does, by name.
id=$(approve "${declare[@]}" --fenced n3=attest:powered-off)
says "former n3/$key attest:powered-off" quorate proposal show "$id"
write 1 alone
holds_all 1

# That is asked once. A member that leaves a coordinator's host no longer confirms for it.
eventually says ' effective, accepted data loss: unknown declare-dead' quorate decision list
quorate doctor > doctor.out || true
[ "$(grep -c former-hosts doctor.out)" = 0 ]
set_keys host.n1 coordinator= "agent_port=$((PORT + 15))"
set_keys host.c1 address=127.0.0.1 "coordinator=$PORT" coordinator_id=1
set_keys cluster.kv.members "n1=$(at 28)"
ask_to_join n1 host5
apply_file > approve.out 2>&1
says 'no longer recorded on the host of coordinator 1' cat approve.out
says 'former-hosts.* n1/' bash -c 'quorate doctor || true'
quorate charter set "$(grep -oE -m 1 'kv/retired-[0-9a-f]{8}=attest:off' approve.out)" "${KEYS[@]}"
eventually bash -c '! (quorate doctor || true) | grep former-hosts'
audit
echo passed
