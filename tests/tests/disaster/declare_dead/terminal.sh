# shellcheck shell=bash
# Two of three shared hosts are lost. The operators answer prompts in one terminal, so no run waits for another.

LINE='quorate declare-dead kv --no-wait'

# Runs the line $1 in a terminal, and types the remaining arguments as its answers.
answering() { printf '%s\n' "${@:2}" | NO_COLOR=1 script -qec "$1" /dev/null | tr -d '\r'; }

found "$SHORT"
write 2 before
sleep 5
power_off host2 host3
rm -r host2 host3
eventually refused 'kv --no-wait --suspend' quorate declare-dead kv --no-wait
exits 6 answering "$LINE" n
refused 'is not suspended' quorate recover abort --coordinator 1

exits 6 answering "$LINE" y n2
has 'without your word that n2,n3 are powered off'
exits 6 answering "$LINE --confirm=db" n2,n3
says 'survivor +n1.*add the word stays-off.*needs 1 more signature' answering "$LINE" 'n2,n3 stays-off'
# The names alone do not say that the hosts stay off.
exits 6 answering "$LINE --context ben" 'n3 n2'
has 'STAY off until the survivor has started: n2, n3.*are powered off, and stay off'
says "Only the plan's author" answering "$LINE --context ben" 'n3 n2 stays-off'
says 'no wait, because operators attest.*Cluster kv serves. Still declared dead: n2, n3' answering "$LINE"
write 1 after

for n in 2 3; do ask_to_join "n$n" "host$n"; done
says 'fingerprint.*needs another signature' answering "$LINE" kv
if has 'may still run on its former host'; then exit 1; fi
says 'are admitted' answering "$LINE --context ben" kv
for n in 2 3; do
    take_grant "n$n" "host$n"
    boot "host$n"
done
eventually has_two_followers
eventually holds 'all(.clusters[0].members[]; .agentState == "AGENT_STATE_LIVE")' status
says 'needs 1 more vote' answering "$LINE" kv 1 kv 1
says 'has no dead member' answering "$LINE --context ben" kv kv

write 3 grown
for n in 1 2 3; do holds_all "$n"; done
echo passed
