# shellcheck shell=bash
# The coordinators have a sink that the operators' file lacks, and n3 is replaced.

found
cp quorate.toml paging.toml
printf '%s\n' '[sink.script]' 'type = "exec"' 'command = ["/bin/cat"]' >> paging.toml
for host in n1 n2; do FILE=paging.toml up "$host"; done
eventually serves
quorate down n3
mv n3 lost
request n3

eventually refused 'no sink for n3.*coordinator [12] has these: script.*\[sink\]' apply ana
gives '.signers == [] and any(.waitsFor[]; test("no sink for n3"))' apply ana --dry-run
{ cat quorate.toml && tail -n 3 paging.toml; } > complete.toml
gives '.signers == ["ana"]' apply ana complete.toml
echo '[sink]' >> quorate.toml
eventually gives '.epoch == 2 and (.waiting | not)' apply ben
echo passed
