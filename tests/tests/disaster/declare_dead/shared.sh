# shellcheck shell=bash
# Two of three shared hosts are lost. Each machine is a directory, and each operator signs with one key.
# After the page's line, only printed lines run.

# shellcheck disable=SC2119 # It takes the charter of `init` as it is.
found
export QUORATE_CONFIG=$PWD/prod/config.toml
write 2 before
sleep 5
power_off host2 host3
rm -r host2 host3
mkdir ana ben new-n2 new-n3
end_new_hosts() { for file in new-n?/*.pid; do end_process "$file" KILL || true; done; }
trap 'stop_all; end_new_hosts' EXIT

type_at ana quorate declare-dead kv
# shellcheck disable=SC2034 # The prelude uses it.
WAIT_SECONDS=400
next_report
until [ "$STAGE" = "done" ]; do
    if [ "$STAGE" = new-hosts ]; then
        etcd_at 1 put after 'value of after'
        echo after >> acknowledged
    fi
    # Both operators' runs end by asking for new hosts, and one operator goes on. If that is ben, the
    # amendment's second signer proposes the rejoins, and must not ask ben to start another run.
    if [ "$STAGE" != new-hosts ] || jq -e 'any(.next[]; .name == "ben")' report; then take_steps; fi
    next_report
done
await_runs ana ben new-n2 new-n3

write 3 grown
for n in 1 2 3; do holds_all "$n"; done
[ "$(etcd_at 1 member list | grep -c ', started,.*false$')" = 3 ]
eventually has_two_followers
audit
eventually exits 7 quorate declare-dead kv
echo passed
