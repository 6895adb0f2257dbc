# shellcheck shell=bash
# n1 founds the cluster, and `etcdctl member add` grows it. The others' peer URLs are on another address
# than their clients', so that nothing in n1's settings identifies them.

peer() { echo "http://127.0.0.$1:$((PORT + 19 + 2 * $1))"; }
set_cluster() { sed -Ei "s|--initial-cluster=[^\"]*|--initial-cluster=$2|" "host$1/agent/etcd.toml"; }
doctor() { quorate doctor || true; }

install_hosts "$SHORT"
cluster=n1=$(peer 1)
set_cluster 1 "$cluster"
for n in 2 3; do
    cluster+=,n$n=$(peer $n)
    set_cluster $n "$cluster"
    sed -i "s|state=new|state=existing|; s|http://$(at $((19 + 2 * n)))|$(peer $n)|g" "host$n/agent/etcd.toml"
done
boot host1 host2 host3
for n in 1 2 3; do
    [ $n = 1 ] || eventually etcd_at 1 member add "n$n" --peer-urls "$(peer $n)"
    eventually start_member_of "host$n"
    write $n "key$n"
done

# These versions store no names for added members. `doctor` foresees what the preflight would say.
if grep -Eq '^etcd Version: 3\.5\.([1-9]|1[0-9])$' <<< "$(etcd --version)"; then
    eventually says "leaves out 2 of etcd's 3 voters.*$(peer 2).*add NAME=URL to initial-cluster" doctor
    set_cluster 1 "$cluster"
fi
# The last entry is a lease, which etcd 3.4 stores without advancing the store's index.
lease=$(etcd_at 1 lease grant 3600 | cut -d ' ' -f 2)
sleep 1
stop host1/agent
start host1/agent/agent.toml
for n in 2 3; do quorate agent hold --config "host$n/agent/agent.toml" --reason 'quorum lost' --wait; done
eventually approve declare-dead --survivor n1 --dead n2=stop --dead n3=stop
eventually says 'effective' quorate decision show 1 --wait
write 1 after
etcd_at 1 put leased 'value of leased' --lease "$lease"
echo leased >> acknowledged
holds_all 1

# A member that was a learner is a voter, whatever its entry says.
rm -r host2/agent/member
rejoin 2
doctor > doctor.out
if grep -Eq 'is a learner|roster:' doctor.out; then false; fi
audit
echo passed
