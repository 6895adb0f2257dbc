# shellcheck shell=bash
# Functions for growing back from one shared host. Each new host is a directory.

end_new_hosts() {
    local file
    for file in new?/quorate-n?/{*.pid,agent/data/member.pid}; do end_process "$file" KILL || true; done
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

# Prints the command for the new host of member number $1, at a new address.
host_command() {
    grep -E "^ +quorate declare-dead kv --join n$1=" printed |
        sed "s/HOST:PORT/$(address $(($1 + 2)))/; s/HOST/$(at $((26 + 2 * $1)))/; s/\$/ --no-install --wait=3m/"
}
