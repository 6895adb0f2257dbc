# shellcheck shell=bash
# Two etcd hosts boot without their volumes. The first time the volumes are found, the second time not.

boot_without_volumes() {
    local n
    stop prod/agent-n2 prod/agent-n3
    for n in 2 3; do
        mv "prod/agent-n$n/member" "volume$n"
        mkdir -m 700 "prod/agent-n$n/member"
    done
    start_agents 2 3
    eventually holds '.recovery[0] | .disks.n2 == "emptied" and .disks.n3 == "emptied"
        and .next[0].when == "after-repair" and [.survivors[] | select(.recommended).member] == ["n1"]' status
    eventually holds '.readings[0].verdict.command == "quorate status"' status
}

init_etcd
no_automation
start_etcd
write 1 before
boot_without_volumes
for n in 2 3; do mv -T "volume$n" "prod/agent-n$n/member"; done
start_members 2 3
write 2 mounted
holds_all 3
eventually exits 0 quorate status --check
decisions 0

holds_all 1
boot_without_volumes
DECLARE=(quorate declare-dead kv --no-wait --confirm=kv)
for who in ana ben chen; do DECLARE+=(--key "prod/operators/$who/key.pem"); done
exits 7 "${DECLARE[@]}"
has 'none of its earlier data: mount it.*quorate agent hold'
for n in 2 3; do quorate agent hold --config "$(config "$n")" --reason 'quorum lost' --wait; done
eventually holds '.recovery[0].next[-1].operation == "declare"' status
says 'Cluster kv serves' "${DECLARE[@]}"
says 'has no dead member' "${DECLARE[@]}"
write 3 grown
for n in 1 2 3; do holds_all "$n"; done
echo passed
