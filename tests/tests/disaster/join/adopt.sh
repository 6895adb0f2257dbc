# shellcheck shell=bash
# A deployment from `init` adopts parties, and a replaced host keeps its party.

reload() { kill -HUP "${PIDS[@]}"; }

deploy --shared-hosts
start_agents 1 2 3
follows_the_log prod/agent-n1
quorate join request early --network "$NETWORK" --party d --operator dana
refused 'the charter has no parties' quorate join draft early/join.request
# Without parties, a host's rule leaves with its coordinator or its member.
quorate join request spare --network "$NETWORK" --coordinator "$(at 12)"
quorate join draft spare/join.request --remove coordinator/3,member/n3,agent/n3 > next.charter
if grep -E 'n3|host-3' next.charter; then false; fi

follow run-a-consortium 'Adopt parties in an existing deployment' 's/^systemctl.*/reload/' \
    's/^quorate charter set/eventually &/'
eventually says 'rule . parties on' quorate charter show --text
follows_the_log prod/agent-n3

# A request that names no party gets that of what it replaces, and no certificate from another party.
stop prod/coordinator-3 prod/agent-n3
quorate join request new --network "$NETWORK" --coordinator "$(at 10)" --agent "n3=$(at 24)" --out new.request
replace() { quorate join approve new.request --replace coordinator/3,agent/n3 "${KEYS[@]}" "$@"; }
eventually refused 'act for the party c, which has not signed it' replace
eventually refused 'act for the party c, which has not signed it' replace --share
eventually replace --key prod/operators/chen/key.pem
says 'member kv n3 c .* party-2 b rule . party-4 c' quorate charter show --text
digest=$(quorate join accept new new.grant --dry-run -o json | jq -r .digest)
quorate join accept new new.grant "--confirm=$digest"
grep -F "$NETWORK/operator/chen" new/agent/agent.toml
for role in coordinator agent; do
    quorate tls issue "new/$role/tls.csr" --authority c --out "$role.pem"
    quorate tls install "new/$role" "$role.pem" --ca c/ca.pem
    start "new/$role/$role.toml"
done
eventually voters 1 2 4
follows_the_log new/agent

refused 'c would have no operator who can sign' quorate join draft --remove operator/chen
refused 'a request for another coordinator' quorate join draft --remove party/c
refused 'no party/zoe to remove' quorate join draft --remove party/zoe
echo passed
