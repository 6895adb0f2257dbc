# shellcheck shell=bash
# An etcd member whose store is overwritten crashes at every start, and no operator responds.
# The playbook is s35 with deadlines of seconds and four contacts.

sed -e 's/^first-response = .*/first-response = "45s"/' -e 's/^resolution = .*/resolution = "60s"/' \
    -e 's/^to = .*/to = ["on-call", "lead", "director", "board"]/' "$SHIPPED/s35-node-crash.toml" > s35.toml
printf '\n[rto]\ntarget = "10s"\nmax = "30s"\n' >> s35.toml
init_etcd --playbook s35.toml
start_all 1 2 3
etcd_at 1 put key value
until_seen_up 2
kill -STOP "$(pid_of 2)"
head -c 16384 /dev/urandom | dd of=prod/agent-n2/member/member/snap/db conv=notrunc
kill_member 2

# Whenever it is asked, each missed deadline but the target has added a contact, and only the missed
# resolution has raised the severity.
sample() {
    quorate incident show s35-n2-1 -o json >> samples || return
    jq -es 'last | (.overdue | length) == 4 and .escalated != null' samples
}
eventually holds '.id' incident show s35-n2-1
ends 1 INEFFECTIVE
eventually sample || eventually sample
jq -es 'all((.overdue // []) as $missed
    | .asked == ["on-call", "lead", "director", "board"][:1 + ($missed - ["rto-target"] | length)]
    and .severity == if any($missed[]; . == "resolution") then "p1" else "p2" end)' samples
jq -es "$(define_after)"'last | [after(.rtoTarget), after(.rtoMax), after(.firstResponse), after(.resolution)]
    == [10, 30, 45, 60]' samples
holds 'any(.alarms[]; .name == "overdue")' status
eventually metric quorate_escalations 1
eventually metric 'quorate_incidents_overdue.*rto-max' 1

for n in 1 2 3; do ends "$n" INEFFECTIVE; done
[ "$(grep -c 'etcd Version' prod/agent-n2/data/member.log)" = 4 ]
etcd_at 1 put key 'the others go on'

quorate decision ack 3 --comment 'on it'
eventually holds '.answered and (.overdue | index("first-response") | not)' incident show s35-n2-1
decisions 3
echo passed
