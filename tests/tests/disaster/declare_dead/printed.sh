# shellcheck shell=bash
# Operators who run only the lines that declare-dead prints. Each machine is a directory.

touch reports
REPORTS_READ=0

# Starts a line of declare-dead in the background on the machine $1. Its reports go to `reports`.
# A machine with namespaces of its own has the program `enter`, which runs a command in them.
type_at() {
    echo "typed: $*"
    (
        cd "$1" || exit
        [[ $1 == ana || $1 == ben ]] || unset QUORATE_CONFIG
        [ ! -x enter ] || set -- "$1" ./enter "${@:2}"
        exec "${@:2}" -o jsonl >> ../reports 2>> "../$1.log"
    ) &
    PIDS[$1]=$!
}

# Takes one step of a report, given as JSON.
take() {
    local on name machine words
    read -r on name < <(jq -r '"\(.on) \(.name // "ana")"' <<< "$1")
    case $on in
        operator) machine=$name ;;
        new-host) machine=new-$name ;;
        *) return ;;
    esac
    # The third operator is away.
    [ "$machine" != chen ] || return 0
    if jq -e .optional <<< "$1"; then return; fi
    mapfile -t words < <(jq -r '.arguments[], .answers[]' <<< "$1")
    if [ "$on" = new-host ]; then
        [ ! -e "$machine/quorate.toml" ] || return 0
        echo "typed: $machine ${words[*]}"
        cp prod/quorate.toml "$machine"
        (cd "$machine" && exec "${words[@]:1}" --host "$name" --into . --wait) >> "$machine.log" 2>&1 &
        PIDS+=(["$machine"]=$!)
        eventually grep -q 'fingerprint = ' "$machine.log"
    else
        # The operators take the fingerprints from the new hosts' screens.
        if [[ " ${words[*]} " != *' --fingerprint '* ]] && compgen -G 'new-*.log' > /dev/null; then
            words+=(--fingerprint "$(grep -ohPm 1 'fingerprint\D*\Ksha256:\w+' new-*.log | paste -sd ,)")
        fi
        type_at "$machine" "${words[@]}"
    fi
}

# Waits for the next report, and sets STAGE. A report of a failure ends the test.
next_report() {
    REPORTS_READ=$((REPORTS_READ + 1))
    eventually awk -v line="$REPORTS_READ" 'NR == line { print; found = 1 } END { exit !found }' reports > report
    cat report
    STAGE=$(jq -r .stage report)
    [[ $STAGE != failed && $STAGE != advice ]] || exit 1
}

# Takes every step of the last report.
take_steps() {
    local step steps
    mapfile -t steps < <(jq -c '.next[]' report)
    for step in "${steps[@]}"; do take "$step"; done
}

# Waits for the last run on each of these machines, which must succeed.
await_runs() {
    local machine
    for machine; do
        wait "${PIDS[$machine]}"
        unset "PIDS[$machine]"
    done
}
