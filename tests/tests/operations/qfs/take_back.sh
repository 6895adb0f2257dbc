# shellcheck shell=bash
# S4: the engine alone moves no shard, so the node is taken back.

deploy_qfs none
eventually reported "$OBJECTS" 5
HELD=$(app shards n5)
app down n5
eventually says 'n5 does not participate: the node fails its probe' quorate status
isolate
advance
fails "ineffective.*$HELD shards are on nodes that are not active" redistribute member:n5 "${S1[@]}"
works unisolate-member member:n5 "${S1[@]}"
says '^n1 n2 n3 n4 n5 in epoch 1' app eligible
says "^$HELD \$" app shards n5
echo passed
