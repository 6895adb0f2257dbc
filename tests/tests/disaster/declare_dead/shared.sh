# shellcheck shell=bash
# Two of three shared hosts are lost. Each machine is a directory, and each operator signs with one key.
# After the page's line, only printed lines run, and only the files that they name are copied.

# Starts a line of declare-dead in the background on the machine $1. Its reports go to `reports`.
type_at() {
    echo "typed: $*"
    (
        cd "$1" || exit
        [[ $1 == ana || $1 == ben ]] || unset QUORATE_CONFIG
        exec "${@:2}" -o jsonl >> ../reports 2>> "../$1.log"
    ) &
    PIDS[$1]=$!
}

# Copies the newest file named $1 to the machine $2.
copy_to() {
    local file newest=
    for file in {ana,ben,host1,new-n2,new-n3}/"$1"; do
        if [ -e "$file" ] && [[ -z $newest || $file -nt $newest ]]; then newest=$file; fi
    done
    [ -n "$newest" ] && { [ "$newest" = "$2/$1" ] || cp "$newest" "$2/$1"; }
}

# Takes one step of a report, given as JSON.
take() {
    local on name machine file words n
    read -r on name < <(jq -r '"\(.on) \(.name // "ana")"' <<< "$1")
    case $on in
        operator) machine=$name ;;
        survivor) machine=host1 ;;
        new-host) machine=new-$name ;;
        *) return ;;
    esac
    # The third operator is away.
    [ "$machine" != chen ] || return 0
    for file in $(jq -r '.copy[]' <<< "$1"); do
        # An optional line may name a file that has been used up.
        if jq -e .optional <<< "$1"; then copy_to "$file" "$machine" || true; else eventually copy_to "$file" "$machine"; fi
    done
    if jq -e .optional <<< "$1"; then return; fi
    mapfile -t words < <(jq -r '.arguments[], .answers[]' <<< "$1")
    words=("${words[@]/#\/etc\/quorate\//}")
    if [ "$on" = new-host ]; then
        n=${name#n}
        words=("${words[@]/%HOST:PORT/$(address "$n")}")
        words=("${words[@]/#HOST/$(at $((26 + 2 * n)))}")
    fi
    if [ "${words[2]}" = run ]; then
        echo "typed: $machine ${words[*]}"
        start "$machine/${words[4]}"
    else
        type_at "$machine" "${words[@]}"
    fi
}

# shellcheck disable=SC2119 # It takes the charter of `init` as it is.
found
export QUORATE_CONFIG=$PWD/prod/config.toml
write 2 before
sleep 5
power_off host2 host3
rm -r host2 host3
mkdir ana ben new-n2 new-n3
# `stop_all` finds the members below these names.
for n in 2 3; do ln -s "new-n$n/quorate-n$n" "host$n"; done
touch reports

type_at ana quorate declare-dead kv
# shellcheck disable=SC2034 # The prelude uses it.
WAIT_SECONDS=400
for ((line = 1; ; line++)); do
    eventually awk -v line="$line" 'NR == line { print; found = 1 } END { exit !found }' reports > report
    cat report
    stage=$(jq -r .stage report)
    [[ $stage != failed && $stage != advice ]] || exit 1
    [ "$stage" != "done" ] || break
    if [ "$stage" = new-hosts ]; then
        etcd_at 1 put after 'value of after'
        echo after >> acknowledged
    fi
    mapfile -t steps < <(jq -c '.next[]' report)
    for step in "${steps[@]}"; do take "$step"; done
done
for machine in ana ben host1 new-n2 new-n3; do
    wait "${PIDS[$machine]}"
    unset "PIDS[$machine]"
done

write 3 grown
for n in 1 2 3; do holds_all "$n"; done
[ "$(etcd_at 1 member list | grep -c ', started,.*false$')" = 3 ]
eventually has_two_followers
audit
eventually exits 7 quorate declare-dead kv
echo passed
