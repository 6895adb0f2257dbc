#!/usr/bin/env bash
# Prints a dBFT Commit payload in hex, signed with a test validator's key, for a block that does not
# exist. Two runs with the same arguments are a double signature. For trying Quorate only.
# Usage: neo-commit.sh WALLET MAGIC VALIDATOR_INDEX HEIGHT [VIEW [BLOCK_HASH]]
# The wallet's password is "test". Needs neo-go and OpenSSL 3.0.7 or later.
set -euo pipefail
if [ $# -lt 4 ] || [ $# -gt 6 ]; then
    echo "usage: $0 WALLET MAGIC VALIDATOR_INDEX HEIGHT [VIEW [BLOCK_HASH]]" >&2
    exit 2
fi
wallet=$1 magic=$2 index=$3 height=$4 view=${5:-0} block=${6:-$(openssl rand -hex 32)}
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

mapfile -t listed < <(neo-go wallet dump-keys --wallet "$wallet")
address=${listed[0]%% *} key=${listed[-1]}
echo "{Path: '$wallet', Password: test}" > "$work/unlock.yml"
neo-go wallet export --wallet-config "$work/unlock.yml" --format pem "$address" > "$work/key.pem"

bytes() { printf '%b' "$(fold -w 2 <<< "$1" | sed 's/^/\\x/' | tr -d '\n')"; }
digest() { bytes "$2" | openssl dgst "-$1" -r | cut -d ' ' -f 1; }
u32() { printf '%02x' $(($1 & 255)) $(($1 >> 8 & 255)) $(($1 >> 16 & 255)) $(($1 >> 24 & 255)); }
# Signs a hash for this network, and prints r and s with 32 bytes each.
sign() {
    bytes "$(u32 "$magic")$1" | openssl dgst -sha256 -sign "$work/key.pem" |
        openssl asn1parse -inform DER | sed -n 's/.*INTEGER *://p' |
        xargs printf '%64s' | tr ' A-F' '0a-f'
}

verification=0c21${key}4156e7b327
sender=$(digest ripemd160 "$(digest sha256 "$verification")")
# The type, height, validator and view, then the signature of the block: 0x47 bytes.
message=30$(u32 "$height")$(printf '%02x' "$index" "$view")$(sign "$block")
# The category "dBFT", the first and last valid block, the sender and the message.
unsigned=0464424654$(u32 0)$(u32 "$height")${sender}47$message
echo "${unsigned}01420c40$(sign "$(digest sha256 "$unsigned")")28$verification"
