# shellcheck shell=bash
# A generated etcd admits only clients of its own authority, and a new host gets its certificate with its grant.

# secure_at OFFSET FOLDER ARGUMENT…: calls a member with the certificate in FOLDER.
secure_at() {
    etcdctl --endpoints "https://$(at "$1")" --cacert prod/members-kv/ca.pem \
        --cert "$2/tls.pem" --key "$2/tls.key" "${@:3}"
}
CLIENT=prod/members-kv/client

deploy --adapter etcd --make-certificates
quorate charter set grace=5s "${KEYS[@]}"
quorate automation pause --reason 'the test replaces n3 itself' --for 1h
start_agents 1 2 3
start_members 1 2 3
eventually secure_at 20 "$CLIENT" put before 'the loss'
eventually healthy 3
refused . etcdctl --endpoints "$(at 20)" get before
refused . etcdctl --endpoints "https://$(at 20)" --cacert prod/members-kv/ca.pem get before
refused . secure_at 20 prod/reader get before
quorate tls renew prod/agent-n?/member-tls "$CLIENT" --authority prod/members-kv
says 'the loss' secure_at 22 "$CLIENT" get before

move_n3
mkdir grants
mv prod/members-kv elsewhere
says 'no certificate for the member n3' apply_file --own-ca --out grants/next.charter
mv elsewhere prod/members-kv
is_public "$TOML" grants/n3.grant
propose_rejoin
for operator in ben chen; do
    quorate vote approve "$ID" --context "$operator" --confirm=kv --expect-answering 2 || true
done
eventually says 'the loss' secure_at 26 "$CLIENT" get before
echo passed
