# shellcheck shell=bash
# Members boot without their volumes or on older ones, and one is wiped. No acknowledged write is lost.

data() { echo "prod/agent-n$1/member"; }
logged() { grep -qE "$2" "prod/agent-n$1/data/member.log"; }
# Starts the gate as a service manager would, without asking it first.
boot() { run_member "$1" quorate gate --config "$PWD/$(config "$1")" --; }

init_etcd
no_automation
start_etcd
save_commands 1 2 3
write 1 before
eventually reported 3 3

# An emptied majority waits, and starts by itself once its volumes are back.
for n in 1 2 3; do kill_member "$n"; done
for n in 2 3; do mv "$(data "$n")" "volume$n"; done
cp -a volume3 older
for n in 1 2 3; do boot "$n"; done
for n in 2 3; do eventually logged "$n" 'its data is gone.*mount its own volume'; done
refused . etcd_at 2 put founded anew --command-timeout 5s
for n in 2 3; do
    mv -T "volume$n" "$(data "$n")"
    holds_all "$n"
done

# n2 and the rolled-back n3 would be a majority without the write that n2 has missed.
kill_member 2
write 1 missed
eventually grep -qE '^mark( [0-9]+){4} [4-9] ' prod/agent-n3/data/reading.state
for n in 1 3; do kill_member "$n"; done
rm -r "$(data 3)"
mv older "$(data 3)"
for n in 2 3; do boot "$n"; done
eventually logged 3 'its data is rolled back'
refused . etcd_at 2 put forked here --command-timeout 5s
boot 1
for n in 1 2 3; do holds_all "$n"; done

# A wiped member of a serving cluster resyncs by etcd's own procedure.
kill_member 3
rm -r "$(data 3)"
eventually refused 'could found a second cluster.*rejoin' start_member 3
IFS=', ' read -r id _ _ peer _ < <(etcd_at 1 member list | grep ', n3,')
eventually etcd_at 1 member remove "$id"
eventually etcd_at 1 member add n3 --peer-urls "$peer"
printf '%s\0' --initial-cluster-state=existing >> command3
boot 3
holds_all 3
decisions 0

# A rejoin takes over from a gate that waits.
kill_member 2
rm -r "$(data 2)"
boot 2
eventually logged 2 'could found a second cluster'
eventually propose rejoin member:n2
says effective decide
holds_all 2
echo passed
