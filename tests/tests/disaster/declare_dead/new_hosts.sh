# shellcheck shell=bash
# Functions for growing back from one shared host. Each new host is a directory.

end_new_hosts() {
    local file
    for file in new?/{*.pid,agent/data/member.pid}; do end_process "$file" KILL || true; done
}
trap 'stop_all; end_new_hosts' EXIT

# Loses hosts 2 and 3, and recovers. The file `printed` then has the commands for the new hosts.
lose_and_recover() {
    power_off host2 host3
    rm -r host2 host3
    eventually exits 4 quorate status
    local recover=(quorate declare-dead kv --suspend --stays-off 'n2,n3' --confirm=kv --wait=3m)
    begin ana "${recover[@]}"
    eventually grep -q "On ben's machine" ana.log
    begin ben "${recover[@]}"
    finish ana ben
    write 1 after
    cp ana.log printed
}

# Gives the machine $1 ana's file, and runs the printed command there for the host $2, with any further options.
up_on() {
    grep -A 4 "On the new host of $2" printed | grep -x '  sudo quorate up' > /dev/null
    mkdir -p "$1"
    cp ana/quorate.toml "$1"
    on_machine "$1" quorate up --host "$2" --into . "${@:3}"
}

# Like `up_on`. It leaves the host waiting, and prints its fingerprint.
knock() { up_on "$@" --no-wait -o json | jq -er .fingerprint; }
