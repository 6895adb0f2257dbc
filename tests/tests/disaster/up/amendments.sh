# shellcheck shell=bash
# Operators sign only what their own files yield, whatever the others post.

found
eventually apply chen

# Ben's copy has another value, so the signatures do not add up, and he is told why.
printf '%s\n' '[charter]' 'grace = "90s"' >> quorate.toml
sed 's/90s/9s/' quorate.toml > other.toml
gives '.changed and .changes == [{name: "grace", before: "1m", after: "1m30s"}] and .signers == []' apply ana --dry-run
refused 'needs a confirmation' as ana apply
gives '.changed and .waiting and .signers == ["ana"]' apply ana
gives '.waiting and (.changed | not)' apply ana
gives '.signers == ["ben"] and any(.warnings[]; test("ana signed another .* grace is 1m30s there and 9s here"))' apply ben other.toml
gives '.charter.epoch == "1"' as ana charter show

# Ana waits until Chen has signed.
as ana apply -o json > waited.json &
waiting=$!
gives '.changed and (.waiting | not) and .epoch == 2' apply chen
wait "$waiting"
jq -e '.epoch == 2 and (.waiting | not)' waited.json
gives '.changed | not' apply ben

# A host tells a file that the charter has left behind from the current one.
eventually says 'differs from the newest charter that n1 has .epoch 2' quorate up other.toml --host n1 --into n1
says 'n1 matches its file' up n1

# A new operator gets her certificate although Ana, who has the authority, signs first and leaves.
echo '[operator.dana]' >> quorate.toml
gives '.changed and .waiting' apply dana
gives '.waiting and (.changed | not)' apply dana
gives '.newKeys[0].name == "dana" and .waiting' apply ana
apply ben
gives '.granted == ["dana"]' apply chen
gives '.changed and (.waiting | not)' apply dana
as dana status

# Removing a key's line revokes it, and an older copy of the file does not bring it back.
cp quorate.toml old.toml
sed -i '/^\[operator\.ben\]/,/^\[/ { /^key/d }' quorate.toml
apply ana
apply chen
gives '.changes | any(.name == "operator.ben.key" and .after == null)' apply dana
refused 'old.toml, line [0-9]+: this key of ben has left the charter' apply ana old.toml

# Somebody's door at a new host's address is not enough for --confirm.
printf '%s\n' '[host.n4]' 'address = "127.0.0.1"' "agent_port = $((PORT + 30))" '[host.n4.action.hello]' 'command = ["/bin/true"]' >> quorate.toml
refused 'line [0-9]+: the host n4 has no key' as ana apply
gives '.waiting' up n4
fingerprint=$(jq -r .fingerprint answer.json)
refused 'only a door vouches for the keys of n4' apply chen
says "$fingerprint" apply chen --fingerprint "$fingerprint"
gives '.granted == [] and (.waitsFor[0] | test("ca.key"))' apply dana --fingerprint "$fingerprint"
gives '.changed and .granted == ["n4"]' apply ana
gives '.changed | not' apply ana
gives '.waiting | not' up n4
echo passed
