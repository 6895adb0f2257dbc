#!/usr/bin/env bash
# Writes fresh wallets and the configuration files n1.yml to n4.yml of a private neo-go chain with
# one-second blocks. For trying Quorate only: the wallets are barely encrypted.
# Usage: neo-chain.sh DIR HOST:PORT HOST:PORT HOST:PORT HOST:PORT
# Each address is a validator's RPC listener; its P2P port is the next one.
# MinPeers leaves room for one ban or one lost validator.
set -euo pipefail
if [ $# -ne 5 ]; then
    echo "usage: $0 DIR HOST:PORT HOST:PORT HOST:PORT HOST:PORT" >&2
    exit 2
fi
mkdir "$1"
cd "$1"

rpc=("$@") keys=() p2p=()
for n in 1 2 3 4; do
    echo '{"version": "1.0", "accounts": [], "scrypt": {"n": 2, "r": 1, "p": 1}}' > "n$n.wallet"
    echo "{Path: n$n.wallet, Password: test}" > unlock.yml
    neo-go wallet create --wallet-config unlock.yml < /dev/null
    keys[n]=$(neo-go wallet dump-keys --wallet "n$n.wallet" | tail -n 1)
    p2p[n]=${rpc[n]%:*}:$((${rpc[n]##*:} + 1))
done
rm unlock.yml

for n in 1 2 3 4; do
    cat > "n$n.yml" << END
ProtocolConfiguration:
  Magic: 770001
  TimePerBlock: 1s
  ValidatorsCount: 4
  StandbyCommittee: [$(printf '"%s", ' "${keys[@]}")]
  SeedList: [$(printf '"%s", ' "${p2p[@]}")]
ApplicationConfiguration:
  DBConfiguration: {Type: leveldb, LevelDBOptions: {DataDirectoryPath: n$n.db}}
  P2P: {Addresses: ["${p2p[n]}"], MinPeers: 2, DialTimeout: 1s, ProtoTickInterval: 1s}
  Relay: true
  RPC: {Enabled: true, Addresses: ["${rpc[n]}"], MaxGasInvoke: 2000}
  Consensus: {Enabled: true, UnlockWallet: {Path: n$n.wallet, Password: test}}
END
done
