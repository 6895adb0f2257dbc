# shellcheck shell=bash
# shellcheck disable=SC2046 # Lists of process ids are split into words.
# An operator's commands for the failover of a neo-go validator and the revocation of its key.
# The last line ends every process, and also runs after a failure.

# The standbys s1 and s2 are full nodes with the wallet of n1, and with consensus off.
bash docs/neo-chain.sh chain 127.0.0.1:7910 127.0.0.1:7920 127.0.0.1:7930 127.0.0.1:7940
echo '  LogPath: n1.log' >> chain/n1.yml
standby() {
    sed -e "s/n1\.\(db\|log\)/$1.\1/; s/Consensus: {Enabled: true/Consensus: {Enabled: false/" \
      -e "/RPC:/s/127[^\"]*/$2/; /P2P:/s/127[^\"]*/${2%:*}:$((${2##*:} + 1))/" chain/n1.yml > "chain/$1.yml"
  }
standby s1 127.0.0.1:7950; standby s2 127.0.0.1:7960
for n in 2 3 4; do neo-go node --config-file chain/n$n.yml --relative-path chain > n$n.log 2>&1 & done
quorate init ./prod --network example.org/prod --cluster signer --no-shared-hosts \
    --members n1=127.0.0.1:7910,s1=127.0.0.1:7950,s2=127.0.0.1:7960 --probe 'jsonrpc://{address}/#getblockcount' \
    --command "quorate gate --config prod/agent-{member}/agent.toml -- neo-go node --config-file chain/{member}.yml --relative-path chain" \
    --playbook deploy/playbooks/s43-unattended-failover.toml --playbook deploy/playbooks/s40-revoke-member-key.toml
export QUORATE_CONFIG=./prod/config.toml

# The last height of a lost signer is unknown, so the charter must allow that loss.
for m in n1 s1 s2; do
    printf on > $m.power
    cat >> prod/agent-$m/agent.toml << END

[adapter.fence.devices]
n1 = { agent = "/usr/sbin/fence_dummy", options = { status_file = "$PWD/n1.power" } }
s1 = { agent = "/usr/sbin/fence_dummy", options = { status_file = "$PWD/s1.power" } }
s2 = { agent = "/usr/sbin/fence_dummy", options = { status_file = "$PWD/s2.power" } }

[adapter.failover]
members = ["n1", "s1", "s2"]
status = ["$PWD/deploy/failover/neo-go-standby", "status", "$PWD/chain"]
promote = ["$PWD/deploy/failover/neo-go-standby", "promote", "$PWD/chain"]
demote = ["$PWD/deploy/failover/neo-go-standby", "demote", "$PWD/chain"]
demote_keeps_data = true
local = true
max_lag = 5

[adapter.revoke-key]
list = ["neo-go", "query", "committee", "-r", "http://127.0.0.1:7920"]
revoke = ["bash", "$PWD/docs/neo-replace-key.sh", "$PWD/chain", "http://127.0.0.1:7920"]
END
  done
for n in 1 2 3; do
    quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2> coordinator$n.log &
  done
until quorate charter set signer/failover-loss=unknown --confirm=example.org/prod \
    --key prod/operators/ana/key.pem --key prod/operators/ben/key.pem; do sleep 1; done
quorate agent run --config prod/agent-n1/agent.toml 2> agent-n1.log & AGENT=$!
for m in s1 s2; do quorate agent run --config prod/agent-$m/agent.toml 2> agent-$m.log & done
for m in n1 s1 s2; do quorate agent start-member --config prod/agent-$m/agent.toml; done
until grep -q 'sending Commit' chain/n1.log; do sleep 1; done

# `promote` waits for two more blocks, because n1 may have signed the next one.
for m in s1 s2; do until grep -q '^device n1 .* confirmed' prod/agent-$m/data/checks.state; do sleep 1; done; done
kill -KILL $AGENT $(cut -d ' ' -f 1 prod/agent-n1/data/member.pid)
until quorate decision list | grep -w failover | grep -w effective; do sleep 1; done
until LOG=$(grep -l 'sending Commit' chain/s[12].log); do sleep 1; done
SIGNER=$(basename "$LOG" .log)
printf on > n1.power
quorate agent run --config prod/agent-n1/agent.toml 2>> agent-n1.log &
quorate agent start-member --config prod/agent-n1/agent.toml || true
quorate proposal create unisolate-member member:n1 --reason 'host repaired' --approve --confirm --wait
quorate decision ack "$(quorate decision list | awk '/unisolate-member/ { print $1; exit }')" --comment 'n1 follows the chain'

# A revocation is irreversible, so it needs two operators. The third one's vote ends the veto window.
STEP=("member:$SIGNER" --playbook deploy/playbooks/s40-revoke-member-key.toml --reason 'key stolen' --approve --confirm=signer)
quorate proposal create isolate-member "${STEP[@]}" --wait
echo '{"version": "1.0", "accounts": [], "scrypt": {"n": 2, "r": 1, "p": 1}}' > chain/new.wallet
echo '{Path: chain/new.wallet, Password: test}' > new.yml; neo-go wallet create --wallet-config new.yml < /dev/null
key() { neo-go wallet dump-keys --wallet "chain/$1.wallet" | tail -n 1; }
quorate proposal create revoke-key "${STEP[@]}" --expect-answering 2 --param old-key=$(key n1) --param new-key=$(key new)
ID=$(quorate proposal list | awk '/revoke-key/ { print $1; exit }')
quorate vote approve "$ID" --context ben --confirm=signer
quorate vote approve "$ID" --context chen --confirm=signer --wait
neo-go query committee -r http://127.0.0.1:7920 > elected
grep $(key new) elected && ! grep $(key n1) elected && echo 'the key is replaced'
blocks() { grep -c 'approving block' n2.log; }
BEFORE=$(blocks); until [ $(blocks) -gt "$BEFORE" ]; do sleep 1; done
kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-*/data/member.pid)
