# shellcheck shell=bash
# Runs a FAKE system for a test in Rust, and loses two hosts. Files in the folder $SIGNALS mark the turns.

describe <<< 'arguments = ["--single-member"]'
found
put 1 one
eventually reported 2 3
ln -s "$PWD/prod" "$SIGNALS/prod"
eventually test -e "$SIGNALS/lose"
stop prod/agent-n2 prod/agent-n3
eventually test -e "$SIGNALS/end"
echo passed
