# shellcheck shell=bash
# The founding, a sink and a new host. After each, a second run of every command changes nothing.

is_settled() {
    local before name
    before=$(state_of n1 n2 n3)
    for name in n1 n2 n3; do gives '.changed or .waiting | not' up "$name"; done
    for name in ana ben chen; do gives '.changed | not' apply "$name"; done
    [ "$(state_of n1 n2 n3)" = "$before" ]
}

# Decides the action with the votes of two operators.
decide() {
    eventually as "$1" run hello --confirm --no-wait
    as "$2" run hello --confirm
}

write_file
gives '.changed and .waiting' up n1 --dry-run
[ ! -e n1 ]
sign_charter
gives '.changed and (.waiting | not)' up n1 --dry-run
[ ! -e n1/agent/data ]
for host in n1 n2 n3; do gives '.changed and (.waiting | not)' up "$host"; done
# Chen comes after the doors have closed.
for name in ana ben chen; do eventually apply "$name"; done
eventually serves
is_settled
decide chen ben
is_public quorate.toml
[ -z "$(grep -rl 'PRIVATE KEY' n1 n2 n3 ana ben chen --exclude-dir=data | xargs cksum | cut -d ' ' -f 1 | sort | uniq -d)" ]

# All hosts take a sink at once, as under Ansible. Only the coordinators restart.
printf '%s\n' '[sink.script]' 'type = "exec"' "command = [\"/bin/sh\", \"-c\", \"cat >> '$PWD/paged'\"]" >> quorate.toml
agents=$(cat n?/agent.pid)
gives '.changes | index("restart the coordinator")' up n1 --dry-run
runs=()
for host in n1 n2 n3; do
    up "$host" -o json > "$host.json" &
    runs+=($!)
done
for run in "${runs[@]}"; do wait "$run"; done
jq -se 'all(.changes | index("restart the coordinator"))' n?.json
[ "$(cat n?/agent.pid)" = "$agents" ]
eventually as ana notify test
[ -s paged ]
is_settled

# A sink that cannot start changes nothing.
before=$(state_of n1)
sed '$a [sink.chat]\ntype = "slack"\nurl_file = "/no/such/file"' quorate.toml > wrong.toml
FILE=wrong.toml refused 'line [0-9]+: .*/no/such/file' up n1
[ "$(state_of n1)" = "$before" ]

# The machine n3 is lost, and another takes its name.
quorate down n3
mv n3 lost
request n3
gives '.waiting and (.changed | not)' up n3
eventually apply ana
apply ben
# Ana has the authority, and may have to answer once the amendment is in force.
eventually apply ana
eventually gives '.waiting | not' up n3
eventually serves
grep -qx 'id = 4' n3/coordinator/coordinator.toml
grep -q script n3/coordinator/coordinator.toml
decide ana chen
for host in n1 n2 n3; do up "$host"; done
is_settled
echo passed
