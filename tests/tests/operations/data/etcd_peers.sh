# shellcheck shell=bash
# n3 rejoins with a peer certificate for another address, and later takes part behind a closed peer port.

KEY=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
export ETCDCTL_CACERT=$PWD/ca.pem

# Gives the member $1 a certificate for the address $2.
issue() {
    openssl req -x509 "${KEY[@]}" -CA ca.pem -CAkey ca.key -keyout "$1.key" -out "$1.pem" -subj "/CN=$1" \
        -addext "subjectAltName=IP:$2" -addext basicConstraints=CA:FALSE
}

# Succeeds if exactly the agents in $1 warn of n3's peer port.
warned_by() {
    holds "[.findings[] | select(.check == \"limit\" and .result == \"warning\"
        and (.message | test(\"lists n3 .*accepts no connection\"))).subject] == [$1]" doctor
}

openssl req -x509 "${KEY[@]}" -keyout ca.key -out ca.pem -subj /CN=ca
for n in 1 2 3; do issue "n$n" 127.0.0.1; done
init_etcd --member-ca "$PWD/ca.pem" --server-cert "$PWD/{member}.pem" --server-key "$PWD/{member}.key"
no_automation
start_etcd
write 1 before

kill_member 3
rm -r prod/agent-n3/member
# A member that is down has its own finding.
warned_by ''
issue n3 127.0.0.9
eventually propose rejoin member:n3
for who in ben chen; do confirmed quorate vote approve "$ID" --context "$who"; done
eventually says 'peer-certificate: [^ ]*n3.pem is not valid for 127.0.0.1; give etcd' quorate proposal show "$ID"
decisions 0
issue n3 127.0.0.1
says ' effective' outcome

# A recorded URL at which nothing listens stands in for a firewall.
IFS=', ' read -r id _ _ peer _ < <(etcd_at 1 member list | grep ', n3,')
etcd_at 1 member update "$id" --peer-urls "https://$(at 39)"
write 3 behind
eventually warned_by '"agent/n1", "agent/n2"'
etcd_at 1 member update "$id" --peer-urls "$peer"
eventually warned_by ''
holds_all 3
echo passed
