# shellcheck shell=bash
# n4 is one validator of four, but has 40 % of the power. Its ban would stop the chain, so it waits.
# The test application of 0.38 takes 1 from it for each duplicate vote.
make_chain '[2000, 2000, 2000, 4000]'
guard
more_blocks 1 5
double_sign
eventually has_evidence
eventually says 'member:n4 has double-signed' quorate status
eventually holds 'any(.proposals[]?; .target == "member:n4" and any(.waitingFor[]?; .rule == "quorum-floor"))' proposal list
says 'power_after.{1,30}6000' quorate proposal list -o json

# An operator's submission of the whole block fares no better, even if that is too large to store.
rpc 1 "block?height=$BLOCK" | jq '.result.block.data.txs = [range(20000) | "YT1i"]' > block.json
says proposal quorate ban n4 --evidence block.json --again --no-wait
last_id
eventually says 'quorum-floor|for the same offence' quorate proposal show "$ID"

more_blocks 1 5
decisions 0
for n in 1 2 3 5; do exits 1 blocks_n4 "$n"; done
