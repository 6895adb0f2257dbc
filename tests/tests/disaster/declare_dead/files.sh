# shellcheck shell=bash
# Goes on from refusals.sh, with coordinator 1 suspended: its files come and go while a run waits.

SIGN=(quorate declare-dead kv --powered-off 'coordinator/2,coordinator/3' --confirm=kv)

mv coordinator-1.collection whole
head -c "$(($(wc -c < whole) / 2))" whole > coordinator-1.collection
refused 'copy the file' "${SIGN[@]}" --no-wait
"${SIGN[@]}" > ana.log 2>&1 &
PIDS["ana"]=$!
eventually grep -q 'waiting for a complete copy' ana.log
cp whole coordinator-1.collection
eventually grep -q 'more signature' ana.log

# Without its plan, the run would have to sign another.
mv recovery.plan first.plan
exits 6 wait "${PIDS[ana]}"
unset 'PIDS[ana]'
says 'came up after this run began' cat ana.log
test ! -e recovery.plan

mv first.plan recovery.plan
says 'recovery.plan is signed' "${SIGN[@]}" --no-wait --context ben
says 'Coordinator 1 is recovered' "${HOST[@]}"
eventually says 'An earlier run has applied' "${HOST[@]}"

# Once the plan is in force, no file is left that a later recovery could take for its own.
is_used_up() {
    quorate declare-dead kv --no-wait || true
    test ! -e recovery.plan && test ! -e coordinator-1.collection
}
eventually is_used_up
echo passed
