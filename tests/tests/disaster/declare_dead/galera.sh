# shellcheck shell=bash
# Two of three shared hosts of real Galera are lost. The operators run the page's line, and then only printed ones.
# `shipped.rs` sets each host's NAMESPACE[N] and ADDRESS[N], and the system file's table [test] as TEST_CREATE and so on.

DATA=/var/lib/mysql
HOSTS=${ADDRESS[1]},${ADDRESS[2]},${ADDRESS[3]}
KEY=0

# The hosts have no systemd, so each agent runs the file's `command` in place of the unit.
init_hosts() {
    init --system galera --hosts "$HOSTS" --members "n1=${ADDRESS[1]},n2=${ADDRESS[2]},n3=${ADDRESS[3]}" \
        --command 'quorate gate --config=agent.toml --system-command --'
    add_sinks
}

# Gives a host its own processes and blank MariaDB folders, and the program `enter`, which runs a command there as `mysql`.
power_on() {
    local pid
    ip netns exec "${NAMESPACE[$1]}" unshare --map-user=mysql --map-group=mysql --keep-caps --mount-proc --pid --kill-child \
        bash -ec "for folder in /etc/mysql $DATA /run; do mount -n -t tmpfs -o mode=0755 disk \$folder; done
            mkdir /run/mysqld; touch host$1/on; sleep infinity & wait" > "host$1/machine.log" 2>&1 &
    pid=$!
    # shellcheck disable=SC2034 # The prelude uses it.
    PIDS["host$1/machine"]=$pid
    eventually test -e "host$1/on"
    cat > "host$1/enter" << END
#!/bin/sh
exec nsenter --target=$pid --preserve-credentials --user --mount --net --pid=/proc/$pid/ns/pid_for_children \\
    env --chdir="\$PWD" USER=mysql LOGNAME=mysql "\$@"
END
    chmod +x "host$1/enter"
}

# Disconnects these hosts first, so that no peer sees a connection close.
cut_power() {
    local n
    for n; do ip -n "${NAMESPACE[n]}" link set eth0 down; done
    for n; do kill_daemon "host$n/machine"; done
}

start() { start_behind "$1" "${1%%/*}/enter"; }

# Runs a command of the system file on the host with the number $1.
run_on() {
    local command=${2//'{data}'/$DATA}
    command=${command//'{hosts}'/$HOSTS}
    "host$1/enter" timeout 2m sh -c "${command//'{key}'/$KEY}"
}

# Each attempt takes a new key, because a failed one may have been committed.
insert() {
    KEY=$((KEY + 1))
    run_on "$1" "$TEST_WRITE" && echo "$KEY" >> acknowledged
}

install_hosts
export QUORATE_CONFIG=$PWD/prod/config.toml
for n in 1 2 3; do
    power_on "$n"
    run_on "$n" "$TEST_CREATE"
done
boot host1 host2 host3
eventually quorate system start --dry-run
quorate system start --confirm=kv --wait
eventually run_on 1 "$TEST_SETUP"
for _ in {1..5}; do
    for n in 1 2 3; do eventually insert "$n"; done
done
eventually is_serving
position=$(run_on 3 "mariadb -Ne \"show status like 'wsrep_last_committed'\"" | cut -f 2)
eventually reported "$position" 3
sent 'of("outage.opened") == []'
# The first start may have sent events, and `is_paged` looks at the first.
: > events.jsonl

# These writes may be newer than every reading.
insert 2
insert 3
cut_power 2 3
is_paged 'quorate status' 'the state of kv is unknown: this coordinator cannot reach '
eventually refused 'WSREP has not yet prepared node' insert 1

mkdir ana ben
read -ra words < <(quorate status 2>&1 | grep -o 'quorate declare-dead kv')
type_at ana "${words[@]}"
# shellcheck disable=SC2034 # The prelude uses it.
WAIT_SECONDS=400
next_report
until [ "$STAGE" = new-hosts ]; do
    take_steps
    next_report
done
await_runs ana ben
says 'Cluster kv serves. Still declared dead: n2, n3' jq -r .summary report

insert 1
run_on 1 "$TEST_READ" | sort > held
sort acknowledged | comm -23 - held > lost
diff /dev/null lost
eventually sent 'of("recovery.closed") | any(.data.details | .outcome == "effective" and .survivor == "n1")'
audit
echo passed
