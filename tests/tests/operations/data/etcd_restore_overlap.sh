# shellcheck shell=bash
# A restore is decided and carried out while another run waits at its prompt. That run then ends, and proposes nothing.

init_etcd
start_etcd
etcd_at 1 snapshot save snapshot.db

mkfifo keyboard
exec 9<> keyboard
NO_COLOR=1 script -qefc 'quorate data restore snapshot.db --again --context ben' ben.log <&9 > /dev/null &
PIDS+=(['ben']=$!)
eventually grep -q "Type the cluster's name" ben.log
eventually says 'is restored' quorate data restore snapshot.db --key=prod/operators/{ana,ben,chen}/key.pem --confirm=kv
write 1 after
echo kv >&9
eventually grep -q 'decision 1 has chosen a survivor meanwhile' ben.log
eventually grep -q 'only if it is still needed' ben.log
exits 2 wait "${PIDS['ben']}"
unset "PIDS[ben]"
holds '[.proposals[] | select(.kind == "declare-dead") | .state] == ["PROPOSAL_STATE_DECIDED"]' proposal list
holds_all 1
echo passed
