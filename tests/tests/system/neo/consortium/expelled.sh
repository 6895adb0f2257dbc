# shellcheck shell=bash
# The fourth party is expelled while its validator and its daemons run on. The others ban it by its name.

blocks_n4() { ip netns exec "org$1" nft list set inet quorate banned4 | grep -F 10.0.0.4; }
# Runs the page's command as party $1, with the remaining arguments.
ban() { step 'Expel a party' 'quorate ban' "s|\$| --client-config org$1/operator/config.toml --confirm ${*:2}|"; }

without 4
for n in 1 2 3; do applies "$n" 'Expel a party'; done
eventually voters 1 2 3
eventually refused 'your party has been removed' by 4 status
! has declare-dead || exit 1
eventually healthy 3

refused 'has no member "n9"' quorate ban n9 --reason 'a typo' --confirm
eventually ban 1 --no-wait
eventually ban 2 --no-wait
# Two of the three have decided. The last host refuses, and relays for n4 until its own operator agrees.
eventually holds '[.executions[] | select(.terminal)] | length == 3' decision show 1
says 'org3 approves it with .quorate ban.' quorate decision show 1
! blocks_n4 3 || exit 1
ban 3 > late.txt 2>&1 || true
grep 'Your vote is given; n3 will apply' late.txt
for n in 1 2 3; do eventually blocks_n4 "$n"; done
holds '[.decisions[] | .kind + " " + .target] == ["ban-peer peer:n4"]' decision list
# The log keeps the last host's refusal, so the ban is in force but not verified.
exits 3 quorate ban n4
has 'unban-peer peer:n4'
echo passed
