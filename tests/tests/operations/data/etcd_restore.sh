# shellcheck shell=bash
# All three etcd members lose their data, and n3 its host. PAGE has the commands of the how-to, which run as written
# except for addresses, TLS, the agent's path and the answers to prompts.

# Runs command number $1 of the page, with more arguments.
page() {
    local typed=${PAGE[$1]}
    typed=${typed/n1=10.0.0.1:2379,n2=10.0.0.2:2379,n3=10.0.0.3:2379/$(members)}
    typed=${typed/--make-certificates/}
    typed=${typed/https:\/\/s3.example.org/$S3}
    typed=${typed/\/etc\/quorate\/s3.credentials/$CREDENTIALS}
    eval "confirmed $typed \"\${@:2}\""
}
keys() { etcd_at "$1" get --prefix key/ | sha256sum; }
has_a_backup() { quorate data list --config "$(config 1)" | grep -E " $1 .* verified"; }

[ "${#PAGE[@]}" = 7 ]
export QUORATE_CONFIG=prod/config.toml
page 5 --port "$PORT" --playbook "$SHIPPED/s35-node-crash.toml" \
    --playbook "$SHIPPED/s17-etcd-all-data-lost.toml" --playbook "$SHIPPED/s18-etcd-expand.toml"
start_daemons
start_members 1 2 3
for n in n1 n2 n3; do eventually has_a_backup "$n"; done
for n in $(seq 20); do etcd_at 1 put "key/$n" "value $n"; done
BEFORE=$(keys 2)

# The survivor restores another member's backup.
eventually says 'position 21' page 6 --config "$(config 2)"
BACKUP=$(awk '$1 == "backup" { print $2 }' said)
for n in 1 2 3; do etcd_at 1 put "late/$n" lost; done
eventually reported 24 3

for n in 1 2; do kill_member "$n"; done
stop prod/agent-n3
rm -r prod/agent-n1/member prod/agent-n3/member
mv prod/agent-n2/member old-disk
eventually holds '.clusters[0].members[2].agentState == "AGENT_STATE_SILENT"' status
says "$BACKUP n2 .* position 21 .* data restore $BACKUP" page 3 --config "$(config 1)"
refused 'restore a backup: .quorate data restore' quorate proposal create declare-dead --survivor n1 \
    --dead n2=attest:off --dead n3=attest:off --reason test --dry-run
# Until a proposal is open, the agents' reports can be too new or too old for the rule `partition-not-death`.
exits 0 quorate proposal create declare-dead --survivor n1 --dead n3=attest:off \
    --fenced n2=stop:decided --param "backup=$BACKUP" --reason test --dry-run \
    --playbook "$SHIPPED/s17-etcd-all-data-lost.toml" || has 'blocked by RULE_REFUSED: rule partition-not-death'
has 'result [^ ]* ?passed .*the backup is [0-9a-z ]+ old'
ANSWERS=(--stays-off n3 --confirm=kv --no-wait)
refused 'your word that these hosts are off: n3' page 4 --confirm=kv
refused 'choose a newer backup, or give --accept-loss 3' page 4 --accept-loss 2 "${ANSWERS[@]}"
says 'the backup is [0-9a-z ]+ old.* needs 1 more vote' page 4 --member n1 "${ANSWERS[@]}"
says 'accepted data loss: 3.*new host of n3.*sudo quorate up.* declare-dead ' page 1 --key=prod/operators/{ben,chen}/key.pem "${ANSWERS[@]}"
# shellcheck disable=SC2034 # The prelude counts the decisions in it.
DECISION=2
[ -z "$(etcd_at 1 get --prefix late/)" ]
etcd_at 1 put after restore

# A lost host's member stays dead, even on an old disk, until its own rejoin.
mv old-disk prod/agent-n3/member
start_agents 3
refused 'declared (n3 )?dead' start_member 3
rm -r prod/agent-n3/member
eventually propose rejoin member:n3 --playbook "$SHIPPED/s18-etcd-expand.toml"
says effective decide
for n in 1 2 3; do
    [ "$(keys "$n")" = "$BEFORE" ]
    says restore etcd_at "$n" get after
done
[ "$(etcd_at 3 member list | grep -c ', started, .*false')" = 3 ]
echo passed
