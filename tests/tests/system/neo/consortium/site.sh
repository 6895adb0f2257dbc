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

# Runs a command on a terminal, and answers its question with yes.
agreeing() { script --quiet --return --command "$*" /dev/null <<< y; }

# Accepts the grant of party $1 at its prompt, unless it is accepted, and starts its daemons.
accept_and_start() {
    step 'Found the deployment' 'join accept|^start ' "s/org1/org$1/g" 's/^quorate/agreeing &/'
}

bash docs/neo-chain.sh elsewhere 10.0.0.{1,2,3,4}:10332
for n in 1 2 3 4; do
    declare "KEY$n=$(neo-go wallet dump-keys --wallet "elsewhere/n$n.wallet" | tail -n 1)"
    step 'Found the deployment' 'join request' "s/org1/org$n/g; s/n1/n$n/; s/10.0.0.1/10.0.0.$n/"
done
grep -rl 'PRIVATE KEY' org[1-4] | xargs sha256sum > keys

# The founder has neither the others' folders nor any node's files.
mkdir away
mv org[2-4] away
says '3 of 4 parties decide. They tolerate 1 dishonest party' \
    step 'Found the deployment' 'join found' "s|/etc/neo|$PWD/chain|"
for n in 2 3 4; do
    step 'Found the deployment' 'charter sign' "s|org2/|away/org$n/|; s/org2.note/org$n.note/"
done
step 'Found the deployment' 'join grant'
mv away/* .
mv elsewhere chain
is_public -r prod ./*.request ./*.note ./*.grant

# org2 keeps its own start command and node configuration, and binds its RPC to localhost.
sed s/10.0.0.2:10332/127.0.0.1:10332/ chain/n2.yml > chain/own.yml
rm chain/n2.yml
printf '#!/bin/sh\ntouch own-command-ran\nexec neo-go node --config-file own.yml\n' > start-validator
chmod +x start-validator
awk '/^```/ { inside = $0 == "```toml"; next } inside' docs/how-to/run-a-consortium.md |
    sed "s|/usr/local/bin|$PWD|; s|/srv/neo/validator|$PWD/chain/own|" > own.toml
says 'command = ."[^"]*/start-validator"' step 'Keep your own settings' 'dry-run'
step 'Keep your own settings' 'confirm' "s/DIGEST/$(awk '$1 == "digest" { print $2 }' said)/"

for n in 1 2 3 4; do accept_and_start "$n"; done
step 'Found the deployment' '^export '
sha256sum --check --quiet keys
eventually voters 1 2 3 4
for n in 1 2 3 4; do
    step 'Found the deployment' 'start-member' "s/org1/org$n/; s/^/eventually ip netns exec org$n /"
done
eventually healthy 4
[ -e chain/own-command-ran ]
