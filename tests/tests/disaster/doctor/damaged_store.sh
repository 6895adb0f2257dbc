# shellcheck shell=bash
# etcd serves on a store with a damaged page that it does not read. A declaration would read it.

init_etcd
start_etcd
finds() {
    holds "any(.findings[]; .check == \"declare-dead\" and .subject == \"agent/$1\" and .result == \"$2\" and (.message | test(\"$3\")))" doctor
}
for batch in 1 2 3; do
    { echo; for n in {100..199}; do echo "put key-$batch-$n $(printf '%0500d' "$n")"; done; printf '\n\n'; } | etcd_at 1 txn > /dev/null
done
{ set +x; while :; do etcd_at 1 put busy "$SECONDS" || true; done; } > /dev/null 2>&1 &
# shellcheck disable=SC2034 # stop_all reads it.
PIDS['client']=$!
eventually finds n2 passed 'preflight passes'

store=$(find prod/agent-n2 -path '*/snap/db')
page=$(getconf PAGESIZE)
grep -abo key-1-150 "$store" | while IFS=: read -r offset _; do
    printf '\377' | dd of="$store" bs=1 seek=$((offset / page * page + 8)) conv=notrunc
done
eventually finds n2 failed 'keys: .* is damaged'
finds n1 passed 'preflight passes'
echo passed
