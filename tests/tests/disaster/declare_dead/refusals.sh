# shellcheck shell=bash
# Three coordinators without agents lose their quorum.

# shellcheck disable=SC2034 # The prelude uses it.
POLL_SECONDS=0.3
deploy
eventually quorate log export > /dev/null
is_running() { refused 'is not suspended' quorate recover abort --coordinator 1; }

exits 7 quorate declare-dead kv --suspend --no-wait
is_running
refused 'no cluster is named db.*kv' quorate declare-dead db

# Stray files of another recovery change nothing.
echo stray | tee recovery.plan > coordinator-1.collection
stop prod/coordinator-2 prod/coordinator-3
eventually refused 'start them instead.*quorate declare-dead kv --suspend' quorate declare-dead kv
exits 4 quorate declare-dead kv --confirm=kv --powered-off coordinator/2,coordinator/3
is_running

exits 6 quorate declare-dead kv --suspend --confirm=kv
has 'help quorate declare-dead kv --suspend --powered-off coordinator/2,coordinator/3 --confirm=kv'
[ "$(cat recovery.plan coordinator-1.collection)" = $'stray\nstray' ]
quorate recover abort --coordinator 1

# Without a mailbox, the command names the steps that need none.
stop prod/coordinator-1
exits 4 quorate declare-dead kv --timeout 2s
has 'start them instead.*surviving coordinator.*needs the mailbox.*recover plan.*quorate recover collect --out'
echo passed
