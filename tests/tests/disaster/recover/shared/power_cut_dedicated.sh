# shellcheck shell=bash
# The coordinators have hosts of their own, and all six hosts lose power. Two coordinators and n1 return at once,
# n2 much later, and the others never. No operator acts.

boot_member() {
    start_agents "$1"
    start_member "$1" > "start$1.log" 2>&1 &
}

init_etcd --no-shared-hosts
start_all 1 2 3
write 1 first
for n in 1 2 3; do holds_all "$n"; done

stop prod/coordinator-{1,2,3} prod/agent-n{1,2,3}
for n in 1 2; do start "prod/coordinator-$n/coordinator.toml"; done
boot_member 1
# This outlasts the head that n2 has saved.
sleep 70
refused . etcd_at 1 get first
boot_member 2
time_to_write 1 "the boot of the second host, with dedicated coordinators"
for n in 1 2; do holds_all "$n"; done
echo passed
