# shellcheck shell=bash
# A running cluster is watched, armed, recovered, grown back and disarmed.

files() { find members -printf '%p %i %m %u\n' | sort; }
contents() { find "members/n$1" -printf '%p %T@ %C@\n' -type f -exec cksum {} + | sort; }

# shellcheck disable=SC2119 # It needs no further flag.
running_cluster
files > files.before
BEFORE=$(pids)
(
    set +x
    while sleep 0.2; do write_once 1 || touch write-failed; done
) > load.log 2>&1 &
PIDS["load"]=$!

# Watching restarts nothing, fails no write, and adds or replaces no file.
watch_it
says 'kv is only watched' quorate status
holds '.verdict != "ready" and any(.findings[]; .check == "gate" and .notTried)' doctor
refused 'only watched' quorate agent hold --config "$(config 2)" --reason test
refused 'quorate system arm' quorate restart n2 --reason test --confirm
kill_daemon load
test ! -e write-failed
[ "$(pids)" = "$BEFORE" ]
files | diff files.before -

# A crashed member is left to a person, and its files stay as they are.
kill_member 3
contents 3 > contents.before
eventually advises start-member n3
quorate doctor || true
sleep 20
holds '.proposals // [] | length == 0' proposal list
decisions 0
contents 3 | diff contents.before -
start_member 3
eventually all_participate
test ! -e members/n3/.quorate-identity

# All hosts are armed at once, and take turns.
refused 'not armed: n1, n2, n3' quorate system arm "${KEYS[@]}"
for n in 1 2 3; do
    arm "$n" >> arming.log 2>&1 &
    PIDS["arm$n"]=$!
done
for n in 1 2 3; do
    wait "${PIDS["arm$n"]}" || { cat arming.log; exit 1; }
    unset "PIDS[arm$n]"
    test -e "members/n$n/.quorate-identity"
done
cat arming.log
[ "$(grep -oE '^(Stopping|Starting) n.' arming.log | cut -d ' ' -f 2 | uniq | wc -l)" = 3 ]
quorate system arm "${KEYS[@]}"
says 'Cluster kv is armed' quorate system arm "${KEYS[@]}"
refused 'kv is armed' disarm 1

write 2 armed
holds_all 1
stop prod/agent-n2 prod/agent-n3
# shellcheck disable=SC2119 # It needs no further flag.
recover
if has 'may have no gate'; then exit 1; fi
write 1 after
start_agents 2 3
grow_back

BEFORE=$(pids)
quorate system disarm "${KEYS[@]}"
for n in 1 2 3; do says "n$n is only watched" disarm "$n"; done
[ "$(pids)" = "$BEFORE" ]

# Without Quorate, the system's own recovery works again.
for daemon in "${!PIDS[@]}"; do kill_daemon "$daemon"; done
for n in 1 2 3; do kill_member "$n"; done
by_hand serve_alone 2
write 2 removed
holds_all 2
echo passed
