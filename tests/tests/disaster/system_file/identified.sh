# shellcheck shell=bash
# The gate opens only on a disk that it has identified, with or without its agent.

describe << END
arguments = ["--single-member"]
END
sed -i -e "s|^running = .*[^\"]|& \&\& sed -n '1s/^/history=/p' {data}/log|" \
    -e "s|; wc -l|; id -u > {data}.user; while test -e $PWD/slow; do sleep 0.2; done; test ! -e $PWD/broken \&\& wc -l|" \
    -e '/^stopped_position/a stopped_history = "head -n 1 {data}/log"' store.toml
found
put 1 one
eventually reported 2 3
eventually grep -q '^mark-history founded' prod/agent-n3/data/reading.state

runs() { store ping 127.0.0.1 "$(port 3)"; }
gate() { quorate gate --config "$(config 3)" "$@"; }
accept() { quorate agent accept-disk --config "$(config 3)" --reason 'checked by hand'; }
# Starts the member's own command, whose output goes to the file `waiting`.
start_gate() {
    (cd prod/agent-n3 && exec quorate gate --config=agent.toml --system-command --) &> waiting &
    GATE=$!
}
end_gate() { kill -KILL "$GATE" && { wait "$GATE" || true; }; }

# A reading that takes long is awaited, and root can end it.
kill_member 3
touch slow
start_gate
eventually grep -q 'waits for its reading.*agent accept-disk' waiting
sleep 12
if runs; then exit 1; fi
accept
eventually runs
grep -q 'accepted by hand' waiting
grep -q 'checked by hand' prod/agent-n3/data/accepted-disks.log
end_gate
rm slow

# The acceptance was for one start. A failed reading is repeated.
touch broken
start_gate
eventually grep -q 'its disk cannot be read.*agent accept-disk' waiting
if runs; then exit 1; fi
rm broken
eventually runs
end_gate

# Without its agent, the gate runs the command itself. No acceptance lets another cluster's data start.
stop prod/agent-n3
cp "$(data 3)/log" own
printf '%s\n' other writes > "$(data 3)/log"
refused 'another history' gate
accept
refused 'another history' gate
rm prod/agent-n3/data/gate.accepted
cp own "$(data 3)/log"

# As root, it reads as the agent's user.
if [ "$(id -u)" = 0 ]; then
    chmod a+rwx . && rm -f "$(data 3)".{user,reads}
    chmod a+rx prod && chown -R 65534:65534 prod/agent-n3 "$(data 3)"
    exits 0 gate
    [ "$(cat "$(data 3).user")" = 65534 ]
    [ -z "$(find prod/agent-n3 "$(data 3)" -user 0)" ]
    chown -R 0:0 prod/agent-n3 "$(data 3)"
fi

# Two starts at once make one member, which the pid file names.
start_member 3 > first &
start_member 3 > second
wait $!
[ "$(cat first second | grep -c 'n3 started')" = 1 ]
[ "$(cat first second | grep -c "as process $(pid_of 3)\$")" = 2 ]
kill -0 "$(pid_of 3)"
runs

# No acceptance skips a hold.
start_agents 3
hold 3
accept
refused 'is held' gate
echo passed
