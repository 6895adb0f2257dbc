# shellcheck shell=bash
# A deployment of three FAKE members (`store`), which a system file describes. Their folders have a name
# that a shell would misread.

# shellcheck disable=SC2034 # The prelude uses it.
POLL_SECONDS=0.3
cc -o listen "$ROOT/tests/tests/disaster/system_file/listen.c"
cp "$ROOT/tests/tests/disaster/system_file/store" .
export PATH=$PWD:$PATH
data() { echo "$PWD/n$1'\$(x);*"; }

# Writes store.toml, with the table [alone] from standard input.
describe() {
    cat > store.toml << END
data = "$PWD/{member}'\$(x);*"
command = "store run {data} {port} $*"
probe = "store ping {host} {port}"
not_copied = ["cache"]

[read]
running = "store state {data} {port}"
stopped_position = "echo read >> {data}.reads; wc -l < {data}/log"

[first]
arguments = ["--found"]

[join]
on_survivor = "store add {survivor_port} {port}"
keeps_data = true

[alone]
$(cat)
END
}

# Deploys store.toml with these further options, and founds the cluster.
# shellcheck disable=SC2120 # The options are optional.
found() {
    says 'quorate system start' init --system store.toml --members "$(members)" "$@"
    many_actions
    no_automation
    start_daemons
    eventually voters 1 2 3
    eventually quorate system start --wait
    DECISION=1
}

put() { store put "$(data "$1")" "$2"; }
log_of() { xargs < "$(data "$1")/log"; }
hold() { eventually quorate agent hold --config "$(config "$1")" --reason test --wait; }

opens() { propose "$@" && [ -n "$ID" ]; }

# Proposes to declare n2 and n3 dead by their signed stops, which spares the waits.
declare_n1() { eventually opens declare-dead --survivor n1 --dead n2=stop --dead n3=stop "$@"; }

rejoin() { eventually opens rejoin "member:n$1"; }

# Succeeds if the record of the last decision, by the agent of member $1, matches $2.
recorded() { says "$2" cat prod/agent-n"$1"/data/evidence/kv/"$DECISION"-*.json; }

# Gives n3 the new host `host3`, with an empty disk, and waits until its agent has verified the log.
replace_n3() {
    stop prod/agent-n3
    mv "$(data 3)" lost-disk
    mkdir "$(data 3)"
    set_keys host.n3 "agent_port=$((PORT + 14))"
    admit n3 host3
    sed -i '1i automation = "off"' host3/agent/agent.toml
    start host3/agent/agent.toml
    eventually test -e host3/agent/data/gate.state
}

on_host3() { quorate agent "$@" --config host3/agent/agent.toml; }

# Succeeds if a command that `status` prints contains $1.
advises() { holds "any(.recovery[]?.next[]?.command; contains(\"$1\"))" status; }
