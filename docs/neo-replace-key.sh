#!/usr/bin/env bash
# Replaces the first validator's key on a chain of neo-chain.sh, by the chain's own election: the
# other three validators and the new key become candidates, and the genesis account's NEO vote.
# For trying Quorate only: it has every wallet. Usage: neo-replace-key.sh DIR RPC-URL
# DIR/new.wallet holds the new key.
set -euo pipefail
cd "$1"
rpc=(-r "$2" --timeout 30s)
for name in n2 n3 n4 new; do echo "{Path: $name.wallet, Password: test}" >"$name.unlock"; done
address() { neo-go wallet dump-keys --wallet "$1.wallet" | awk 'NR == 1 { print $1 }'; }

# The genesis account is the three-of-four multisignature of the first validators.
mapfile -t keys < <(neo-go query committee "${rpc[@]}")
for name in n2 n3 n4; do
    cp "$name.wallet" "$name.multi"
    echo "{Path: $name.multi, Password: test}" >"$name.multi.unlock"
    neo-go wallet import-multisig --wallet-config "$name.multi.unlock" --name genesis --min 3 "${keys[@]}"
done
genesis=$(neo-go wallet dump-keys --wallet n2.multi | awk '/multisig/ { print $1 }')

payments=("NEO:$(address new):50000000")
for name in n2 n3 n4 new; do payments+=("GAS:$(address "$name"):2000"); done
neo-go wallet nep17 multitransfer --wallet-config n2.multi.unlock "${rpc[@]}" --from "$genesis" \
    --out payment.json --force "${payments[@]}"
neo-go wallet sign --wallet-config n3.multi.unlock --address "$genesis" --in payment.json --out payment.json
neo-go wallet sign --wallet-config n4.multi.unlock --address "$genesis" --in payment.json "${rpc[@]}" --await

for name in n2 n3 n4 new; do
    neo-go wallet candidate register --wallet-config "$name.unlock" "${rpc[@]}" \
        --address "$(address "$name")" --force --await
done
neo-go wallet candidate vote --wallet-config new.unlock "${rpc[@]}" --address "$(address new)" \
    --candidate "$QUORATE_PARAM_NEW_KEY" --force --await
