# shellcheck shell=bash
# Arming is refused, fails, is interrupted and is killed.

# Sends the signal $1 to the arming of n1, once that has stopped the member.
signal_arming() {
    : > arming.log
    quorate system arm --config "$(config 1)" >> arming.log 2>&1 &
    local pid=$!
    POLL_SECONDS=0.02 eventually grep -q 'reads the disk' arming.log
    kill "-$1" "$pid"
    if wait "$pid"; then exit 1; fi
}

# shellcheck disable=SC2119 # It needs no further flag.
running_cluster
watch_it
BEFORE=$(pid_of 1)

kill_member 3
refused 'kv cannot spare n1.*was not stopped' arm 1
refused 'no process of n3.*--no-restart' arm 3
by_hand serve 3
eventually all_participate

# The installation fails, because a directory is in the way of the agent's drop-in.
mkdir -p staged/etc/quorate
ln -s "$PWD/prod/agent-n1" staged/etc/quorate/agent
DESTDIR=staged disarm 1
mkdir staged/etc/systemd/system/quorate-agent.service.d/member.conf.new
DESTDIR=staged refused 'member.conf.*was not stopped' arm 1
is_watching 1
[ "$(pid_of 1)" = "$BEFORE" ]
holds_all 1

signal_arming TERM
says 'its member runs again' cat arming.log
is_watching 1
holds_all 1

# A killed command keeps the turn, and its repetition goes on.
signal_arming KILL
refused 'Waiting for the host of n1.*was not stopped' timeout 20 quorate system arm --config "$(config 2)"
says 'n1 is armed' arm 1
BEFORE=$(pid_of 1)
says 'n1 is armed' arm 1
[ "$(pid_of 1)" = "$BEFORE" ]
holds_all 1

quorate agent hold --config "$(config 1)" --reason test --wait
refused 'only its gate keeps it stopped' disarm 1
exits 7 start_member 1

# A member that is shut out during its arming keeps its gate.
quorate system arm --config "$(config 3)" > arming.log 2>&1 &
POLL_SECONDS=0.02 eventually test -e prod/agent-n3/arming
cp prod/agent-n1/data/gate.held prod/agent-n3/data
kill -TERM $!
if wait $!; then exit 1; fi
says 'so its gate stays' cat arming.log
test -e prod/agent-n3/arming

# Without coordinators, only --anyway disarms, and a held member needs to be wiped first.
arm 2 --no-restart
stop prod/coordinator-{1,2,3}
refused 'gone for good.*--anyway' disarm 2
says 'n2 is only watched' disarm 2 --anyway
refused 'only its gate keeps it stopped' disarm 1 --anyway
rm -r members/n1/*
says 'n1 is only watched' disarm 1 --anyway
echo passed
