# shellcheck shell=bash
# No operator's machine has the deployment's file, or the TLS authority's key. One new host gets its certificates
# from that authority by their requests, and the other from an operator who fetches the key.

found "$SHORT"
mkdir vault
mv prod/ca.key prod/ca.pem vault
# In its place, 0.1.3 gave each operator a record of the cluster. Only that has the members' addresses.
rm prod/operators/*/quorate.toml
tee prod/operators/{ana,ben}/cluster-kv.toml << END
format = "quorate-cluster/v3"
cluster = "kv"
adapter = "etcd"
members = ["n1=$(address 1)", "n2=$(address 2)", "n3=$(address 3)"]
agents = { n1 = "$(at 6)", n2 = "$(at 7)", n3 = "$(at 8)" }
END
separate_machines ana ben
sleep 5
lose_and_recover
says 'One of the operators needs ca.key' cat printed
[ "$(grep -c '^coordinator = ' ana/quorate.toml)" = 3 ]
GROW=(quorate declare-dead kv --confirm=kv --wait=3m)

NAMED=(--fingerprint "$(knock new2 n2)")
says 'has ca.key.*--deployment DIR.*--own-ca' on_machine ana "${GROW[@]}" "${NAMED[@]}" --no-wait
for who in ana ben; do begin "$who" "${GROW[@]}" "${NAMED[@]}" --own-ca; done
eventually says 'quorate tls install [^ ]*agent' up_on new2 n2
for role in coordinator agent; do
    quorate tls issue "new2/$role/tls.csr" --authority vault --out "$role.pem"
    quorate tls install "new2/$role" "$role.pem" --ca vault/ca.pem
done
up_on new2 n2
finish ana ben
cat ana.log ben.log
holds_all 2

NAMED=(--fingerprint "$(knock new3 n3)")
begin ana "${GROW[@]}" "${NAMED[@]}"
begin ben "${GROW[@]}" "${NAMED[@]}" --deployment ../vault
up_on new3 n3 --wait
finish ana ben
grep 'has no dead member' ana.log

write 3 grown
for n in 1 2 3; do holds_all "$n"; done
eventually has_two_followers
audit
echo passed
