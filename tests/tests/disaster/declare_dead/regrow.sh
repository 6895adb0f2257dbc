# shellcheck shell=bash
# Two of three shared hosts are lost, and the deployment grows back without a copied file. Each machine
# is a directory with only its own keys. Only ben has the TLS authority's key, and chen is away.

# shellcheck disable=SC2119 # It takes the charter of `init` as it is.
install_hosts
(umask 077 && echo "http://$(at 39)/secret" > chat.url)
for n in 1 2 3; do
    cat >> "host$n/coordinator/coordinator.toml" << END

[notify.sinks.script]
type = "exec"
command = ["/bin/sh", "-c", "cat >> pages"]

[notify.sinks.chat]
type = "slack"
url_file = "$PWD/chat.url"
END
done
boot host1 host2 host3
for n in 1 2 3; do eventually start_member_of "host$n"; done
write 2 before
holds_all 1
mv prod/ca.key prod/operators/ben
separate_machines ana ben
holds 'any(.notes[]; test("regrowth.*operator needs ca.key"))' doctor
holds 'any(.notes[]; test("regrowth.*this machine can issue"))' doctor --client-config ben/config.toml
sleep 5

lose_and_recover
eventually says 'To grow back, run .quorate declare-dead kv' quorate status

read -ra JOIN2 < <(host_command 2)
read -ra JOIN3 < <(host_command 3)
mkdir new2 new3
refused 'not an address of this host' on_machine new2 "${JOIN2[@]/#n2=127.0.0.1/n2=192.0.2.1}" --no-wait
begin new2 "${JOIN2[@]}" --confirm
# The other host's command stops, and keeps its keys when it is repeated.
on_machine new3 "${JOIN3[@]}" --no-wait > new3.log
LINE2=$(eventually grep '^quorate-request:' new2.log)
refused 'another run of this command' on_machine new2 "${JOIN2[@]}" --no-wait
LINE3=$(grep '^quorate-request:' new3.log)
on_machine new3 "${JOIN3[@]}" --no-wait | grep -xF "$LINE3"

GROW=(quorate declare-dead kv --confirm=kv --wait=3m)
refused 'cut off or changed' on_machine ana "${GROW[@]}" --approve "${LINE2::-9}"
says 'need an operator who has ca.key' on_machine ana "${GROW[@]}" --approve "$LINE2,$LINE3" --no-wait
# --confirm does not approve what somebody else has posted.
exits 6 on_machine ben "${GROW[@]}"
FINGERPRINTS=$(grep -ohP 'fingerprint is \K[\w:]+' new2.log new3.log | paste -sd ,)
has "add --approve $FINGERPRINTS"
says 'needs another signature' on_machine ben "${GROW[@]}" --approve "$FINGERPRINTS" --no-wait
stop host1/coordinator
start host1/coordinator/coordinator.toml
eventually voters 1
begin ana "${GROW[@]}" --approve "$LINE2,$LINE3"
begin ben "${GROW[@]}" --approve "$FINGERPRINTS"

read -ra OTHER < <(host_command 3 | sed -E "s/--pin \S+/--pin ${FINGERPRINTS%,*}/")
refused 'not those of --pin' on_machine new3 "${OTHER[@]}" --confirm
# A server with another TLS key gets no ticket, so the grant that awaits this host is not fetched.
read -ra OTHER < <(host_command 3 | sed -E "s/--server-key \S+/--server-key ${FINGERPRINTS%,*}/")
says 'not that of --server-key.*This host asks for' on_machine new3 "${OTHER[@]}" --confirm --no-wait
exits 6 on_machine new3 "${JOIN3[@]}"
has 'command = .*"etcd".*ben has signed its configuration'
test ! -e new3/quorate-n3/agent/agent.toml
kill_daemon ana
kill_daemon ben
begin new3 "${JOIN3[@]}" --confirm
finish new2 new3

# That host was a mistake. A newer request comes before its rejoin, although its agent runs.
eventually has_two_followers
eventually holds 'all(.clusters[0].members[]; .agentState == "AGENT_STATE_LIVE")' status
mkdir new4
LINE3=$(on_machine new4 "${JOIN3[@]}" --no-wait | grep '^quorate-request:')
begin ana "${GROW[@]}" --approve "$LINE3"
begin ben "${GROW[@]}" --approve "$LINE3"
shows ben 'Another agent of n3 still runs'
for file in new3/quorate-n3/*.pid; do end_process "$file" KILL; done
rm -r new3
begin new4 "${JOIN3[@]}" --confirm
finish new4 ana ben
grep 'has no dead member' ana.log

write 5 grown
for n in 1 4 5; do holds_all "$n"; done
[ "$(etcd_at 1 member list | grep -c ', started,.*false$')" = 3 ]
eventually has_two_followers
audit
# Neither rejoin has waited for a veto by chen.
if grep 'waiting: .*veto' ana.log ben.log; then exit 1; fi
[ "$(grep -c '^params .*accept-loss 0; contents empty' ben.log)" = 2 ]
cat new2/quorate-n2/*.pid > pids
says 'This host has joined' on_machine new2 "${JOIN2[@]}"
cat new2/quorate-n2/*.pid | cmp - pids

quorate notify test script
for folder in new?/quorate-n?/coordinator; do
    grep -q quorate.test "$folder/pages"
    cmp chat.url "$folder/notify.sinks.chat.url_file"
    cmp {host1/coordinator,"$folder"}/webhook.pem
done
echo passed
