# shellcheck shell=bash
# Two of three shared hosts are lost. After a recovery, one amendment adds two new hosts.

deploy --shared-hosts
start_agents 1 2 3
follows_the_log prod/agent-n1
stop prod/coordinator-{2,3} prod/agent-n{2,3}

survivor=(--config prod/coordinator-1/coordinator.toml)
quorate recover collect "${survivor[@]}" --agent-config prod/agent-n1/agent.toml --out collection
quorate recover plan collection --reason 'two hosts lost' --out plan
for operator in ana ben; do quorate sign plan --context "$operator" "--confirm=$NETWORK"; done
quorate recover apply plan "${survivor[@]}"
eventually voters 1

set_keys host.n2 "coordinator=$((PORT + 10))" "agent_port=$((PORT + 14))"
set_keys host.n3 "coordinator=$((PORT + 12))" "agent_port=$((PORT + 15))"
set_keys cluster.kv.members "n2=$(at 26)" "n3=$(at 28)"
ask_to_join n2 host4
ask_to_join n3 host5
apply_file
take_grant n2 host4
take_grant n3 host5
for host in host4 host5; do
    start "$host/coordinator/coordinator.toml"
    start "$host/agent/agent.toml"
done
eventually voters 1 4 5
says 'rule kv host-4 n2 rule kv host-5 n3' quorate charter show --text
follows_the_log host4/agent

# The survivor's agent and the context go on without the only coordinator that they were told of.
stop prod/coordinator-1
eventually quorate quorum list
follows_the_log prod/agent-n1
follows_the_log host5/agent
echo passed
