# shellcheck shell=bash
# Operators on their own machines. Each is a directory with one key and the client's files.

# Gives these operators their machines, and destroys the directory of `init`.
separate_machines() {
    local who
    for who; do
        mkdir -p "$who/operators"
        cp -a "prod/operators/$who" "$who/operators"
        cp prod/charter.leaf "$who"
        sed "s/^default = .*/default = \"$who\"/" prod/config.toml > "$who/config.toml"
    done
    find prod -mindepth 1 ! -path prod/charter.leaf -delete
    export QUORATE_CONFIG=$PWD/$1/config.toml
}

# Becomes a command on the machine $1.
enter() {
    cd "$1" || exit
    unset QUORATE_CONFIG
    [ ! -f config.toml ] || export QUORATE_CONFIG=config.toml
    exec "${@:2}"
}

on_machine() { (enter "$@"); }

# Starts a command on the machine $1, whose screen is $1.log. `finish` waits for its success.
begin() {
    : > "$1.log"
    enter "$@" >> "$1.log" 2>&1 &
    PIDS[$1]=$!
}

# Like `begin`, for the line $2 in a terminal.
begin_at_terminal() {
    rm -f "$1.keys"
    mkfifo "$1.keys"
    : > "$1.log"
    NO_COLOR=1 enter "$1" script -qefc "exec $2" /dev/null <> "$1.keys" >> "$1.log" 2>&1 &
    PIDS[$1]=$!
}

# Waits until the screen of the machine $1 matches $2.
shows() { POLL_SECONDS=0.3 eventually grep -qE "$2" "$1.log"; }

# Types the line $3 on the machine $1, once it shows the prompt $2.
answer() {
    shows "$1" "$2"
    echo "$3" > "$1.keys"
}

finish() {
    local machine
    for machine; do
        wait "${PIDS[$machine]}"
        unset "PIDS[$machine]"
    done
}
