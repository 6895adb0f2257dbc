# shellcheck shell=bash
# The host of n3 falls silent, and etcdctl replaces n3 by n4. The printed commands align the charter.

first_is() { eventually holds ".recovery[0].next[0] | .operation == \"$1\" and .member == \"$2\"" status; }
run_first() { eval "$(jq -r '.recovery[0].next[0].command | ltrimstr("sudo ")' answer.json)" '"$@"'; }

init_etcd
no_automation
start_etcd
stop prod/agent-n3
first_is run-agent n3

eventually etcd_at 1 member remove "$(etcd_at 1 member list | awk -F ', ' '$3 == "n3" { print $1 }')"
PEER=http://127.0.0.1:$(($(port 4) + 1))
eventually says ETCD_INITIAL_CLUSTER etcd_at 1 member add n4 --peer-urls "$PEER"
mapfile -t SETTINGS < <(grep ^ETCD_ said | tr -d '"')
env "${SETTINGS[@]}" etcd --listen-peer-urls "$PEER" \
    --listen-client-urls "http://$(address 4)" --advertise-client-urls "http://$(address 4)" > n4.log 2>&1 &
# shellcheck disable=SC2034 # The prelude ends these processes.
PIDS["n4"]=$!
write 4 replaced

eventually says "only the charter lists n3; only the system lists n4.*n4 = .$(address 4).*sudo quorate up" quorate status
holds '[.findings[] | select(.check == "member-list")] | length == 2' doctor
first_is join n4
set_keys cluster.kv.members "n4=$(address 4)"
set_keys host.n4 address=127.0.0.1 "agent_port=$((PORT + 14))"
run_first "$TOML" --host n4 --into host4 --no-start --no-wait
admit n4 host4
start host4/agent/agent.toml
first_is remove n3
set_keys cluster.kv.members n3=
drop_tables host.n3
run_first "$TOML" "${KEYS[@]}"
eventually holds '.recovery == [] and [.conditions[] | select(.condition == "participating").member] == ["n1", "n2", "n4"]' status
decisions 0
echo passed
