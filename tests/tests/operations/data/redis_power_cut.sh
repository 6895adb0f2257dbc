# shellcheck shell=bash
# A script hides Redis's settings. Its primary still starts at once after a stop, a crash of its process with an
# append-only file, or a reboot, and never on less than its replicas hold.

# shellcheck disable=SC2016  # The script expands its own argument.
printf '%s\n' '#!/bin/sh' 'exec redis-server "$1"' > serve
chmod +x serve
init --members "$(members redis://)" --command "$PWD/serve $PWD/{member}.conf"
no_automation
configure_redis 1 2 3
for n in 1 2 3; do
    printf '%s\n' 'appendonly no' 'appendfsync everysec' 'save 3600 1' 'repl-diskless-sync-delay 0' >> "n$n.conf"
    [ "$n" = 1 ] || echo "replicaof 127.0.0.1 $(port 1)" >> "n$n.conf"
done
start_daemons
start_members 1 2 3
RUN=prod/agent-n1/data/member.redis
everywhere() { local n; for n in 1 2 3; do eventually says "$1" redis_at "$n" get key; done; }
write_key() {
    eventually redis_at 1 -e set key "$1"
    everywhere "$1"
    eventually holds '.readings[0].members[0].role == "MEMBER_ROLE_WRITER"' status
    eventually is_open
}
is_open() { grep -qx "boot $(cat /proc/sys/kernel/random/boot_id)" "$RUN" && ! grep -q '^ended ' "$RUN"; }
# Ends the agent and then the member with the signal $1, and starts the agent as if in another boot.
boot_after() {
    kill "-$1" "${PIDS[prod/agent-n1]}"
    wait "${PIDS[prod/agent-n1]}" || true
    kill_member 1 "$1"
    edit_state 's/^boot .*/boot earlier/' "$RUN"
    start_agents 1
}
give_up() {
    eventually propose restart member:n1 --param planned=yes --accept-loss any
    says effective decide
}

write_key stored
kill_member 1 TERM
start_member 1
write_key unsaved
kill_member 1
refused 'replicas would copy its last save' start_member 1
says unsaved redis_at 2 get key
give_up
everywhere stored

redis_at 1 -e config set appendonly yes
redis_at 1 config rewrite
eventually says 'aof_rewrite_in_progress:0' redis_at 1 info persistence
eventually grep -qx 'appendonly yes' "$RUN"
write_key crashed
kill_member 1
eventually grep -q '^ended ' "$RUN"
start_member 1
write_key rebooted
boot_after TERM
start_members 1
write_key cut
boot_after KILL
eventually refused 'a power cut may have taken' start_member 1
says cut redis_at 2 get key
give_up
echo passed
