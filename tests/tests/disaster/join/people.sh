# shellcheck shell=bash
# Operators and an external validator join, and their votes count; a replaced key's do not.

deploy
follow join-a-deployment 'Add an operator'
refused 'a key joins only once' quorate join draft dana.request
quorate join request other --network "$NETWORK" --operator ben --out other.request
refused 'add --replace operator/ben' quorate join draft other.request
refused 'no operator/zoe to remove' quorate join draft --remove operator/zoe
refused 'does not list the requested operator key' quorate join grant other.request
refused 'ca.key' quorate join approve other.request --replace operator/ben --deployment other "${KEYS[@]}"
# A charter that does not descend from the pinned one earns no certificate.
quorate init foreign --network "$NETWORK" --cluster kv --members n1,n2,n3
sed 's|"charter.leaf"|"../foreign/charter.leaf"|' prod/config.toml > prod/foreign.toml
refused 'does not descend from' quorate join grant dana.request --client-config prod/foreign.toml
says 'epoch 2 ' quorate charter show --text

follow join-a-deployment 'Replace or remove an operator'
follow join-a-deployment 'Add an external validator'
is_public ./*.request ./*.grant

id=$(quorate proposal create ban-peer peer:192.0.2.7 --param ttl-ms=600000 --reason test --confirm -o json | grep -oE '"id": *"[^"]+' | head -1)
id=${id##*\"}
refused 'operator/ben.* is not a key of the charter' quorate vote approve "$id" --context ben --confirm=kv
refused 'not in the charter' quorate vote approve "$id" --context chen --confirm=kv
for name in auditor ben; do
    quorate vote approve "$id" --client-config "$name/operator/config.toml" --confirm=kv
done
says 'approved ✔ auditor ben' quorate proposal show "$id"
echo passed
