# shellcheck shell=bash
# The members are OpenSSL's test server, which demands a client certificate. That of n3 has a wrong name.

certify() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj "/CN=$1" \
        -keyout "$1.key" -out "$1.pem" "${@:2}"
}
certify ca
for holder in n1:kv n2:kv n3:other agent:agent; do
    certify "${holder%:*}" -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE \
        -addext "subjectAltName=DNS:${holder#*:}.example.org"
done
cat > store.toml << END
data = "$PWD/{member}"
command = '''openssl s_server -www -accept {address} -cert $PWD/{member}.pem -key $PWD/{member}.key \
    -CAfile $PWD/ca.pem -Verify 1 -verify_return_error'''
probe = "https://{address}/health"
read.running = "false"
alone.arguments = ["-quiet"]

[probe_tls]
ca = "$PWD/ca.pem"
certificate = "$PWD/agent.pem"
key = "$PWD/agent.key"
server_name = "{cluster}.example.org"
END
init --system store.toml --members "$(members)"
no_automation
start_daemons
eventually voters 1 2 3
start_members 3 2 1
until_seen_up 1
until_seen_up 2
# A refused handshake also shows life, so only the warning tells the members apart.
eventually grep '"member":"n3".*certificate not valid for name' prod/agent-n1.log
eventually grep -m 1 'CN *= *agent' prod/agent-n2/data/member.log
if grep 'cannot be checked","member":"n[12]"' prod/agent-n?.log; then exit 1; fi
echo passed
