# shellcheck shell=bash
# All etcd members start again without their data and their gates, and the schedule goes on.

init_etcd --backup-store "$PWD/store"
no_automation
sed -i '/^\[adapter.data\]/a every_ms = 2000\nkeep = 2' prod/agent-n?/etcd.toml
lists() { holds "$1" data list --config "$(config 1)"; }
# Waits until n1 has taken three more backups, which is more than it keeps.
three_more() {
    local count
    count=$(grep -c 'backup taken and verified' prod/agent-n1.log)
    has_more() { [ "$(grep -c 'backup taken and verified' prod/agent-n1.log)" -gt $((count + 3)) ]; }
    eventually has_more
}
start_daemons
start_members 1 2 3
for n in $(seq 5); do write 1 "key/$n"; done
eventually lists '[.backups[] | select(.verified and .position == "6").member] | unique | length == 3'

save_commands 1 2 3
for n in 1 2 3; do kill_member "$n"; done
rm -r prod/agent-n?/member/member
for n in 1 2 3; do run_member "$n"; done
eventually lists '.problems | length == 3'
three_more
# shellcheck disable=SC2016 # It is a variable of jq.
lists '.suggested as $it | .backups[] | select(.digest == $it) | .position == "6" and .held'
BACKUP=$(jq -r .suggested answer.json)
tells() { quorate "$@" > said 2>&1 || true; has 'fell from position 6 to 1'; }
eventually tells status
eventually tells doctor

# The restore ends the problem, and the held backups stay until they are released.
for n in 2 3; do quorate agent hold --reason test --wait --config "$(config "$n")"; done
# A stop counts only once nobody has seen the member for a while.
eventually says . confirmed quorate proposal create declare-dead --survivor n1 --dead n2=stop --dead n3=stop \
    --param "backup=$BACKUP" --accept-loss any --reason test --approve
last_id
says effective decide
holds_all 1
eventually lists 'all(.problems[]; contains("of n1") | not)'
lists 'any(.backups[]; .member == "n1" and .held)'
for n in n1 n2 n3; do says released quorate data release --member "$n" --config "$(config 1)"; done
eventually lists '.problems == [] and ([.backups[] | select(.member == "n1")] | length == 2)'
echo passed
