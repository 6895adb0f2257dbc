# shellcheck shell=bash
# Operators and an external validator join, and their votes count; a replaced key's do not.

# Runs the how-to's commands for the new operator $1. The remaining arguments are the others' further keys.
enrol() {
    follow "$PAGE" 'Add an operator' "s/^quorate apply --as dana/apply_as $1 --no-wait/" "s|^quorate apply\$|quorate apply $TOML ${*:2} --confirm=$NETWORK|"
}
epoch_is() { says "epoch $1 " quorate charter show --text; }

deploy
example "$PAGE" 'Add an operator' >> "$TOML"
enrol dana --key=prod/operators/{ana,ben,chen}/key.pem
eventually quorate status --client-config dana/operator/config.toml
refused 'this key of ben is not in' apply_as ben
refused 'the file has no operator zoe' apply_as zoe
# A charter that does not descend from the pinned one earns no certificate.
quorate init foreign --network "$NETWORK" --cluster kv --members n1,n2,n3
sed 's|"charter.leaf"|"../foreign/charter.leaf"|' prod/config.toml > prod/foreign.toml
refused 'does not descend from' apply_file --client-config prod/foreign.toml
# An authority that cannot certify the newcomer is found before the amendment.
old_ben=$(value_of operator.ben key) old_chen=$(value_of operator.chen key)
set_keys operator.ben key= request=
apply_as ben
refused 'ca.key' apply_file --key dana/operator/key.pem --key prod/operators/chen/key.pem --authority dana
epoch_is 2

drop_tables operator.chen
enrol ben --key=prod/operators/{ana,chen}/key.pem --key=dana/operator/key.pem
example "$PAGE" 'Add an external validator' >> "$TOML"
enrol auditor --key={prod/operators/ana,ben/operator,dana/operator}/key.pem
is_public "$TOML"

refused 'at least two' with_edit 'drop_tables operator.ben operator.dana' quorate apply "$TOML"
# A key joins only once, so an outdated file brings none back.
refused 'has left the charter, and cannot return' with_edit "set_keys operator.chen key=$old_chen" quorate apply "$TOML"
with_edit "set_keys operator.ben key=$old_ben request=" says 'has left the charter' quorate apply "$TOML"
# Nor does the file undo a rotation.
quorate key generate --name "$NETWORK/operator/dana" --out rotated.pem
quorate key rotate operator/dana --new rotated.pem.vkey --key={prod/operators/ana,ben/operator,dana/operator}/key.pem "--confirm=$NETWORK"
holds '.changed == false' apply "$TOML"
epoch_is 5

id=$(quorate proposal create ban-peer peer:192.0.2.7 --param ttl-ms=600000 --reason test --confirm -o json | grep -oE '"id": *"[^"]+' | head -1)
id=${id##*\"}
refused 'operator/ben.* is not a key of the charter' quorate vote approve "$id" --context ben --confirm=kv
refused 'not in the charter' quorate vote approve "$id" --context chen --confirm=kv
for name in auditor ben; do
    quorate vote approve "$id" --client-config "$name/operator/config.toml" --confirm=kv
done
says 'approved ✔ auditor ben' quorate proposal show "$id"
echo passed
