# shellcheck shell=bash
# A recovery through the survivor's mailbox, in which the operators stop and the survivor reboots.

LINE='quorate declare-dead kv'
SIGN=(quorate declare-dead kv --suspend --powered-off 'n2,n3' --confirm=kv --wait=3m)

reboot() {
    power_off host1
    boot host1
}

found "$SHORT"
separate_machines ana ben
write 2 before
holds_all 1
sleep 5
power_off host2 host3

# Nothing is suspended without an explicit word.
eventually exits 4 on_machine ana quorate declare-dead kv --powered-off n2,n3 --confirm=kv
has 'declare-dead kv --suspend'
refused 'is not suspended' quorate recover abort --coordinator 1

# Both old hosts return after the first signature. The abort loses nothing.
says 'needs 1 more signature' on_machine ana "${SIGN[@]}" --no-wait
boot host2 host3
eventually refused 'are running: 2, 3.*recover abort --coordinator 1' on_machine ben quorate declare-dead kv
exits 7 on_machine ben "${SIGN[@]}"
on_machine ben quorate recover abort --coordinator 1
for n in 2 3; do eventually start_member_of "host$n"; done
write 3 returned
holds_all 1
sleep 5

# All lose power, and only one host boots. ana presses Ctrl-C at her prompt.
power_off host2 host3
reboot
eventually refused 'kv --suspend' quorate declare-dead kv
begin_at_terminal ana "$LINE"
answer ana 'Begin the recovery' y
shows ana 'type their names'
printf '\003' > ana.keys
shows ana INTERRUPTED
kill_daemon ana
reboot

# Her key has signed the aborted plan, and finds the abort in the mailbox. The survivor is off as she signs.
eventually exits 6 quorate declare-dead kv
begin_at_terminal ana "$LINE"
shows ana 'type their names'
power_off host1
answer ana 'type their names' 'n2,n3 stays-off'
shows ana 'the survivor does not answer'
boot host1
shows ana "On ben's machine"
kill_daemon ana
reboot

# ben does not promise as much, and makes his own plan. ana is asked anew.
eventually exits 6 on_machine ben "${SIGN[@]}"
has 'add --stays-off n2,n3'
begin ana quorate declare-dead kv --stays-off n2,n3 --confirm=kv
shows ana "On ben's machine"
says 'needs 1 more signature' on_machine ben "${SIGN[@]}" --new-plan --no-wait
# The flags of a run that has waited sign nothing anew.
exits 6 wait "${PIDS[ana]}"
unset 'PIDS[ana]'
shows ana 'came up after this run began'
exits 6 on_machine ana quorate declare-dead kv
has 'add --powered-off n2,n3'
begin ana "${SIGN[@]}"
shows ana 'is applying it'
reboot
shows ana "Only the plan's author"
reboot

# ben's same command opens the declaration. He stops, and the survivor reboots during the veto window.
begin ben "${SIGN[@]}"
shows ben 'proposal .* approved'
kill_daemon ben
reboot
finish ana
says 'Cluster kv serves' on_machine ben "${SIGN[@]}"
write 1 after
holds_all 1
holds '[.decisions[] | select(.kind == "declare-dead")] | length == 1' decision list
audit
echo passed
