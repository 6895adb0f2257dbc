# shellcheck shell=bash
# Two of three etcd members are held, and all operators begin a declaration at the same moment.

init_etcd
start_etcd
write 1 before
eventually holds_all 2
eventually holds_all 3
for n in 2 3; do quorate agent hold --config "$(config "$n")" --reason test --wait; done
eventually says 'agent release.*proposal create declare-dead' quorate status
eventually exits 6 quorate declare-dead kv --no-wait

RUNS=()
for who in ana ben chen; do
    quorate declare-dead kv --confirm=kv --accept-loss any --context "$who" &
    RUNS+=($!)
done
for run in "${RUNS[@]}"; do wait "$run"; done
holds '[.proposals[] | select(.kind == "declare-dead") | .state]
    - ["PROPOSAL_STATE_WITHDRAWN", "PROPOSAL_STATE_SUPERSEDED"] == ["PROPOSAL_STATE_DECIDED"]' proposal list
eventually says 'proposal create rejoin member:n2' quorate status
write 1 after
holds_all 1
echo passed
