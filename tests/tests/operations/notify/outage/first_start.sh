# shellcheck shell=bash
# Backups, drills and a measured trigger, all due within seconds, before the first start and in an outage.

sed -e '0,/^query = .*/s//measure = "flag"/' -e 's/^is = "> 80"/is = "< 1"/' -e 's/^for = .*/for = "0s"/' \
    -e 's/^observers = 2/observers = 1/' "$SHIPPED"/s34-descriptors-leak.toml > flag.toml
init_etcd --backup-store "$PWD/backups" --playbook flag.toml
add_sinks
sed -i '/^\[adapter.data\]/a every_ms = 4000' prod/agent-n?/etcd.toml
for n in 1 2 3; do
    echo 0 > "prod/agent-n$n/flag"
    printf '\n[measure.flag]\ncommand = ["cat", "flag"]\n' >> "$(config "$n")"
done
printf '\n[drill]\nevery_ms = 5000\noverdue_ms = 10000\n' >> "$(config 1)"
start_daemons
eventually voters 1 2 3
# This outlasts two intervals of the backups and their grace.
sleep 90
sent 'length == 0'
holds '.proposals // [] | length == 0' proposal list
[ ! -e prod/agent-n1/data/drills ]

# The first member waits for its quorum. Nothing restarts a member from here on.
for n in 1 2 3; do kill_daemon "prod/agent-n$n"; done
sed -i '/^\[drill\]/,$d' "$(config 1)"
no_automation
start_agents 1 2 3
start_members 1
sleep 30
start_members 2 3
write 1 first
eventually is_serving
sleep 30
sent 'length == 0'

kill_member 2
kill_member 3
is_paged 'quorate status'
sleep 30
start_members 2 3
eventually sent 'of("recovery.closed") | length == 1'
sleep 30
sent 'asking | map(.type) == ["quorate.outage.opened"]'

# A store that fails is announced.
mv backups backups.lost
touch backups
eventually sent 'of("backup.failing") | length == 3'
echo passed
