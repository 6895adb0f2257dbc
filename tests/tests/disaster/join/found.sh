# shellcheck shell=bash
# Three hosts and three operators found a deployment that guards a real etcd.

# Runs the how-to's commands that match a pattern.
step() { follow join-a-deployment 'Found a deployment with separate keys' "/$1/!d" "${@:2}"; }

addresses=(
    "s/10.0.0.([123]):7700/127.0.0.1:\$((PORT + 2 * \\1))/"
    "s/10.0.0.([123]):2379/127.0.0.1:\$((PORT + 20 + 2 * \\1))/g"
)
step 'join request' "${addresses[@]}"
grep -rl 'PRIVATE KEY' host[123] ana ben chen | xargs sha256sum > keys
says 'one team without parties' step 'join found' "${addresses[@]}" "s/$/ --agent-port $((PORT + 10))/"
step 'charter sign'
refused 'the first charter is refused' quorate join grant ./*.request --deployment prod --note ana.note
step 'join grant'
is_public ./*.request ./*.grant ./*.note
[ "$(grep -rl --exclude-dir=members-kv 'PRIVATE KEY' prod)" = prod/ca.key ]
for host in host1 host2 host3; do step 'accept host1|^start ' "s/host1/$host/g"; done
step 'accept ana|^export |quorate status'
sha256sum --check --quiet keys

eventually voters 1 2 3
says 'rule kv host-1 n1' quorate charter show --text
for host in host1 host2 host3; do
    eventually quorate agent start-member --config "$host/agent/agent.toml"
done
client=prod/members-kv/client
eventually etcdctl --cacert $client/ca.pem --cert $client/tls.pem --key $client/tls.key --endpoints "https://$(at 22)" put founded yes
eventually says 'n1 ✔ up .* n2 ✔ up .* n3 ✔ up' quorate status
follows_the_log host2/agent ana/operator/key.pem chen/operator/key.pem
echo passed
