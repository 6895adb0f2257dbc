# shellcheck shell=bash
# Three of four parties halt the chain, on hosts that have only the settings of their grants.

height() { neo-go query height --rpc-endpoint http://10.0.0.4:10332 | awk 'NR == 1 { print $NF }'; }
has_grown() { [ "$(height)" -ge $(($1 + 2)) ]; }
runs() { [ -e "/proc/$(awk '{ print $1; exit }' "org$1/agent/data/member.pid")/cwd" ]; }

# Decides the kind $1 with the votes of org1, org2 and org3.
three_decide() {
    local id n
    id=$(quorate proposal create "$1" cluster:chain --reason 'an exploit' --confirm --approve -o json | jq -r .proposal.id)
    for n in 2 3; do by "$n" vote approve "$id" --confirm; done
    DECISION=$((DECISION + 1))
    eventually holds '[.executions[].effect] == ["effective", "effective", "effective", "none"]' decision show "$DECISION"
}

three_decide halt
for n in 1 2 3; do refused . runs "$n"; done
# The fourth owner has not agreed, and one validator makes no block.
runs 4
eventually holds '.readings[0].verdict.cause == "halted"' status
refused 'n1 is halted' ip netns exec org1 quorate agent start-member --config org1/agent/agent.toml
halted_at=$(height)

three_decide resume
eventually has_grown "$halted_at"
eventually healthy 4
decisions 2
echo passed
