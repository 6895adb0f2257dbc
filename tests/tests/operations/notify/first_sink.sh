# shellcheck shell=bash
# Adds a sink that appends each event to a file, tests it, and follows the request for a vote.

quorate init ./prod --network example.org/prod --cluster kv --members n1,n2,n3
export QUORATE_CONFIG=./prod/config.toml
for n in 1 2 3; do
    printf '%s\n' '[notify.sinks.script]' 'type = "exec"' 'command = ["/bin/sh", "-c", "cat >> ../events.jsonl"]' \
      >> prod/coordinator-$n/coordinator.toml
    quorate coordinator run --check --config prod/coordinator-$n/coordinator.toml
    quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2>> coordinator-$n.log &
  done
until quorate status && quorate notify test; do sleep 1; done
cat prod/events.jsonl
quorate proposal create restart member:n2 --reason 'a test' --confirm
until quorate notify list | grep 'script: delivered'; do sleep 1; done
quorate notify list
quorate key show --webhook
