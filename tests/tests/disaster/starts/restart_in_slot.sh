# shellcheck shell=bash
# A restart is decided before all members crash, and its executor is then held for the cold start.

# The restart must not expire on a slow host.
deploy_fakes '/^class . local /s/[0-9]+$/600000/'
eventually voters 1 2 3
quorate system start --wait
put 1 one
keeps_all 1 2 3
eventually is_tidy

# The frozen agent, and then the pause, keep the restart from beginning before the hold.
kill -STOP "${PIDS[prod/agent-n2]}"
propose restart member:n2 --param planned=yes
confirmed quorate vote approve "$ID" --context ben || true
eventually decisions 2
confirmed quorate automation pause --reason 'the hold comes first' --for 1h
kill -CONT "${PIDS[prod/agent-n2]}"
eventually grep -q 'automation is paused' prod/agent-n2.log
for n in 1 2 3; do kill_member "$n"; done
eventually holds '.readings[0].serving == false' status
quorate system start --wait > started 2>&1 &
starting=$!
# The executor reads its disk only after the decision, and must not be given up for that.
eventually grep -qx 'waiting: n2 (reading its disk)' started
confirmed quorate automation resume --reason 'the member is held'

wait "$starting" || { cat started; false; }
keeps_all 1 2 3
exits 3 quorate decision show 2 --wait
has 'held stopped for a start or declaration that is open'
eventually is_tidy
echo passed
