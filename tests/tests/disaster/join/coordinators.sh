# shellcheck shell=bash
# Replaces all three coordinators under an agent and a context that know only the first three.

deploy --shared-hosts
start_agents 1 2 3
follows_the_log prod/agent-n1
sha256sum prod/config.toml prod/*/*.toml > unchanged

stop prod/coordinator-3
rm -r prod/coordinator-3/data
refused "join request .* --coordinator $(at 4) --beside kv/n3.*--replace coordinator/3" \
    quorate coordinator run --config prod/coordinator-3/coordinator.toml
refused 'may have signed before' quorate coordinator init --config prod/coordinator-3/coordinator.toml

follow replace-a-coordinator '1. Request, on the new host' "s/10.0.0.4:7700/$(at 4) --beside n3/"
refused 'add --replace coordinator/3' quorate join draft host4.request
quorate join approve host4.request --replace coordinator/3 "${KEYS[@]}" --dry-run
[ ! -e host4.grant ]
follow replace-a-coordinator '2. Approve, as operators'
# A repeated approval amends nothing.
says 'epoch 3 ' quorate join approve host4.request --replace coordinator/3 "${KEYS[@]}"
is_public host4.request host4.grant
follow replace-a-coordinator '3. Accept and run, on the new host'
eventually voters 1 2 4

# The newcomer is needed for the quorum now, and is the only leader that the context did not know.
quorate quorum transfer-leader --to 4
stop prod/coordinator-1
quorate join request host5 --network "$NETWORK" --coordinator "$(at 10)" --beside n1 --out host5.request
eventually quorate quorum list
follow replace-a-coordinator 'Keys on different machines'
says 'installed[)]: - If it has' quorate join accept host5 host5.grant
start host5/coordinator/coordinator.toml
eventually voters 2 4 5

# A running leader is replaced, and ids are not reused.
eventually quorate quorum transfer-leader --to 2
quorate join request host6 --network "$NETWORK" --coordinator "$(at 12)" --beside n2 --out host6.request
quorate join approve host6.request --replace coordinator/2 "${KEYS[@]}"
quorate join accept host6 host6.grant
start host6/coordinator/coordinator.toml
eventually voters 4 5 6
stop prod/coordinator-2
refused 'a key joins only once' quorate join draft host4.request

follows_the_log prod/agent-n1
says 'epoch' quorate charter show --context chen
# A restarted coordinator and agent find the later ones in their own copies of the log.
stop host4/coordinator prod/agent-n2
start host4/coordinator/coordinator.toml
start prod/agent-n2/agent.toml
eventually voters 4 5 6
follows_the_log prod/agent-n2
sha256sum --check --quiet unchanged
echo passed
