# shellcheck shell=bash
# A crashed etcd member is restarted, but its agent cannot write the record.

init_etcd
start_all 1 2 3
etcd_at 1 put key value
# A file stands where the folder would be; a mode would not stop root.
echo 'in the way' > prod/agent-n2/data/evidence
until_seen_up 2
kill_member 2
ends 1 EFFECTIVE
says value etcd_at 2 get key

says UNVERIFIED quorate incident show s35-n2-1
holds 'any(.alarms[]; .name == "unverified")' status
eventually metric quorate_incidents_unverified 1

# The incident's own evidence file must be written too.
close() { quorate incident close s35-n2-1 --reason 'looked at' --sign-off all "$@"; }
refused FILE_FAILED close --out prod/agent-n2/data/evidence/incident.json
says UNVERIFIED quorate incident show s35-n2-1
close --out incident.json
quorate log verify incident.json --charter prod/charter.leaf
eventually metric quorate_incidents_unverified 0
holds 'all(.alarms[]?; .name != "unverified")' status
echo passed
