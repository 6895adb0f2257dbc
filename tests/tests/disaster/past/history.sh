# shellcheck shell=bash
# A host is replaced, keys are rotated and a backup is taken. Two hosts are lost, the replaced one
# survives, and the deployment grows back. Then the old backup is restored, and every old disk boots.

# Gives the holder of a key file a new key.
rotate() {
    quorate key generate --name "$NETWORK/$1" --out "$2.new"
    quorate key rotate "$1" --new "$2.new.vkey" "${KEYS[@]}"
    mv "$2.new" "$2"
    mv "$2.new.vkey" "$2.vkey"
}

# Succeeds if no old host can start its member. Each start is refused, or still waits after a minute.
old_members_are_refused() {
    local host attempts=()
    for host in 1 2 3; do
        { ! ip netns exec "${NAMESPACE[host]}" timeout 70 quorate agent start-member \
            --config "host$host/agent/agent.toml" > "start$host.out" 2>&1; } &
        attempts+=($!)
    done
    for host in 1 2 3; do
        wait "${attempts[host - 1]}"
        says 'GATE_CLOSED|DECLARED_DEAD|gate: waiting' cat "start$host.out"
    done
}

found "$SHORT"
start_client
serves 1 2 3

power_off host3
request 4 3
eventually quorate charter show --next
apply_file
accept 4 3
eventually voters 1 2 4
eventually reports n3 down
approve rejoin member:n3
serves 4
eventually says ' effective readmit' quorate decision list

rotate agent/n3 host4/agent/vote.pem
quorate charter show --note > pinned.leaf
mv pinned.leaf host4/agent/charter.leaf
kill "${PIDS[host4/agent]}"
wait "${PIDS[host4/agent]}"
start host4/agent/agent.toml
eventually everyone_is_known
serves 4
quorate backup create old.backup
cp prod/operators/chen/key.pem.vkey former.vkey
rotate operator/chen prod/operators/chen/key.pem

# A write that only the two lost members hold would be an accepted loss, so the client pauses.
stop_client
eventually holds_written 4
power_off host1 host2
before_the_loss=$(acknowledged_by '[123]')
start_client
quorate recover collect "$(on host4)" --out survivor.collection
plan_and_sign survivor.collection
planned 'survivor n3 dead n1, n2'
[ "$(grep -c 'would wait for' plan.out)" = 0 ]
quorate recover apply recovery.plan "$(on host4)"
quorate recover verify recovery.plan --wait
serves 4

request 5 1
request 6 2
apply_file
accept 5 1
accept 6 2
eventually has_two_followers
for member in 1 2; do
    eventually says "rejoin member:n$member" quorate status
    approve rejoin "member:n$member"
    serves $((member + 4))
    eventually says 'decision.*effective' quorate decision show "$(newest_decision)"
done

# The backup knows neither the declaration, nor the hosts 5 and 6, nor Chen's new key.
members=$(cat host[456]/agent/data/member.pid)
stop host4/coordinator host5/coordinator host6/coordinator
rm -r host[456]/coordinator/data
quorate recover collect --backup old.backup "$(on host4)" --out backup.collection
rm recovery.plan
quorate recover plan backup.collection --no-declaration --reason restored --out recovery.plan | tee plan.out
planned 'new origin [^ ]*/3-'
for who in ana ben; do
    quorate sign recovery.plan --context "$who" --survivor-destroyed "$CONFIRM"
done
quorate recover apply recovery.plan "$(on host4)"
start host4/coordinator/coordinator.toml
quorate recover verify recovery.plan --wait
quorate charter show --text > restored.charter
grep -qF "$(cat prod/operators/chen/key.pem.vkey)" restored.charter
[ "$(grep -cF "$(cat former.vkey)" restored.charter)" = 0 ]
says 'host-5 n1.* host-6 n2' cat restored.charter
serves 4 5 6

# The old hosts have a majority of the old coordinators, and all three old members.
partition add
boot host1 host2 host3
old_members_are_refused
partition del
for host in 1 2 3; do
    eventually refused 'another host has replaced this one' start_member_of "host$host"
done
serves 4 5 6

stop_client
[ "$(acknowledged_by '[123]')" = "$before_the_loss" ]
[ "$(cat host[456]/agent/data/member.pid)" = "$members" ]
for host in 4 5 6; do holds_written "$host"; done
audit
echo passed
