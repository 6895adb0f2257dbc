# shellcheck shell=bash
# The commands of the how-to, on an etcd without any mode.

init_etcd
start_etcd
write 1 before

refused 'configure .adapter.modes.NAME.' \
    quorate proposal create halt cluster:kv --param for-ms=60000 --reason test --confirm
follow troubleshooting 'Halt a cluster'
for n in 1 2 3; do refused . etcd_at "$n" get before; done
eventually holds '.readings[0].verdict.cause == "halted" and (.recovery // []) == []' status
exits 0 quorate status
has 'cluster:kv is halted by decision 1, on n1, n2, n3.*proposal create resume cluster:kv'

stop prod/agent-n{1,2,3} prod/coordinator-{1,2,3}
start_daemons
eventually voters 1 2 3
refused 'n1 is halted since .*, by decision 1' start_member 1

eventually holds '.readings[0].verdict.cause == "halted"' status
follow troubleshooting 'Resume a halted cluster'
holds_all 1
write 3 after
eventually quorate status --check
decisions 2
echo passed
