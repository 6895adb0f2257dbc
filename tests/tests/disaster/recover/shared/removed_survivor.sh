# shellcheck shell=bash
# n3 is removed from etcd by hand, and the others are lost later. etcd cannot start n3 alone.

found "$SHORT"
id=$(etcd_at 1 member list | awk -F ', ' '$3 == "n3" { print $1 }')
# A follower may be shut out before it has applied its removal, and could then start alone.
eventually etcdctl --endpoints "$(address 1),$(address 2),$(address 3)" move-leader "$id"
eventually etcd_at 1 member remove "$id"
write 1 later
stop host1/agent host2/agent
eventually says 'store: n3 was removed from its cluster' eval 'quorate proposal create declare-dead \
    --survivor n3 --dead n1=attest:powered-off --dead n2=attest:powered-off --reason test --dry-run || true'
echo passed
