# shellcheck shell=bash
# All hosts lose power twice. The third is late the first time, and stays off the second time.

# Boots two hosts, and starts each member once: n1 by `start-member`, and n2 as a unit would.
boot_two() {
    local command
    : > events.jsonl
    boot host1 host2
    start_member_of host1 > start1.log 2>&1 &
    starting=$!
    mapfile -d '' -t command < etcd2.command
    (cd host2/agent && exec quorate gate --config=agent.toml -- "${command[@]}") > start2.log 2>&1 &
    echo $! > host2/agent/data/member.pid
    eventually grep -q 'wait for the host of coordinator 3.*quorate hosts permit' events.jsonl
    eventually refused 'host of coordinator 3,.* next quorate hosts permit' quorate status --check
    if has 'create declare-dead'; then exit 1; fi
}

install_hosts "$SHORT"
for n in 1 2 3; do
    printf '\n[notify.sinks.script]\ntype = "exec"\ncommand = ["/bin/sh", "-c", "cat >> %s"]\n' \
        "$PWD/events.jsonl" >> "host$n/coordinator/coordinator.toml"
done
boot host1 host2 host3
for n in 1 2 3; do eventually start_member_of "host$n"; done
write 1 first
eventually healthy 3
cat "/proc/$(cut -d ' ' -f 1 host2/agent/data/member.pid)/cmdline" > etcd2.command

power_off host1 host2 host3
boot_two
# This outlasts the minute after which a gate without a command answers.
sleep 70
refused . etcd_at 2 get first
boot host3
time_to_write 2 "the boot of the last shared host"
wait "$starting"
write 2 late
start_member_of host3
holds_all 3
eventually grep -q 'The outage has ended' events.jsonl
[ "$(grep -c 'quorate declare-dead' events.jsonl)" = 0 ]

power_off host1 host2 host3
boot_two
for who in ana ben; do quorate hosts permit --context "$who" --confirm; done
wait "$starting"
write 2 permitted
holds_all 1
echo passed
