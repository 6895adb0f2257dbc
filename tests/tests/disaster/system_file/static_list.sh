# shellcheck shell=bash
# Each member reads its list from a file outside its data, and only when it starts. It also has a second
# data directory.

cat > store.toml << END
data = "$PWD/{member}'\$(x);*"
command = "cp {config} {data}/voters && exec store run {data} {port}"
probe = "store ping {host} {port}"
directories.other_data = "echo $PWD/{member}.wal"

[values]
n1.config = "$PWD/1.list"
n2.config = "$PWD/2.list"
n3.config = "$PWD/3.list"

[read]
running = "store state {data} {port}"
stopped_position = "wc -l < {data}/log"

[alone]
before = "echo {port} > {config}"
detect = "echo {port} | cmp -s - {config}"

[relist]
entry = "{port}"
is_current = "echo {list} | cmp -s - {config}"
update = "echo {list} > {config} && test ! -e $PWD/{member}.stalls"

[join]
before = "cp $PWD/port-{survivor_port}/log {data}"
# With the file "fail", the joining member crashes once the survivor counts on it.
after = '''
test -e $PWD/fail || exit 0
grep -qx {port} $PWD/port-{survivor_port}/voters && read -r pid _ < data/member.pid && kill "\$pid"
exit 1'''
END
for n in 1 2 3; do
    mkdir "$(data "$n")" "n$n.wal"
    echo founded | tee "$(data "$n")/log" > "n$n.wal/segment"
    { port 1; port 2; port 3; } > "$n.list"
done
# Without [relist], a list for the joining member alone gets a warning.
sed -e '/^\[relist/,/^$/d' -e '/^\[join/,$c [join]\nbefore = "echo {hosts} > {config}"' store.toml > fixed.toml
says 'cannot grow back without .relist.' quorate init fixed --network "$NETWORK" --cluster kv \
    --system fixed.toml --members "$(members)"

init --system store.toml --members "$(members)"
many_actions
no_automation
start_daemons
eventually voters 1 2 3
start_members 1 2 3
eventually reported 1 3
hold 3
hold 2
declare_n1
decide
compgen -G "prod/agent-n1/data/copies/other-data$(pwd -P)/n1.wal/*/data/segment"

# The only member starts again with the list that its declaration wrote.
kill_member 1
start_members 1
eventually put 1 alone

# Succeeds if the running member $1 has $2 voters.
counts() { [ "$(wc -l < "$(data "$1")/voters")" = "$2" ]; }

# A failed rejoin gives the survivor its quorum back.
touch fail
rejoin 2
if decide; then exit 1; fi
recorded 2 'the member has ended'
eventually counts 1 1
eventually put 1 again
rm fail
test ! -e n2.wal/segment
compgen -G "prod/agent-n2/data/copies/other-data$(pwd -P)/n2.wal/*/data/segment"

rejoin 2
decide
eventually counts 1 2
eventually store ping 127.0.0.1 "$(port 1)"

# The agent of n2 writes the new list, but ends before it has restarted its member.
touch n2.stalls
rejoin 3
decide
eventually says 'has yet to follow the newest rejoin' quorate status
kill_daemon prod/agent-n2
counts 2 2
rm n2.stalls
start_agents 2
for n in 1 2 3; do
    eventually counts "$n" 3
    eventually store ping 127.0.0.1 "$(port "$n")"
done
put 3 grown
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded alone again grown' ]; done

# Now the same list would found a second cluster.
port 1 > 1.list
refused 'would start n1 alone' quorate gate --config "$(config 1)" -- true
quorate doctor > said || true
has 'own list of members differs'
echo passed
