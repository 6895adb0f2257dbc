# shellcheck shell=bash
# A second and a third cluster join, the third with the member names of the first.

# Adds the cluster $1 with the members n1 to n3, and their requests. Its agents' ports begin at $2.
add_cluster() {
    local n
    set_keys "cluster.$1" "agent_port=$2"
    set_keys "cluster.$1.members" "n1=$(at 35)" "n2=$(at 36)" "n3=$(at 37)"
    for n in n1 n2 n3; do set_keys "host.$1-$n" address=127.0.0.1 "member=$1/$n"; done
    for n in n1 n2 n3; do ask_to_join "$1-$n" "$1-$n"; done
}

deploy
refused 'no cluster lists the member db/d1' with_edit 'set_keys host.early address=127.0.0.1 member=db/d1' apply_file
example "$PAGE" 'Add a cluster' "s/10.0.1.([123]):5432/$(at 30)+\\1/g" 's/10.0.1.[123]/127.0.0.1/' |
    sed "s/$(at 30)+1/$(at 31)/; s/$(at 30)+2/$(at 32)/; s/$(at 30)+3/$(at 33)/" >> "$TOML"
set_keys cluster.db "agent_port=$((PORT + 10))"
for member in d1 d2; do ask_to_join "$member" "$member"; done
refused 'the host d3 has no key for its agent' apply_file
ask_to_join d3 d3
apply_file
for member in d1 d2 d3; do
    take_grant "$member" "$member"
    start "$member/agent/agent.toml"
done
for member in d1 d2 d3; do eventually reports "$member" down --cluster db; done
says 'rule db min-healthy 2' quorate charter show --text
follows_the_log d1/agent
eventually quorate gate --config d1/agent/agent.toml -- true

refused 'write member = "kv/n1"' with_edit "set_keys cluster.cache.members n1=$(at 35); set_keys host.n1 member=" apply_file
for n in 1 2 3; do set_keys "host.n$n" "member=kv/n$n"; done
add_cluster cache $((PORT + 13))
apply_file
take_grant cache-n1 cache-n1
grep -F "$NETWORK/agent/cache-n1" cache-n1/agent/agent.toml
start cache-n1/agent/agent.toml
eventually reports cache-n1 down --cluster cache

# The eleventh cluster doubles the default global budget. These agents never start.
says 'global 4 600000 0' quorate charter show --text
for more in c{4..11}; do add_cluster "$more" $((PORT + 13)); done
apply_file
eventually says 'global 8 300000 0' quorate charter show --text

drop_tables cluster.cache host.cache-n{1,2,3}
apply_file
quorate charter show --text > charter.text
if grep -w cache charter.text; then false; fi
echo passed
