# shellcheck shell=bash
# The manual's route on a running etcd with shared hosts. The pages show what these commands print.

# Runs a command at a terminal. The other arguments are pairs of a prompt's end and its answer.
answering() {
    local screen=screen-$BASHPID
    : > "$screen"
    (
        set +x
        shift
        while [ $# -gt 0 ]; do
            eventually grep -qF -e "$1" "$screen"
            echo "$2"
            shift 2
        done
        # The end of its input would end the command.
        until [ -e "$screen.done" ]; do sleep 1; done
    ) | (
        trap 'touch "$screen.done"' EXIT
        NO_COLOR=1 script --quiet --return --flush --command "$1" "$screen"
    )
}

running_cluster --shared-hosts
watch_it
eventually says 'kv is serving' quorate status
quorate doctor || true

for n in 1 2 3; do exits 0 arm "$n"; done
quorate system arm "${KEYS[@]}"
eventually exits 0 quorate status --check

quorate agent hold --config "$(config 3)" --reason 'new disk' --wait
# The verdict can trail the table of members by a moment.
eventually status_says 'kv is degraded: it runs with 2 of 3 members: n3 is stopped'
quorate agent release --config "$(config 3)" --wait
eventually start_member 3
eventually exits 0 quorate status --check

write 1 last
sleep 5
stop prod/{agent-n,coordinator-}{2,3}
eventually status_says 'declare-dead kv'
answering 'quorate declare-dead kv' '[y/N]' y 'type their names' 'n2,n3 stays-off' > ana.log &
PIDS["ana"]=$!
eventually grep -q "On ben's machine" ana.log
answering 'quorate declare-dead kv --context ben' 'type their names' 'n2,n3 stays-off'
wait "${PIDS["ana"]}"
cat ana.log
write 1 after
holds_all 1
echo passed
