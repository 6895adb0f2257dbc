# shellcheck shell=bash
# The verdict from before the first start until two of three hosts are lost with their coordinators.

# Succeeds if `status --check` exits with $1, and its page begins with $2.
verdict() { exits "$1" quorate status --check --timeout 3s && has "^$2"; }

install_hosts
boot host1 host2 host3
eventually verdict 12 '✖ kv is not serving: it has not been started yet'
has 'next quorate system start --cluster kv'
if has 'declare-dead'; then exit 1; fi

for n in 1 2 3; do eventually start_member_of "host$n"; done
write 1 first
eventually verdict 0 '✔ kv is serving: 3 of 3 members work'

power_off host3
eventually verdict 10 '● kv is degraded: it runs with 2 of 3 members: n3 does not answer'

power_off host2
lost='✖ kv may not be serving: coordinator 1 cannot reach n2, n3'
eventually verdict 12 "$lost"
eventually exits 4 quorate status --timeout 3s
has "^$lost. since .* next Start the silent hosts.* Only if they are lost: power them off.* quorate declare-dead kv .*NO_QUORUM"
echo passed
