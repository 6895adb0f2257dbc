# shellcheck shell=bash
# The manual's route from `init --as`. Ben and Chen found it at the same time, and Ana comes later.

INIT=(init --as ana --watch --network "$NETWORK" --cluster kv --adapter etcd --make-certificates
    --members "$(members)" --port "$PORT" --shared-hosts)
gives .changed as ana "${INIT[@]}"
for name in ben chen; do gives '.changed and .waiting' as "$name" apply --as "$name"; done
gives '.changed | not' as ana "${INIT[@]}"
[ "$(find . -name key.pem | cut -d / -f 2 | sort | xargs)" = 'ana ben chen' ]
gives '.waiting and (.waitsFor | length == 3)' as ana apply

for host in n1 n2 n3; do request "$host"; done
gives '.changed and (.newKeys | length == 6) and any(.changes[]; .name == "coordinator.3.key")' as ben apply --dry-run
[ -z "$(find . -name ca.key)" ]
runs=()
for name in ben chen; do
    as "$name" apply "--confirm=$NETWORK" > "$name.out" 2>&1 &
    runs+=($!)
done
for run in "${runs[@]}"; do wait "$run" || { cat ./*.out; false; }; done
for host in n1 n2 n3; do grep -qF "$(sed -n "/^\[host\.$host\]/,/^\[/ s/^fingerprint = \"\(.*\)\"/\1/p" quorate.toml)" ben.out; done

for host in n1 n2 n3; do gives '.waiting | not' up "$host"; done
eventually gives '.changed and (.waiting | not)' as ana apply
eventually serves
for name in ana ben chen; do as "$name" status; done
# Each may have made an authority, but all have taken the same one.
[ "$(cksum n?/{agent,coordinator}/ca.pem ./*/quorate/*/*/operator/ca.pem | cut -d ' ' -f 1 | sort -u | wc -l)" = 1 ]
[ "$(cksum n?/agent/member-tls/ca.pem | cut -d ' ' -f 1 | sort -u | wc -l)" = 1 ]
echo passed
