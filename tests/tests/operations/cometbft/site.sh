#!/bin/bash
# site.sh real|fake SCENARIO: runs a scenario of this folder. It needs network, mount and pid namespaces of its own.
set -euxo pipefail
HERE=$(dirname "$0")
ROOT=$HERE/../../../..
PORT=7700
NODE=$1
# shellcheck source=tests/tests/prelude.sh
source "$ROOT/tests/tests/prelude.sh"
# shellcheck source=tests/tests/operations/cometbft/chain.sh
source "$HERE/chain.sh"
trap stop_all EXIT

start_member() { ip netns exec "n$1" quorate agent start-member --config "$(config "$1")"; }
participating() { holds "[.readings[0].members[] | select(.participating)] | length == $1" status; }
alarms() { holds "[.readings[0].agentAlarms // [] | .[] | .kind + \" \" + .subject] == $1" status; }
blocks_n4() { ip netns exec "n$1" nft list set inet quorate banned4 2> /dev/null | grep -F 192.0.2.4; }

# Guards the chain with what `init` writes, and waits until every node takes part.
guard() {
    local n
    init --adapter cometbft --cometbft-home 'chain/{member}' --hosts 192.0.2.254 --full-nodes n5 \
        --members "$(for n in 1 2 3 4 5; do echo "n$n=192.0.2.$n:26657"; done | paste -sd ,)"
    # Nothing is announced without a sink.
    printf '\n[notify.sinks.script]\ntype = "exec"\ncommand = ["/bin/cat"]\n' | tee -a prod/coordinator-?/coordinator.toml > /dev/null
    start_coordinators
    for n in 1 2 3 4 5; do start_behind "$(config "$n")" ip netns exec "n$n"; done
    start_members 1 2 3 4 5
    eventually is_above 1 0
    eventually participating 5
    eventually holds '.proposals // [] | length == 0' proposal list
}

# shellcheck source=/dev/null # The scenarios are checked on their own.
source "$HERE/$2.sh"
echo passed
