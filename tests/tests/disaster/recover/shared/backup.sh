# shellcheck shell=bash
# A backup holds no reports, so the operators attest that the other disks are erased.

found "$SHORT"
replace_disk 2
write 2 last
quorate automation pause --cluster kv --reason maintenance --for 2h
quorate backup create monday.backup
power_off host1 host3
stop host2/coordinator
rm -r host1 host3 host2/coordinator/data

quorate recover collect --backup monday.backup "$(on host2)" --out collection
plan_and_sign collection
planned "override of survivor-known: .* hosts stay off until the cluster serves and are then erased"
planned 'would wait for rule pause'
quorate recover apply recovery.plan "$(on host2)"
start host2/coordinator/coordinator.toml
quorate recover verify recovery.plan --wait
write 2 after
holds_all 2
audit
echo passed
