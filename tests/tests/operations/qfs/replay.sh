# shellcheck shell=bash
# S7 to S9: the application crashes, and its state is rebuilt from an archive.

S7=(--playbook "$PLAYBOOKS/s7-replay-from-logs.toml")
S9=(--playbook "$PLAYBOOKS/s9-replayed-state-differs.toml")
deploy_qfs copies
app prove
read -ra PARAMS < <(bridge archive good)
HASH=${PARAMS[5]#expected=}
TOTAL=$((OBJECTS + 6))
stop application
start_application 0 copies
says '^0 $' app intact "$OBJECTS"
eventually says 'n1 does not participate: n1 is not registered' quorate status

# Replays the archive $1, which should reach HASH.
replay() {
    propose replay archive:main "${S7[@]}" --param "archive=$1" --param "expected=$HASH" \
        --param "archive-digest=sha256:$(sha256sum "engine/archives/$1" | cut -c 1-64)"
}
not_promoted() {
    [ ! -e engine/replay.jsonl ]
    refused 'no finished replay' quorate proposal create promote-replay archive:main \
        --param "state-hash=$HASH" --reason test --dry-run
}

sed '20s/.\{40\}$//' engine/archives/good > engine/archives/torn
replay torn
refused "ineffective.*replayed 19 of $TOTAL entries.*first difference at entry 20" outcome
not_promoted

# One object has other content.
sed '30s/"base64": "..../"base64": "AAAA/' engine/archives/good > engine/archives/altered
replay altered
refused "ineffective.*replayed $TOTAL of $TOTAL entries.*first difference at entry 30" outcome
not_promoted
propose halt cluster:kv "${S9[@]}"
says effective decide
says 'writes are halted' app write refused

replay good
says 'state effective' outcome
says '^0 $' app intact "$OBJECTS"
propose promote-replay archive:main "${S7[@]}" --param "state-hash=$HASH"
says effective decide
says "^$OBJECTS \$" app intact "$OBJECTS"
eventually reported "$OBJECTS" 5
says "expected=$HASH" bridge archive promoted
says 'writes are halted' app write refused
propose resume cluster:kv "${S9[@]}"
says effective decide
says ok app write accepted
echo passed
