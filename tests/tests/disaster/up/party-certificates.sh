# shellcheck shell=bash
# In a deployment from `init` that has adopted parties, each authority renews only its own party's keys.

init --members "$(members)" --shared-hosts
start_coordinators
stop_all() { kill "${PIDS[@]}"; }
eventually voters 1 2 3
reload() { kill -HUP "${PIDS[@]}"; }
follow run-a-consortium 'Adopt parties in an existing deployment' 's/^systemctl.*/reload/' \
    's/^quorate charter set/eventually &/'
mv parties.toml quorate.toml
mkdir n2
ln -s ../prod/agent-n2 n2/agent
ln -s ../prod/coordinator-2 n2/coordinator

quorate tls renew prod/operators/ana --authority a --valid-for 20m
quorate tls renew prod/agent-n2 --authority b --valid-for 20m
# The request is left although the agent does not run yet.
eventually gives '.warnings | any(test("certificate of agent/n2"))' up n2 --no-start
start_agents 2
eventually gives '.certificates == []' quorate apply --context chen --authority c
gives '.certificates == ["issue a certificate for operator/ana", "install the new certificate of operator/ana"]' \
    quorate apply --context ana --authority a
gives '.certificates == ["issue a certificate for agent/n2"]' quorate apply --context ben --authority b
gives '.changes == ["install the new certificate of agent/n2", "reload the agent"]' up n2 --no-start
quorate status --identity prod/agent-n2
echo passed
