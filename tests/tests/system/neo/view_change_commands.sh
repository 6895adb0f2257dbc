# shellcheck shell=bash
# shellcheck disable=SC2046 # Lists of process ids are split into words.
# An operator's commands that stall four neo-go validators, whose agents then force a view change.
# The last line ends every process, and also runs after a failure.

# The chain must make blocks first.
bash docs/neo-chain.sh chain 127.0.0.1:7910 127.0.0.1:7920 127.0.0.1:7930 127.0.0.1:7940
quorate init ./prod --network example.org/prod --cluster chain --adapter neo --neo-config 'chain/{member}.yml' \
    --members n1=127.0.0.1:7910,n2=127.0.0.1:7920,n3=127.0.0.1:7930,n4=127.0.0.1:7940
export QUORATE_CONFIG=./prod/config.toml
for n in 1 2 3; do
    quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2> coordinator$n.log &
  done
for n in 1 2 3 4; do quorate agent run --config prod/agent-n$n/agent.toml 2> agent$n.log & done
for n in 1 2 3 4; do quorate agent start-member --config prod/agent-n$n/agent.toml; done
blocks() {
    curl -s -d '{"jsonrpc": "2.0", "id": 1, "method": "getblockcount", "params": []}' 127.0.0.1:7910 |
      grep -o '"result":[0-9]*' | cut -d : -f 2
  }
until [[ $(blocks) -gt 3 ]]; do sleep 1; done

# Four validators tolerate one fault, so consensus stops on two. SIGUSR2 makes neo-go read that setting.
sed -i 's/Consensus: {Enabled: true/Consensus: {Enabled: false/' chain/n[34].yml
kill -USR2 $(cut -d ' ' -f 1 prod/agent-n[34]/data/member.pid)
sleep 3
sed -i 's/Consensus: {Enabled: false/Consensus: {Enabled: true/' chain/n[34].yml
STALLED=$(blocks)
until [[ $(blocks) -gt $STALLED ]]; do sleep 1; done; echo "blocks: $STALLED, then $(blocks)"
until quorate decision list | grep force-view-change | grep -w effective; do sleep 1; done
quorate incident list
kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-n?/data/member.pid)
