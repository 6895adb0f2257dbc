# shellcheck shell=bash
# Replaces all three coordinators under an agent and a context that know only the first three.

deploy --shared-hosts
start_agents 1 2 3
follows_the_log prod/agent-n1
sha256sum prod/config.toml prod/agent-n[12]/*.toml prod/coordinator-[12]/*.toml > unchanged

stop prod/coordinator-3
mkdir host4
mv prod/coordinator-3 host4/coordinator
ln -s ../prod/agent-n3 host4/agent
rm -r host4/coordinator/data
refused 'quorate up --replace=coordinator.*quorate apply' quorate coordinator run --config host4/coordinator/coordinator.toml
refused 'lacks its store.* --replace=coordinator' up_into n3 host4
refused 'a running daemon uses it' up_into n3 host4 --replace

page 'Replace a coordinator' n3 host4 '/ask_to_join/!d'
first=$(value_of host.n3 request)
apply_file --dry-run
holds '.waiting' up "$TOML" --host n3 --into host4 --no-start
page 'Replace a coordinator' n3 host4 '/apply_file/!d'
# A repeated run amends nothing.
holds '.epoch == 3 and .changed == false' apply "$TOML" "${KEYS[@]}"
is_public "$TOML"
start host4/coordinator/coordinator.toml
page 'Replace a coordinator' n3 host4 '/quorum list/!d'
eventually voters 1 2 4
says 'rule kv host-4 n3' quorate charter show --text

# The newcomer is needed for the quorum now, and is the only leader that the context did not know.
quorate quorum transfer-leader --to 4
stop prod/coordinator-1
set_keys host.n1 coordinator=
set_keys host.c5 address=127.0.0.1 "coordinator=$((PORT + 10))"
ask_to_join c5 host5
eventually quorate quorum list
for operator in ana ben; do
    follow "$PAGE" 'Without a network path' '/apply/!d' "s|\$| $TOML --context $operator --confirm=$NETWORK|"
done
is_public next.charter c5.grant
follow "$PAGE" 'Without a network path' '/grant/!d' 's/^sudo quorate up/up_into c5 host5/' s/n1.grant/c5.grant/
start host5/coordinator/coordinator.toml
eventually voters 2 4 5

# A running leader is replaced, and ids are not reused.
eventually quorate quorum transfer-leader --to 2
set_keys host.n2 coordinator=
set_keys host.c6 address=127.0.0.1 "coordinator=$((PORT + 12))"
admit c6 host6
start host6/coordinator/coordinator.toml
eventually voters 4 5 6
stop prod/coordinator-2
# A key joins only once.
refused 'has the request .* already' with_edit "set_keys host.again address=127.0.0.1 coordinator=$((PORT + 14)) request=$first" apply_file
refused 'again has no key' with_edit \
    "set_keys host.n3 request=; set_keys host.again address=127.0.0.1 coordinator=$((PORT + 14)) request=$first" apply_file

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
