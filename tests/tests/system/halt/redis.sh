# shellcheck shell=bash
# A primary and two replicas that save nothing. No copy survives when all of them stop.

replicas_follow() { [ "$(redis_at 1 wait 2 1000)" = 2 ]; }

init --members "$(members redis://)" --command "redis-server $PWD/{member}.conf"
configure_redis 1 2 3
for n in 1 2 3; do
    echo 'repl-diskless-sync-delay 0' >> "n$n.conf"
    [ "$n" = 1 ] || echo "replicaof 127.0.0.1 $(port 1)" >> "n$n.conf"
done
sed -i '/^append/d' n?.conf
start_all 1 2 3
eventually replicas_follow
says OK redis_at 1 set key value
eventually replicas_follow

refused 'data loss.*a stop would not save|a stop would not save.*data loss' \
    quorate proposal create halt cluster:kv --reason test --confirm --approve
has --accept-loss
says value redis_at 1 get key

# Once the primary saves as it stops, nothing is lost: its replicas copy it again.
says OK redis_at 1 config set save '3600 1'
propose halt cluster:kv
decide
for n in 1 2 3; do refused . redis_at "$n" ping; done
propose resume cluster:kv
decide
for n in 1 2 3; do eventually says value redis_at "$n" get key; done

# The primary has its file's settings again, so it would lose this write.
eventually replicas_follow
says OK redis_at 1 set later value
quorate decision ack 1 --comment test
propose halt cluster:kv --accept-loss any
decide
holds '.losses[] | select(.agent | endswith("n1")) | .loss | tonumber > 0' decision show "$DECISION"
propose resume cluster:kv
decide
eventually says value redis_at 2 get key
[ "$(redis_at 1 exists later)" = 0 ]
echo passed
