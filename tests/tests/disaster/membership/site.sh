# shellcheck shell=bash
# Functions for the scripts of this folder.

PAGE=add-replace-remove

# page HEADING HOST DIRECTORY SED…: runs the commands under a heading, with that directory as the host's machine.
page() {
    follow "$PAGE" "$1" "s/^sudo quorate up/ask_to_join $2 $3/" \
        "s/^quorate apply\$/apply_file; take_grant $2 $3/" "${@:4}"
}

# Gives n3 a new machine, `host3`, at other addresses.
move_n3() {
    stop prod/agent-n3
    rm -r prod/agent-n3
    set_keys cluster.kv.members "n3=$(at 26)"
    page 'Replace a host' n3 host3 '/rejoin/d'
    start host3/agent/agent.toml
}

# Proposes the rejoin of n3 as the how-to does, and sets ID.
propose_rejoin() {
    eventually reports n3 down
    quorate automation resume --reason 'n3 may rejoin'
    follow "$PAGE" 'Replace a host' '/rejoin/!d' 's/.*/eventually & -o json > proposal.json/'
    # shellcheck disable=SC2034 # The scripts use it.
    ID=$(jq -r 'first(.. | .id? | strings)' proposal.json)
}

# describe COUNT [PARTY-PREFIX]: begins a file with that many shared hosts, in which each may be a party with its operator.
describe() {
    local n
    TOML=quorate.toml
    echo "network = \"$NETWORK\"" > "$TOML"
    set_keys cluster.kv 'command=theirs {member}'
    for ((n = 1; n <= $1; n++)); do
        set_keys cluster.kv.members "n$n=$(address "$n")"
        set_keys "host.n$n" address=127.0.0.1 "coordinator=$((PORT + 2 * n))" "agent_port=$((PORT + 30 + n))" "party=${2:+$2$n}"
        [ $# = 1 ] || set_keys "operator.$2$n" "party=$2$n"
    done
}

# Runs `apply` as the operator $1 before any coordinator runs. The signatures and grants are files in `round`.
sign_first() {
    mkdir -p round
    apply_as "$1" --out round/first.charter "--confirm=$NETWORK" --timeout 1s "${@:2}"
}

# Runs a command while the file has the edit in the first argument.
with_edit() {
    local status=0
    cp "$TOML" unedited.toml
    eval "$1"
    "${@:2}" || status=$?
    cp unedited.toml "$TOML"
    return "$status"
}

# Prints a value of a table of the file.
value_of() { awk -v header="[$1]" -v key="$2" '/^\[/ { inside = $0 == header } inside && $1 == key { print $3 }' "$TOML" | tr -d '"'; }

# Prints the request line of the request in the file $1.
line_of() { echo "quorate-request:v1:sha256:$(printf '%064d' 0):$(basenc --base64url --wrap=0 "$1" | tr -d =)"; }
