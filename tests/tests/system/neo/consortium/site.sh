# shellcheck shell=bash
# Founds the deployment of docs/how-to/run-a-consortium.md and starts it. The party orgN has the network
# namespace of that name, with the address 10.0.0.N.

mkdir -p /run/netns && mount -t tmpfs none /run/netns
ip link set lo up
ip link add hub up address 02:00:00:00:00:01 type bridge
ip addr add 10.0.0.254/24 dev hub
for n in 1 2 3 4 5; do
    ip netns add "org$n"
    ip link add "org$n" up master hub type veth peer name eth0 netns "org$n"
    ip -n "org$n" addr add "10.0.0.$n/24" dev eth0
    ip -n "org$n" link set eth0 up
    ip -n "org$n" link set lo up
done

start() { start_behind "$1" ip netns exec "${1%%/*}"; }

# by NUMBER ARGUMENT…: runs quorate as that party's operator.
by() { quorate "${@:2}" --client-config "org$1/operator/config.toml"; }

# step HEADING PATTERN SED…: runs the commands under that heading that match the pattern.
step() { follow run-a-consortium "$1" "/$2/!d" "${@:3}"; }

TOML=quorate.toml
FINGERPRINTS=()

# applies NUMBER HEADING OPTION…: runs that heading's `apply` as the party's operator, who has compared all fingerprints.
applies() {
    step "$2" '^quorate apply($| --out)' "s/^quorate apply/apply_as org$1/" \
        "s|\$| --confirm=$NETWORK --no-wait --timeout 1m ${FINGERPRINTS[*]} ${*:3}|"
}

# Runs `up` on the host of party $1, with the remaining options.
up_on() { step 'Found the deployment' 'quorate up' "s|^sudo|ip netns exec org$1|" "s|\$| --into org$1 ${*:2}|"; }

# Opens the door of the host of party $1.
waits() {
    up_on "$1" --no-wait -o json > up.json
    FINGERPRINTS+=("--fingerprint=$(jq -er .fingerprint up.json)")
}

# Completes the folders of party $1, and starts its daemons.
accept_and_start() {
    up_on "$1" --no-start
    start "org$1/coordinator/coordinator.toml"
    start "org$1/agent/agent.toml"
}

# Deletes party $1 from the file.
without() {
    drop_tables "operator.org$1" "host.n$1"
    sed -Ei "s/, n$1 = \"[^\"]*\"//; s/, \"n$1=[^\"]*\"//" "$TOML"
}

bash docs/neo-chain.sh elsewhere 10.0.0.{1,2,3,4}:10332
example run-a-consortium 'Found the deployment' "s|/etc/neo|$PWD/chain|" 's/ +#.*//' > "$TOML"
for n in 1 2 3 4; do
    sed -i "s/KEY$n/$(neo-go wallet dump-keys --wallet "elsewhere/n$n.wallet" | tail -n 1)/" "$TOML"
    set_keys "operator.org$n" "party=org$n"
    set_keys "host.n$n" "address=10.0.0.$n" coordinator=true "party=org$n"
done
for n in 1 2 3 4; do step 'Found the deployment' ' --as ' "s/^quorate apply --as org1/apply_as org$n/"; done
for n in 1 2 3 4; do waits "$n"; done
grep -rl 'PRIVATE KEY' org[1-4]/{.config,agent,coordinator} | xargs sha256sum > keys

# No operator has any node's files. The first two get their certificates after the third has signed.
says '3 of 4 parties decide. They tolerate 1 dishonest party' applies 1 'Found the deployment'
for n in 2 3 4 1 2; do applies "$n" 'Found the deployment'; done
mv elsewhere chain
is_public "$TOML"

# org2 keeps its own start command and node configuration, and binds its RPC to localhost.
sed s/10.0.0.2:10332/127.0.0.1:10332/ chain/n2.yml > chain/own.yml
rm chain/n2.yml
printf '#!/bin/sh\ntouch own-command-ran\nexec neo-go node --config-file own.yml\n' > start-validator
chmod +x start-validator
example run-a-consortium 'Keep your own settings' "s|/usr/local/bin|$PWD|; s|/srv/neo/validator|$PWD/chain/own|" |
    cat "$TOML" - > own.toml
says 'command = ."[^"]*/start-validator"' up_on 2 own.toml --dry-run
up_on 2 own.toml --no-start
for role in coordinator agent; do start "org2/$role/$role.toml"; done

for n in 1 3 4; do accept_and_start "$n"; done
export QUORATE_CONFIG=org1/operator/config.toml
sha256sum --check --quiet keys
eventually voters 1 2 3 4
for n in 1 2 3 4; do
    step 'Found the deployment' 'start-member' "s/^sudo/eventually ip netns exec org$n/" "s|\$| --config org$n/agent/agent.toml|"
done
eventually healthy 4
[ -e chain/own-command-ran ]
