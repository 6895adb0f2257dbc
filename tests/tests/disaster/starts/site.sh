# shellcheck shell=bash
# A deployment of three FAKE members (fake.py) with the charter that `init` writes.

FAKE=("$(python3 -c 'import sys; print(sys.executable)')" -S "$ROOT/tests/tests/disaster/starts/fake.py")

words() { jq -cn '$ARGS.positional' --args -- "$@"; }

# The arguments are sed scripts that edit the first charter.
# shellcheck disable=SC2120 # Most tests have none.
deploy_fakes() {
    local n ports
    ports=$(port 1),$(port 2),$(port 3)
    init --adapter exec --members "$(members)"
    [ $# = 0 ] || amend_first_charter "$@"
    for n in 1 2 3; do
        mkdir "n$n"
        cat >> "$(config "$n")" << END

[member_process]
command = $(words "$(command -v quorate)" gate --config "$PWD/$(config "$n")" --alone-argument=--alone -- \
            "${FAKE[@]}" member "$PWD/n$n" "$(port "$n")" "$ports")
pid_file = "data/member.pid"
log_file = "data/member.log"

[gate]
directory = "$PWD/n$n"

[adapter.exec]
command = $(words "${FAKE[@]}" adapter "$PWD/n$n" "$(port "$n")")
kinds = ["declare-dead"]
readings = true

[adapter.exec.start_alone]
forensic_dir = "$PWD/copies$n"
first_start = true
cold_start = true
END
    done
    start_daemons
}

ask() { "${FAKE[@]}" ask "$(port "$1")" "$2"; }
serves() { ask "$1" state | jq -e .serves; }

# Writes a key through a member. `keeps_all` expects it from then on.
put() {
    ask "$1" "write $2" | jq -e .serves
    echo "$2" >> acknowledged
}

keeps_all() {
    local n key
    for n; do
        eventually serves "$n"
        while read -r key; do grep -qx "$key" "n$n/log"; done < acknowledged
    done
}

# Cuts the power of these members' hosts.
cut_power() { local n; for n; do stop "prod/agent-n$n"; done; }

advises() { eventually holds "[.recovery[].next[].command] | index(\"$1\")" status; }

# Succeeds if no hold, tombstone or open proposal is left.
is_tidy() {
    holds '.clusters[0] | (.openProposals // 0) == 0 and ([.members[].tombstonedBy // ""] | add) == ""' status &&
        ! compgen -G 'prod/agent-n?/data/gate.held'
}
