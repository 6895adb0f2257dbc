# shellcheck shell=bash
# An idle chain raises no alarm, even without a quorum. A transaction makes that a stall, and a restart ends it.
make_chain '[10, 10, 10, 10]'
for n in 1 2 3 4 5; do set_key "n$n" create_empty_blocks false; done
guard
quorate automation pause --for 1h --reason 'the stall must last'
kill_member 3
kill_member 4
# This is longer than a due block may take.
sleep 25
alarms '[]'
participating 3

before=$(height 1)
rpc 1 'broadcast_tx_async?tx="a=b"'
eventually says "stalled: no block since height $before; the votes of n3 \(power 10, does not answer\), n4 " quorate status
has 'with 20 of 40 voting power.*Quorate forces no view change'

quorate automation resume --reason 'restart them'
for n in 1 2; do
    ends "$n" EFFECTIVE
    says 'restart member:n[34]' quorate decision show "$n"
done
# The first start makes way for the second, so only the second waits for the chain's verdict.
says 'has joined consensus|it votes again' cat prod/agent-n?/data/evidence/kv/2-restart.json
is_above 1 "$before"
eventually alarms '[]'
