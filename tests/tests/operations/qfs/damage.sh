# shellcheck shell=bash
# S5: a move destroys content while the engine's own digests stay as they were.

S5=(--playbook "$PLAYBOOKS/s5-moved-data-fails-its-proof.toml")
deploy_qfs damages
HELD=$(app shards n5)
app down n5
isolate
advance
fails 'harmful.*1 objects lost their content.*data loss unknown' redistribute member:n5 "${S1[@]}"
# The first bad copy has stopped the moves.
says "^$((OBJECTS - 1)) \$" app intact "$OBJECTS"
says "^$HELD \$" app shards n5

propose halt cluster:kv "${S5[@]}"
confirmed quorate decision ack kv/3 --comment test
says effective decide
propose redistribute member:n5
shown 'not-halted'
propose resume cluster:kv "${S5[@]}"
says effective decide
says '"halted": \[\]' bridge status
echo passed
