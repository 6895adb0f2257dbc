# shellcheck shell=bash
# Two of three shared hosts are lost, and the deployment grows back through its file. Each machine is a
# directory with only its own keys. Only ben has the TLS authority's key, and chen is away.

found "$SHORT"
write 2 before
holds_all 1
mv prod/ca.key prod/operators/ben
# The members get new addresses, and the coordinators keep the old ones.
sed "s/$(address 2)/$(address 4)/; s/$(address 3)/$(address 5)/" prod/quorate.toml - > edited.toml << END

[sink.script]
type = "exec"
command = ["/bin/sh", "-c", "cat >> pages"]

[operator.dora]
END
separate_machines ana ben
for who in ana ben; do cp edited.toml "$who/quorate.toml"; done
holds 'any(.notes[]; test("regrowth.*operator needs ca.key"))' doctor
holds 'any(.notes[]; test("regrowth.*this machine can issue"))' doctor --client-config ben/config.toml
sleep 5

lose_and_recover
eventually says 'To grow back, run .quorate declare-dead kv' quorate status
GROW=(quorate declare-dead kv --confirm=kv --wait=3m)

# One coordinator more would tolerate no more failures.
SECOND=$(knock new2 n2)
refused 'no new host of n3 yet' on_machine ben "${GROW[@]}" --no-wait
THIRD=$(knock new3 n3)
[ "$(knock new3 n3)" = "$THIRD" ]
NAMED=(--fingerprint "$SECOND,$THIRD")

refused 'No waiting host has the fingerprint' on_machine ben "${GROW[@]}" --fingerprint "sha256:$(printf '%064d' 0)" --no-wait
says 'need an operator who has ca.key' on_machine ana "${GROW[@]}" "${NAMED[@]}" --no-wait
# --confirm does not admit whoever answers at a lost host's address.
exits 6 on_machine ben "${GROW[@]}"
has "add --fingerprint $SECOND,$THIRD"
says 'needs another signature' on_machine ben "${GROW[@]}" "${NAMED[@]}" --no-wait
# The other edits of the file are left to `apply`.
if has dora; then exit 1; fi
stop host1/coordinator
start host1/coordinator/coordinator.toml
eventually voters 1
says 'are admitted' on_machine ana "${GROW[@]}" "${NAMED[@]}" --no-wait
up_on new2 n2 --wait
up_on new3 n3 --wait

# That host was a mistake. Its successor comes before its rejoin, although its agent runs.
eventually has_two_followers
eventually holds 'all(.clusters[0].members[]; .agentState == "AGENT_STATE_LIVE")' status
sed -i "/^\[host.n3\]/,/^$/ s/^coordinator = .*/coordinator = $((PORT + 36))/" {ana,ben}/quorate.toml
NAMED=(--fingerprint "$(knock new4 n3)")
for who in ana ben; do begin "$who" "${GROW[@]}" "${NAMED[@]}"; done
shows ben 'Another agent of n3 still runs'
for file in new3/*.pid; do end_process "$file" KILL; done
rm -r new3
up_on new4 n3 --wait
finish ana ben
cat ana.log ben.log
grep 'has no dead member' ana.log

write 5 grown
for n in 1 4 5; do holds_all "$n"; done
[ "$(etcd_at 1 member list | grep -c ', started,.*false$')" = 3 ]
eventually has_two_followers
audit
# Neither rejoin has waited for a veto by chen. Ana proposes them, as the first signer by name.
if grep 'waiting: .*veto' ana.log ben.log; then exit 1; fi
[ "$(grep -c '^params .*accept-loss 0; contents empty' ana.log)" = 2 ]
# The file and the charter have changed since that host joined.
up_on new2 n2
eventually has_two_followers
cat new2/*.pid > pids
up_on new2 n2 -o json | jq -e '.changed == false'
cat new2/*.pid | cmp - pids

# The old coordinator has no such sink.
for id in 4 6; do quorate notify test script --coordinator "$id"; done
for folder in new?/coordinator; do grep -q quorate.test "$folder/pages"; done
echo passed
