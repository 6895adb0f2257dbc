# shellcheck shell=bash
# The files and folders that `quorate join` of earlier releases wrote still open.

FROZEN=$ROOT/tests/fixtures
deploy --adapter etcd --shared-hosts

# A request of version 1 keeps its fingerprint. organisations.sh has one of version 2.
first=sha256:$(sed '/^$/,$d' "$FROZEN/join/host1.request" | sha256sum | cut -d ' ' -f 1)
with_edit "set_keys host.n1 request=$(line_of "$FROZEN/join/host1.request")" \
    holds ".newKeys[0].fingerprint == \"$first\"" apply "$TOML" --dry-run

# A host that had made its request is admitted with the same keys.
stop prod/coordinator-3
cp -R "$FROZEN/requested-1/host3" .
chmod -R go= host3
sha256sum host3/*/{*.pem,tls.key} > keys
ask_to_join n3 host3
sha256sum --check --quiet keys
# The grants of other hosts are read, and refused for what they say.
refused 'it is not signed' up_into n3 host3 --grant "$FROZEN/join/host1.grant"
refused 'its charter is signed by 0 of' up_into n3 host3 --grant "$FROZEN/join-2/bot.grant"
apply_file
take_grant n3 host3
start host3/coordinator/coordinator.toml
eventually voters 1 2 4

# A cluster's record is exported.
mkdir recorded
cp "$FROZEN/join/cluster-kv.toml" recorded
says 'n2 = "10.0.0.2:2379"' quorate apply --export --dry-run --authority recorded
has 'agent_port = 7703'

# A folder that had accepted its grant is adopted, with its key, its journal and its owner's settings.
quorate init old --network example.org/frozen --port 26000 --cluster kv --members n1=127.0.0.1:26020,n2=127.0.0.1:26022,n3=127.0.0.1:26024
mkdir joined
cp -R "$FROZEN/version-5/agent-n3" joined/agent
cp old/agent-n3/{tls.key,tls.pem,ca.pem} joined/agent
chmod -R go= joined
sha256sum joined/agent/vote.pem joined/agent/data/journal* > keys
says 'adopt .*joined/agent' quorate up old --host n3 --into joined --no-start
sha256sum --check --quiet keys
grep -F adapter.modes.writes joined/agent/agent.toml
holds '.changed == false' up old --host n3 --into joined --no-start

# The context tries the coordinator that it has learned, which is not running.
stop prod/coordinator-{1,2} host3/coordinator
rm -r prod
init --members n1,n2,n3
sed "s/:7700/:$((PORT + 10))/" "$FROZEN/join/charter.coordinators" > prod/charter.coordinators
refused '4 \(connection refused' quorate charter show --timeout 3s
echo passed
