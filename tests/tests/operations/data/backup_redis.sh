# shellcheck shell=bash
# A busy Redis is backed up. Its deployment is then lost, and the same `init` writes a new one.

deploy_redis() {
    init_redis << END
every_ms = $1
keep = 1
snapshot = ["$ROOT/deploy/data/redis", "snapshot", "-p", "$(port 1)"]
END
    start_coordinators
    start_agents 1
    start_members 1
    eventually redis_at 1 -e incr height
}
lists() { holds "$1" data list --config "$(config 1)"; }

deploy_redis 0
redis-cli -p "$(port 1)" -r -1 -i 0.005 incr height > /dev/null &
# shellcheck disable=SC2034 # stop_all reads it.
PIDS['client']=$!
redis_at 1 -e set acknowledged yes
for _ in 1 2; do says 'verified by a test restore' quorate data backup --config "$(config 1)"; done
BACKUP=$(awk '$1 == "backup" { print $2 }' said)
HEIGHT=$(awk '$1 == "position" { print $2 }' said)
lists '.problems == []'

kill_daemon client
stop prod/coordinator-{1,2,3} prod/agent-n1
rm -r prod redis?
deploy_redis 1000
eventually grep 'backup expired' prod/agent-n1.log
lists "(.otherDeployments | length == 2) and .suggested != \"$BACKUP\" and .problems == []"

start_agents 2 3
start_members 2 3
restore=(restore-backup member:n1 --param "backup=$BACKUP" --accept-loss any)
eventually refused 'another deployment.* --param other-deployment=yes' quorate proposal create "${restore[@]}" \
    --reason test --dry-run
propose "${restore[@]}" --param other-deployment=yes
says effective decide
[ "$(redis_at 1 get acknowledged)" = yes ]
[ "$(redis_at 1 get height)" -ge "$HEIGHT" ]
echo passed
