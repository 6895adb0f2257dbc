# shellcheck shell=bash
# Two of three shared hosts are lost. Two operators each type one command, and nobody visits the survivor.

# Prints the labels of the screen on standard input.
labels() { sed -n '/goes on from one survivor/,/type their names/p' | grep -oP '^[a-z]+( [a-z]+)*(?=  )'; }

board_shows_the_survivor() {
    curl -fsS --cacert reader/ca.pem --cert reader/tls.pem --key reader/tls.key "https://127.0.0.1:$PORT/members" |
        grep -E '^ *<strong>n[123]' > tiles
    cat tiles
    grep -q 'n1.*survives' tiles && [ "$(grep -cE 'n[23].*(unreachable|down)' tiles)" = 2 ]
}

# shellcheck disable=SC2119 # It takes the charter of `init` as it is.
found
mv prod/reader .
separate_machines ana ben
write 2 before
holds_all 1
sleep 5
power_off host2 host3
eventually board_shows_the_survivor

begin_at_terminal ana 'quorate declare-dead kv'
answer ana 'Begin the recovery' y
answer ana 'type their names' 'n2,n3 stays-off'
shows ana "On ben's machine"
begin_at_terminal ben 'quorate declare-dead kv'
answer ben 'type their names' 'n2,n3 stays-off'
finish ana ben
cat ana.log ben.log
etcd_at 1 put after 'value of after'
echo after >> acknowledged
holds_all 1

for who in ana ben; do
    says 'must be off n2 at 127.0.0.1, n3 at 127.0.0.1.*survivor n1 at 127.0.0.1' sed '/type their names/q' "$who.log"
    [ "$(wc -w < said)" -le 350 ]
    if has 'epoch|incarnation|leaf|origin|f = |bump-revision'; then exit 1; fi
    grep 'Cluster kv serves' "$who.log"
done
# The manual shows the first lines of the screen.
labels < "$ROOT/docs/how-to/respond-to-an-outage.md" > documented
[ "$(wc -l < documented)" -ge 6 ]
diff <(labels < ana.log | head -n "$(wc -l < documented)") documented
[ -z "$(find ana ben -name '*.plan*' -o -name '*.collection*')" ]

# Both old hosts boot together: first cut off from the survivor, then beside it.
power_off host1
boot host2 host3
for n in 2 3; do refused . timeout 15 quorate agent start-member --config "host$n/agent/agent.toml"; done
boot host1
eventually start_member_of host1
for n in 2 3; do
    eventually exits 7 start_member_of "host$n"
    ETCDCTL_LIMIT=1s refused . etcd_at "$n" endpoint status
done
write 1 last
holds_all 1
audit
echo passed
