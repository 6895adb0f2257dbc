# shellcheck shell=bash
# n1 keeps its write-ahead log in a folder of its own. So does n2, but a wrapper hides that from its agent.

# Succeeds if doctor gives the member $1 a limit with the result $2, whose message matches $3.
finds() {
    holds "any(.findings[]; [.check, .subject, .result] == [\"limit\", \"agent/$1\", \"$2\"]
        and (.message | test(\"$3\")))" doctor
}

init_etcd
no_automation
sed -i "0,/\"--name/ s||\"--wal-dir=$PWD/wal1\", \"--name|" prod/agent-n1/etcd.toml
printf '#!/bin/sh\nexec etcd --wal-dir=%q "$@"\n' "$PWD/wal2" > wrapper
chmod +x wrapper
sed -i "0,/\"etcd\",/ s||\"$PWD/wrapper\",|" prod/agent-n2/etcd.toml
start_etcd
write 1 before
eventually finds n2 warning wrapper
eventually finds n2 failed 'writes its log in .*wal2'

# Requests whose condition fails fill the log's first file, but not the store.
LOG=prod/agent-n3/member/member/wal
printf 'version("none") = "1"\n\nput large %s\n\n\n' "$(head -c 1000000 /dev/zero | tr '\0' x)" > request
for _ in $(seq 70); do etcd_at 3 txn < request; done
eventually ls "$LOG"/0000000000000001-*.wal
eventually holds '[.findings[] | select(.subject == "agent/n3") | .check]
    | any(. == "reading") and all(. != "limit")' doctor
printf damage | dd of="$LOG/0000000000000000-0000000000000000.wal" bs=1 seek=3000000 conv=notrunc
touch prod/agent-n3/member/member/snap/db.tmp.1
eventually finds n3 failed 'may not start again'
eventually finds n3 warning db.tmp.1

stop prod/agent-n2 prod/agent-n3
eventually exits 6 quorate declare-dead kv --no-wait
says 'Cluster kv serves' quorate declare-dead kv --confirm=kv --stays-off n2,n3 --accept-loss any \
    --key prod/operators/ana/key.pem --key prod/operators/ben/key.pem --key prod/operators/chen/key.pem
holds_all 1
# The forensic copy has the log.
find prod/agent-n1 -name '*.wal' | grep .
echo passed
