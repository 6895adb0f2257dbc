# shellcheck shell=bash
# An image of n3 from before the founding is started while no coordinator runs.

write_file
gives .waiting up n3 --no-start
cp -a n3 image
sign_charter
for host in n1 n2 n3; do gives '.waiting | not' up "$host"; done
eventually apply ana
eventually serves

for host in n1 n2 n3; do quorate down "$host"; done
INTO=image gives .waiting up n3
fingerprint=$(jq -r .fingerprint answer.json)
grep -qF "$fingerprint" quorate.toml
gives '.granted == [] and any(.warnings[]; test("door of n3.*--fingerprint"))' apply ana
INTO=image gives .waiting up n3
gives '.granted == ["n3"]' apply ana --fingerprint "$fingerprint"
echo passed
