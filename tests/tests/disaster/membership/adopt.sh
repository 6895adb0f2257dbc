# shellcheck shell=bash
# A deployment from `init` adopts parties, and a replaced host keeps its party.

reload() { kill -HUP "${PIDS[@]}"; }

deploy --shared-hosts
start_agents 1 2 3
follows_the_log prod/agent-n1
cp "$TOML" first.toml
for table in operator.{ana,ben,chen} host.n{1,2,3}; do set_keys "$table" party=d; done
refused 'the charter has no parties' apply_file
# Without parties, a host's rule leaves with its coordinator or its member.
cp first.toml "$TOML"
drop_tables host.n3
set_keys cluster.kv.members n3=
set_keys host.spare address=127.0.0.1 "coordinator=$((PORT + 12))"
ask_to_join spare spare
quorate apply "$TOML" --out next.charter "--confirm=$NETWORK"
# Keys and signatures are in base64, which may hold "n3" by chance.
of_n3='[ ,]n3([ ,]|$)|/agent/n3|host-3'
says 'host-3 n3' grep -E "$of_n3" same.charter
exits 1 grep -E "$of_n3" next.charter
cp first.toml "$TOML"

follow run-a-consortium 'Adopt parties in an existing deployment' 's/^systemctl.*/reload/' \
    's/^quorate charter set/eventually &/' '/--export/d'
eventually says 'rule . parties on' quorate charter show --text
follows_the_log prod/agent-n3
refused 'the charter has parties, and the file names none' apply_file
follow run-a-consortium 'Adopt parties in an existing deployment' '/--export/!d'
mv parties.toml "$TOML"
holds '.changed == false' apply "$TOML"

# A new host gets the party of its table, and no certificate from another party.
stop prod/coordinator-3 prod/agent-n3
set_keys host.n3 "coordinator=$((PORT + 10))"
ask_to_join n3 new
eventually refused 'act for the party c, which has not signed it' apply_file
eventually refused 'act for the party c, which has not signed it' quorate apply "$TOML" "--confirm=$NETWORK"
eventually says 'for the certificates of n3, the operator with their ca.key' apply_file --key prod/operators/chen/key.pem --authority a
says 'member kv n3 c .* party-2 b rule . party-4 c' quorate charter show --text
holds '.waiting' up "$TOML" --host n3 --into new --no-start
eventually quorate apply "$TOML" --context chen --authority c
take_grant n3 new
grep -F "$NETWORK/operator/chen" new/agent/agent.toml
for role in coordinator agent; do start "new/$role/$role.toml"; done
eventually voters 1 2 4
follows_the_log new/agent

set_keys operator.chen vote_only=true
refused "line [0-9]+: .*this party's keys may only vote" apply_file --dry-run
drop_tables operator.chen
refused 'c would have no operator who can sign' apply_file --dry-run
drop_tables host.n3
set_keys cluster.kv.members n3=
refused 'give another host a coordinator' apply_file --dry-run
echo passed
