# shellcheck shell=bash
# Three members with a restart policy. The container `host` stands in for the hosts: it has the members' network, which
# is only loopback, and runs the daemons and the commands. It has no etcdutl.

NAME=quorate-test-$(< /proc/sys/kernel/random/uuid)
IMAGE=$NAME:etcd
PROGRAM=$(realpath "$(type -P quorate)")
SOCKET=${DOCKER_HOST:-unix:///var/run/docker.sock}

stop_all() {
    local status=$? id
    set +x
    [ "$status" = 0 ] || tail -v -n 25 prod/*.log >&2 || true
    for id in $(docker ps --all --quiet --filter "label=$NAME"); do
        [ "$status" = 0 ] || docker logs --tail 15 "$id" >&2 || true
        docker rm --force "$id"
    done
    docker rmi "$IMAGE" "$NAME:host"
}

etcd_image "$IMAGE"
docker load --input image.tar
copy_programs host sh sleep docker etcdctl quorate
mkdir host/bin && mv host/usr/local/bin/sh host/bin && rm host/usr/local/bin/quorate
tar -C host -c . | docker import --change 'ENV PATH=/usr/local/bin' - "$NAME:host"
HOST=$(docker run --detach --init --label "$NAME" --network none --volume "$PWD:$PWD" --workdir "$PWD" \
    --volume "$PROGRAM:/usr/local/bin/quorate:ro" --volume "${SOCKET#unix://}:/var/run/docker.sock" "$NAME:host" sleep 1800)
quorate() { docker exec --env QUORATE_CONFIG "$HOST" quorate "$@"; }
etcdctl() { docker exec "$HOST" etcdctl "$@"; }
start() {
    docker exec "$HOST" /bin/sh -c 'echo $$ > "$1.pid"; exec quorate "$2" run --config "$1"' - "$1" "$(basename "$1" .toml)" >> "${1%/*}.log" 2>&1 &
    PIDS[${1%/*}]=$!
}
peer() { echo "http://127.0.0.1:$(($(port "$1") + 1))"; }
state() { [ "$(docker inspect --format '{{.State.Status}}' "$NAME-n$1")" = "$2" ]; }
logged() { docker logs "$NAME-n$1" > said 2>&1 && grep -E "$2" said; }

# Creates the container of member $1 as the page does. With $2, it has no gate.
create() {
    local command agent=$PWD/prod/agent-n$1
    # shellcheck disable=SC2034 # The page's command uses it.
    ETCD_FLAGS="--name n$1 --listen-client-urls http://$(address "$1") --advertise-client-urls http://$(address "$1")
        --listen-peer-urls $(peer "$1") --initial-advertise-peer-urls $(peer "$1")
        --initial-cluster n1=$(peer 1),n2=$(peer 2),n3=$(peer 3)"
    command=$(typed 'docker create')
    command=${command/--name etcd/--name $NAME-n$1 --label $NAME}
    command=${command/--network host/--network container:$HOST}
    command=${command/--volume \/usr\/bin\/quorate/--volume $PROGRAM}
    command=${command//\/etc\/quorate\/agent/$agent}
    command=${command//\/var\/lib\/quorate-agent/$agent/data}
    command=${command//\/var\/lib\/etcd/$PWD/n$1}
    [ $# = 1 ] || command="${command%%--entrypoint*} $IMAGE ${command##* -- }"
    mkdir -p "n$1"
    eval "$command"
}

deploy_as_written() {
    local command
    command=$(typed 'quorate init')
    command=${command/--hosts q1,q2,q3/--port $PORT}
    command=${command/--container etcd --data-dir \/var\/lib\/etcd/--container $NAME-\{member\} --data-dir $PWD/\{member\}}
    eval "${command%%--members*} --members $(members) --backup-store $PWD/store"
    export QUORATE_CONFIG=prod/config.toml
}

deploy_as_written
many_actions
sed -i 's/^\[adapter.service\]/&\nstable_ms = 3000/' prod/agent-n?/etcd.toml
# While the file `broken` is in an agent's folder, the restore tool passes the preflight and then fails.
sed -i '/^inside = /a case "$*" in *--data-dir*) [ ! -e broken ] || exit 1 ;; esac' prod/agent-n?/etcd.toml
for n in 1 2 3; do create "$n"; done
start_etcd
write 1 before
eventually is_ready
says 'n1 is already running' start_member 1

# A hung member is restarted by its playbook, and a working one on request.
docker pause "$NAME-n3"
says effective outcome
holds_all 3
propose restart member:n2 --param planned=yes
says effective decide
holds_all 2
no_automation
for n in 1 2 3; do
    docker exec "$HOST" /bin/sh -c "kill $(< "$(config "$n").pid")"
    wait "${PIDS[prod/agent-n$n]}"
done
start_agents 1 2 3

# `doctor` notices a container without the gate.
docker rm --force "$NAME-n3"
create 3 ungated
eventually refused 'starts without the gate' quorate doctor
has 'only the gate can start etcd alone'
docker rm --force "$NAME-n3"
create 3
start_member 3
write 3 replaced

# A member without its data founds nothing, however often its restart policy starts it.
docker stop --time 0 "$NAME-n3"
rm -r n3/member
docker start "$NAME-n3"
eventually logged 3 'could found a second cluster'
docker stop --time 0 "$NAME-n3"
[ ! -e n3/member ]
propose rejoin member:n3
says effective decide
holds_all 3
back_up 1

# A hold outlasts `docker start`. A stopped member is read from its disk.
for n in 2 3; do eventually says 'has signed the stop' quorate agent hold --config "$(config "$n")" --reason lost --wait=60s; done
state 2 exited
eventually holds '[.. | .source? // empty | select(test("disk"; "i"))] | length >= 2' status
docker start "$NAME-n2"
eventually logged 2 'is held'
eventually state 2 exited
eventually says 'has signed the stop' quorate agent hold --config "$(config 2)" --reason lost --wait=60s

# The last member loses its data too. The image's etcdutl restores the backup at the second attempt.
docker stop --time 0 "$NAME-n1"
rm -r n1/member
RESTORE=(declare-dead --survivor n1 --dead n2=stop --dead n3=stop --param "backup=$BACKUP" --param bump-revision=1000000)
touch prod/agent-n1/broken
eventually propose "${RESTORE[@]}"
refused 'the restore failed.*nothing was changed' decide
rm prod/agent-n1/broken
eventually propose "${RESTORE[@]}"
says effective decide
holds_all 1
[ "$(etcd_at 1 get before -w json | jq .header.revision)" -gt 1000000 ]
write 1 after

# An old disk stays dead. An empty one rejoins.
docker start "$NAME-n3"
eventually logged 3 'declared dead|is held'
eventually state 3 exited
for n in 2 3; do
    rm -r "n$n/member"
    propose rejoin "member:n$n"
    says effective decide
    holds_all "$n"
done
[ "$(etcd_at 3 member list | grep -c ', started, .*false')" = 3 ]
echo passed
