# shellcheck shell=bash
# With the default charter, two hosts are lost and replaced. Then all three lose power, and only a
# new one returns.

# Runs the how-to's commands with this host as the survivor, and prints each after a label.
follow_the_how_to() {
    local command commands
    mapfile -t commands < <(sed -n '/^## Recover step by step$/,/^## /s/^\$ //p' docs/how-to/declare-a-cluster-dead.md)
    [ "${#commands[@]}" = 6 ]
    rm -f survivor.collection recovery.plan
    for command in "${commands[@]}"; do
        case $command in
        *status*) command="refused NO_QUORUM $command" ;;
        *collect\ * | *apply*) command="$command $(on "$1")" ;;
        *plan\ survivor*) command="$command $CONFIRM > plan.out" ;;
        *sign\ *) command="$command $CONFIRM" ;;
        esac
        echo "$2: $command"
        eval "$command"
    done
}

overrides() { quorate log entries --from 0 --limit 1000 | grep -c 'override of' || true; }

found
power_off host2 host3
follow_the_how_to host1 first
write 1 between
grow_back 4:2 5:3
write 2 last
holds_all 3
eventually everyone_is_known
[ "$(overrides)" = 0 ]

power_off host1 host4 host5
boot host4
follow_the_how_to host4 typed
planned 'carried over: older agents of kv know all joins'
planned 'would wait for the budget kv/[a-z/]*irreversible'
planned 'would wait for the cooldown'
write 2 after
holds_all 2
[ "$(overrides)" = 1 ]

grow_back 6:1 7:3
[ "$(overrides)" = 1 ]
audit
echo passed
