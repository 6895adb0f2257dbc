# shellcheck shell=bash
# The coordinators are restored, and an agent is then pinned to the new incarnation's charter. Its member
# is a fake: a folder with a height.

init --members "$(members)"
no_automation
mkdir files store
echo 9 > files/height
cp -r "$ROOT/tests/fixtures/member-backup/kv" store/
cat >> "$(config 1)" << END

[adapter.data]
directory = "$PWD/files"
store = "$PWD/store"
position = ["cat", "$PWD/files/height"]
check = ["sh", "-c", 'test -s "\$QUORATE_DIR/height"']
every_ms = 1000
keep = 1
END
lists() { holds "$1" data list --config "$(config 1)"; }
back_up 1
lists '.backups | length == 2'
NAME=$(jq -r '.backups[0].deployment' answer.json)

start_coordinators
eventually voters 1 2 3
eventually quorate backup create log.backup --config prod/coordinator-1/coordinator.toml
stop prod/coordinator-{1,2,3}
rm -r prod/coordinator-?/data
quorate recover collect --backup log.backup --config prod/coordinator-1/coordinator.toml --out collection
quorate recover plan collection --no-declaration --reason restored --out recovery.plan
for who in ana ben; do confirmed quorate sign recovery.plan --context "$who"; done
quorate recover apply recovery.plan --config prod/coordinator-1/coordinator.toml
start prod/coordinator-1/coordinator.toml
eventually quorate charter show --note > prod/agent-n1/charter.leaf
grep -a '^origin .*/2-' prod/agent-n1/charter.leaf

refused 'start its agent' quorate data backup --config "$(config 1)"
start_agents 1
# Its own earlier backup expires, and the one that names no deployment stays until it is released.
eventually lists "(.backups | map(.deployment)) == [\"$NAME\", null] and .backups[0].digest != \"$BACKUP\""
lists '.otherDeployments == []'
says released quorate data release --unnamed --config "$(config 1)"
eventually lists "(.backups | map(.deployment)) == [\"$NAME\"]"
eventually test ! -e store/kv/n1@1798289432335.tar.zst
echo passed
