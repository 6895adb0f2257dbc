# shellcheck shell=bash
# ana proposes a declaration while ben's run waits at its prompt. His run then votes on hers.

init_etcd
start_etcd
for n in 2 3; do quorate agent hold --config "$(config "$n")" --reason test --wait; done
eventually says 'agent release.*proposal create declare-dead' quorate status
eventually exits 6 quorate declare-dead kv --no-wait

mkfifo keyboard
exec 9<> keyboard
NO_COLOR=1 script -qefc 'quorate declare-dead kv --accept-loss any --context ben' ben.log <&9 > /dev/null &
PIDS+=(['ben']=$!)
eventually grep -q "Type the cluster's name" ben.log
quorate declare-dead kv --confirm=kv --accept-loss any --no-wait
printf '%s\n' kv kv >&9
eventually grep -q 'ana has proposed declare-dead cluster:kv meanwhile' ben.log
eventually holds '[.proposals[] | select(.kind == "declare-dead") | .state] == ["PROPOSAL_STATE_DECIDED"]' proposal list
write 1 after
echo passed
