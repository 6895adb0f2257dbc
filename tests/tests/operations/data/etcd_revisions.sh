# shellcheck shell=bash
# No revision is used twice: not by a survivor that lagged, and not by two restores of one backup.

revision() { etcd_at "$1" get first -w json | jq .header.revision; }
hold() { local n; for n; do quorate agent hold --config "$(config "$n")" --reason test --wait; done; }
hash_of() { etcd_at "$1" endpoint hashkv -w json | jq -c '.[0].HashKV | [.header.revision, .hash]'; }
agree() { [ "$(hash_of 1)" = "$(hash_of 2)" ]; }

# A client that resumes its watch after the revision $1 must be told to read everything again.
is_beyond() {
    [ "$(revision 1)" -gt "$1" ]
    refused compacted timeout 20 etcdctl --endpoints "$(address 1)" watch first --rev $(($1 + 1))
}

init_etcd --backup-store store
no_automation
many_actions
amend_first_charter '/^(max-age|rule \* grace|class \* irreversible) /s/ 60000( |$)/ 10000\1/'
# The survivor's store is flushed only every minute, so its last writes are in its log alone.
sed -i '0,/"--name/ s||"--backend-batch-interval=60s", "--name|' prod/agent-n1/etcd.toml
start_etcd
back_up 2
LEASE=$(etcd_at 1 lease grant 3600 | awk '{ print $2 }')
etcd_at 1 put leased value --lease "$LEASE"
# Each of these succeeds only if the one before it has kept its revision.
for n in 1 2 3; do
    last=$(etcd_at 1 get chain -w json | jq '.kvs[0].mod_revision // 0')
    printf 'mod("chain") = "%s"\n\nput chain %s\n\n\n' "$last" "$n" | says SUCCESS etcd_at 1 txn
done
kill_member 1
for n in $(seq 20); do eventually etcd_at 2 put "lost/$n" value; done
SEEN=$(revision 2)
hold 2 3

propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop --accept-loss any
says 'applied, effective' decide
is_beyond "$SEEN"
[ "$(etcd_at 1 get chain --print-value-only)" = 3 ]
says leased etcd_at 1 lease timetolive "$LEASE" --keys

for _ in 1 2; do
    # A member that joins counts the same revisions.
    rm -r prod/agent-n2/member
    eventually propose rejoin member:n2
    says effective decide
    write 2 after
    eventually agree

    SEEN=$(revision 1)
    hold 1 2
    quorate agent release --config "$(config 1)" --wait
    eventually propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop \
        --param "backup=$BACKUP" --accept-loss any
    says 'applied, effective' decide
    is_beyond "$SEEN"
done
echo passed
