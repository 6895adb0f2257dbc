# shellcheck shell=bash
# The joint restart of docs/how-to/force-a-view-change.md.
# The new release is neo-go with a byte more, and org4 prepares another byte.

EXAMPLE=$ROOT/deploy/chain-restart

# page HEADING NUMBER SED…: runs the commands under that heading as that party.
page() { follow force-a-view-change "$1" "s|/usr/share/quorate/chain-restart|$EXAMPLE|" "s/org1/org$2/g" "${@:3}"; }
values() { page 'Agree on the values' "$1" '/restart values/!d' "s/&& /&ip netns exec org$1 /"; }
node_config() { if [ "$1" = 2 ]; then echo own.yml; else echo "n$1.yml"; fi; }
process() { echo "/proc/$(awk '{ print $1; exit }' "org$1/agent/data/member.pid")"; }
runs() { [ -e "$(process "$1")/cwd" ]; }
commits() { sed -En 's/.*sending Commit.*"height": ([0-9]+).*/\1/p' "org$1/agent/data/member.log"; }

for n in 1 2 3 4; do
    page 'Prepare each host' "$n"
    mkdir "org$n/bin"
    ln -s "$(command -v neo-go)" "org$n/bin/neo-go"
    sed -Ei -e "s|^(PROGRAM\|PREPARED)=/srv/neo|\1=$PWD/org$n/bin|" -e "s|^DATABASE=.*|DATABASE=$PWD/chain/n$n.db|" \
        -e "s|^NODE_CONFIG=.*|NODE_CONFIG=$PWD/chain/$(node_config "$n")|" "org$n/agent/chain-restart.conf"
    [ "$n" = 2 ] || sed -i "s/^RPC=127.0.0.1/RPC=10.0.0.$n/" "org$n/agent/chain-restart.conf"
    sed -i "s|/usr/share/quorate/chain-restart|$EXAMPLE|" "org$n/agent/agent.toml"
done
printf '\n[consent.kinds]\nhalt = "allow"\n' >> org4/agent/agent.toml
for n in 1 2 3 4; do
    kill_daemon "org$n/agent"
    PATH=$PWD/org$n/bin:$PATH start "org$n/agent/agent.toml"
done
eventually quorate status --check

page 'Halt the chain' 1
for n in 1 2 3 4; do
    refused . runs "$n"
    { cat "$(command -v neo-go)" && echo "$((n == 4))"; } > "org$n/bin/neo-go.next"
    chmod +x "org$n/bin/neo-go.next"
    commits "$n" > "before$n"
    echo "$(values "$n") $n" >> all-values
done
read -r HEIGHT STATE _ best < <(sed -E 's/[a-z]+=//g' all-values | sort -rn)
PROGRAM=$(sha256sum < org1/bin/neo-go.next | cut -d ' ' -f 1)
for n in 1 2 3 4; do
    (cd chain && ln -sfn ../docs docs && page 'Agree on the values' "$n" '/ db /!d' \
        "/dump/s/n1.yml/$(node_config "$best")/" "/restore/s/n2.yml/$(node_config "$n")/")
done

# A host checks the height and the state too.
checks() {
    (cd org1/agent && QUORATE_PARAM_HEIGHT=$1 QUORATE_PARAM_STATE=$2 QUORATE_PARAM_PROGRAM=$PROGRAM ip netns exec org1 "$EXAMPLE/restart" check)
}
refused "is at height $HEIGHT, and not" checks $((HEIGHT - 1)) "$STATE"
refused "the state at height $HEIGHT begins with ${STATE:0:12}" checks "$HEIGHT" "0x$PROGRAM"
# It also refuses to sign a block twice.
cp org1/agent/chain-restart.conf own.conf
echo "last_signed() { echo $((HEIGHT + 1)); }" >> org1/agent/chain-restart.conf
refused "may have signed block $((HEIGHT + 1))" checks "$HEIGHT" "$STATE"
cp own.conf org1/agent/chain-restart.conf
# Rarely, the halt falls between the commits of one block. The parties must then accept that in the vote.
again=
! grep -qx "$((HEIGHT + 1))" before[1-3] || again=$((HEIGHT + 1))

# Three parties have voted, but only two hosts are ready.
vote() { page Restart "$1" "s/--ready/${again:+sign-again=$again} &/" "s|\$| --client-config org$1/operator/config.toml ${2:-}|"; }
for n in 4 1 2; do vote "$n" --no-wait; done
id=$(quorate proposal list -o json | jq -r '.proposals[] | select(.kind == "run") | .id')
wrong="the prepared program has a digest that begins with $(sha256sum < org4/bin/neo-go.next | cut -c 1-12)"
eventually says "$wrong" by 4 proposal show "$id"
decisions 1
for n in 1 2 3 4; do refused . runs "$n"; done

says 'succeeded on 3 of' vote 3
for n in 1 2 3; do
    cmp "$(process "$n")/exe" org1/bin/neo-go.next
    [ "$(grep 'node started' "org$n/agent/data/member.log" | tail -n 1 | grep -oP '"blockHeight": \K\d+')" = "$HEIGHT" ]
done
says "$wrong" by 4 decision show 2
refused . runs 4
refused 'n4 is halted' ip netns exec org4 quorate agent start-member --config org4/agent/agent.toml
eventually says 'is halted by decision 1, on n4\.' quorate status

# No validator has signed twice. Only a vote with `sign-again` allows that, for one height.
for n in 1 2 3; do
    commits "$n" | tail -n "+$(($(wc -l < "before$n") + 1))" > "after$n"
    [ "$(sort -n "after$n" | head -n 1)" -gt "$HEIGHT" ]
    [ -z "$(grep -vx "$again" "before$n" | sort - "after$n" | uniq -d)" ]
done
commits 4 | cmp - before4
echo passed
