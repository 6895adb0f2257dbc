# shellcheck shell=bash
# n2 and n3 are lost, and n1 does not start again: its write-ahead log is damaged. Then n2 returns.

# Prints the arguments of the declaration that `status` advises, without its reason.
advised() { quorate status | sed -nE 's/^ *quorate proposal create (declare-dead .*) --reason.*/\1/p'; }

found "$SHORT"
wal=$(echo host1/agent/member/member/wal/*.wal)
# etcd would overwrite damage beyond its last record.
printf damaged | dd of="$wal" bs=1 seek="$(grep -abom 1 'value of first' "$wal" | cut -d : -f 1)" conv=notrunc
# A start alone keeps only what etcd has flushed.
sleep 1
stop host2/agent host3/agent
eventually says 'declare-dead --survivor n1' quorate status
approve declare-dead --survivor n1 --dead n2=attest:powered-off --dead n3=attest:powered-off
eventually says INEFFECTIVE quorate decision list -o json
quorate decision show 1 > first.out || true
says 'the process ended during its start' cat first.out

start host2/agent/agent.toml
eventually refused 'DECLARED_DEAD.*keep its data' start_member_of host2
eventually says 'n2 can be the survivor instead of n1.*agent hold' quorate status
quorate status > status.out
[ "$(grep recommended status.out | awk '{ print $1 }')" = n2 ]
says 'Keep every data directory as it is' cat status.out
# Only the cure of n1's damage may name a rejoin, and only for later.
[ "$(sed 's/keep its data, and rejoin it while the others serve//' status.out | grep -Eic 'rejoin|empty')" = 0 ]

quorate agent hold --config host1/agent/agent.toml --reason 'it does not start' --wait
eventually says '--survivor n2 --dead n1=stop' advised
read -ra declaration < <(advised)
id=$(approve "${declaration[@]}")
says 'accept-loss [0-9+]*unknown' quorate proposal show "$id"
write 2 after
holds_all 2
eventually says 'rejoin member:n1' quorate status
refused DECLARED_DEAD start_member_of host1

mv host1/agent/member host1/damaged
rejoin 1
audit
echo passed
