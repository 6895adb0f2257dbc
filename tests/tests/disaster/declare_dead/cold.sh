# shellcheck shell=bash
# All FAKE members lose power. Nothing is declared, and the printed line starts the cluster.

deploy_fakes
eventually voters 1 2 3
quorate system start --wait
put 1 one
cut_power 1 2 3
start_agents 1 2 3
advises 'quorate system start'

holds '.stage == "advice" and .next[0].command == "quorate system start --wait"' declare-dead kv --confirm=kv
mapfile -t START < <(jq -r '.next[0].arguments[]' answer.json)
"${START[@]}"
keeps_all 1 2 3
eventually is_tidy
eventually refused CLUSTER_SERVES quorate declare-dead kv
echo passed
