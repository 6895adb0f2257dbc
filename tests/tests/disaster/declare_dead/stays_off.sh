# shellcheck shell=bash
# No device answers, and two operators attest that the hosts stay off. Each must say so.

stop prod/agent-n2 prod/agent-n3
power 1 2 3
eventually exits 6 quorate declare-dead kv --no-wait
exits 2 quorate declare-dead kv --no-wait --confirm=kv --stays-off n1,n2,n3
says 'Make sure yourself that these hosts are powered off, and STAY off' \
    quorate declare-dead kv --no-wait --confirm=kv --stays-off n2,n3

# A confirmation alone signs it nowhere.
id=$(quorate proposal list -o json | jq -r 'first(.proposals[] | select(.kind == "declare-dead")).id')
exits 6 quorate vote approve "$id" --context ben --confirm=kv
has 'STAY off until the survivor has started: n2, n3.*add --stays-off'
exits 6 quorate vote approve "$id" --context ben
has 'add --confirm=kv --stays-off'
quorate proposal show "$id" --text > proposal.txt
exits 6 quorate sign --key prod/operators/ben/key.pem proposal.txt
has 'add --stays-off'

BEN=(quorate declare-dead kv --no-wait --context ben --confirm=kv)
exits 6 "${BEN[@]}" --powered-off n2,n3
has 'STAY off until the survivor has started: n2, n3.*help .* --context ben --stays-off n2,n3 --confirm=kv'
says 'no wait, because operators attest that these hosts stay off: n2, n3' "${BEN[@]}" --stays-off n2,n3
has 'Cluster kv serves'
write 1 after
eventually skipped_the_wait

# The old hosts return at once, with their data.
start_agents 2 3
for n in 2 3; do eventually exits 7 start_member "$n"; done
holds_all 1
echo passed
