# shellcheck shell=bash
# Three hosts and three operators found a deployment that guards a real etcd, with files instead of doors.

describe 3
set_keys cluster.kv command= adapter=etcd make_certificates=true armed=true
for name in ana ben chen; do set_keys "operator.$name"; done
for name in ana ben chen; do apply_as "$name"; done
for n in 1 2 3; do ask_to_join "n$n" "host$n"; done
grep -rl 'PRIVATE KEY' host[123] ana ben chen | xargs sha256sum > keys

says 'it needs 1 more operator' sign_first ana
[ ! -e round/n1.grant ]
sign_first ben
sign_first ana
if grep 'parties on' round/first.charter; then false; fi
is_public "$TOML" round/*
authority=$(echo ana/.config/quorate/*/ana/authority)
[ "$(find . -name ca.key -not -path '*/members-kv/*')" = "./$authority/ca.key" ]
for n in 1 2 3; do
    take_grant "n$n" "host$n" --grant "round/n$n.grant"
    start "host$n/coordinator/coordinator.toml"
    start "host$n/agent/agent.toml"
done
export QUORATE_CONFIG=ana/operator/config.toml
eventually voters 1 2 3
sign_first chen
eventually quorate status --client-config chen/operator/config.toml
sha256sum --check --quiet keys

says 'rule kv host-1 n1' quorate charter show --text
for host in host1 host2 host3; do
    eventually quorate agent start-member --config "$host/agent/agent.toml"
done
client=$authority/members-kv/client
eventually etcdctl --cacert "$client/ca.pem" --cert "$client/tls.pem" --key "$client/tls.key" --endpoints "https://$(at 22)" put founded yes
eventually says 'n1 ✔ up .* n2 ✔ up .* n3 ✔ up' quorate status
follows_the_log host2/agent ana/operator/key.pem chen/operator/key.pem
echo passed
