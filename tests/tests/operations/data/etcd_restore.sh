# shellcheck shell=bash
# All three etcd members lose their data. PAGE has the commands of the how-to, which run as written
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

[ "${#PAGE[@]}" = 8 ]
export QUORATE_CONFIG=prod/config.toml
page 0 --port "$PORT" --playbook "$SHIPPED/s35-node-crash.toml" \
    --playbook "$SHIPPED/s17-etcd-all-data-lost.toml" --playbook "$SHIPPED/s18-etcd-expand.toml"
start_daemons
start_members 1 2 3
for n in n1 n2 n3; do eventually has_a_backup "$n"; done
for n in $(seq 20); do etcd_at 1 put "key/$n" "value $n"; done
BEFORE=$(keys 2)

# The survivor restores another member's backup.
eventually says 'position 21' page 1 --config "$(config 2)"
BACKUP=$(awk '$1 == "backup" { print $2 }' said)
for n in 1 2 3; do etcd_at 1 put "late/$n" lost; done
eventually reported 24 3

for n in 1 2 3; do kill_member "$n"; done
rm -r prod/agent-n1/member prod/agent-n3/member
mv prod/agent-n2/member old-disk
says "$BACKUP n2 .* position 21 .* declare-dead .*--survivor.n1 .*backup=$BACKUP" page 2 --config "$(config 1)"
for n in 2 3; do page 3 --config "$(config "$n")"; done
refused 'restore a backup: .quorate data list' quorate proposal create declare-dead --survivor n1 \
    --dead n2=stop --dead n3=stop --reason test --dry-run
refused 'choose a newer backup, or give --accept-loss 3' page 4 --accept-loss 2
says 'the backup is [0-9a-z ]+ old' page 4 --playbook "$SHIPPED/s17-etcd-all-data-lost.toml"
last_id
page 5
says 'effective, accepted data loss: 3' page 6
outcome
[ "$(keys 1)" = "$BEFORE" ]
[ -z "$(etcd_at 1 get --prefix late/)" ]
etcd_at 1 put after restore

# Dead stays dead: an old disk does not start. There is one survivor: no second one is restored.
mv old-disk prod/agent-n2/member
refused 'declared dead' start_member 2
refused 'dead|one-survivor' quorate proposal create declare-dead --survivor n3 --dead n2=attest:off \
    --fenced n1=attest:off --param "backup=$BACKUP" --reason test --dry-run
rm -r prod/agent-n2/member

says . page 7 --playbook "$SHIPPED/s18-etcd-expand.toml"
last_id
says effective decide
propose rejoin member:n3
says effective decide
for n in 2 3; do
    [ "$(keys "$n")" = "$BEFORE" ]
    says restore etcd_at "$n" get after
    grep 'hold ends by itself' "prod/agent-n$n.log"
    [ "$(grep -c 'quorate agent release' "prod/agent-n$n.log")" = 0 ]
done
[ "$(etcd_at 3 member list | grep -c ', started, .*false')" = 3 ]
echo passed
