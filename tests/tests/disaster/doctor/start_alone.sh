# shellcheck shell=bash
# Each member of a running etcd starts alone on a copy, and the real cluster stays as it is.

init_etcd
start_etcd
eventually says 'NOT TRIED declare-dead:agent/n1 .*sudo quorate drill recovery.*Recovery not tried' quorate doctor
member=$(pid_of 1)
for n in 1 2 3; do
    follow check-readiness 'Rehearse a recovery' "s|^sudo (.*)|\1 --config $(config "$n")|" | tee "rehearsed$n"
done
grep -xF "$(< rehearsed1)" docs/how-to/check-readiness.md
eventually says 'Ready to recover' quorate doctor --ignore member-backups
[ "$(pid_of 1)" = "$member" ]
[ "$(etcd_at 1 member list | wc -l)" = 3 ]
etcd_at 1 get first -w json | jq -e '.header.revision == 2'
echo passed
