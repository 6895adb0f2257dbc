# shellcheck shell=bash
# Each wrong file is refused, or changes nothing that says who the host is.

write_file
sign_charter
for host in n1 n2 n3; do gives '.waiting | not' up "$host" --no-start; done
before=$(state_of n1)

# refuses WORDS SCRIPT [HOST]: n1 refuses the file that the sed script makes.
refuses() {
    sed -E "$2" quorate.toml > wrong.toml
    FILE=wrong.toml INTO=n1 refused "$1" up "${3:-n1}" --no-start
    [ "$(state_of n1)" = "$before" ]
}

refuses 'has no host "n1"' 's/host\.n1/host.n9/'
refuses 'line [0-9]+: n9 has the agent of .*--replace' 's/host\.n1/host.n9/' n9
refuses 'n2 has a coordinator at .*--replace' '' n2
refuses 'n1 is in example.org/other, but this machine in example.org/prod' \
    '/^(key|request) /d; s,example.org/prod,example.org/other,'
refuses 'n1 has a coordinator at' "s/^coordinator = $((PORT + 4))\$/coordinator = $((PORT + 30))/"
refuses "line [0-9]+: the host's name" 's,host\.n1,host."../n1",'
for key in data_dir vote_key charter name include; do
    refuses "cannot set $key" "\$a [agent]\\n$key = \"other\""
done
for key in data_dir cosign_key charter id; do
    refuses "cannot set $key" "\$a [host.n1.coordinator_settings]\\n$key = \"other\""
done

# Other operators in the file give the host no other charter.
mkdir strangers
(cd strangers && write_file)
FILE=strangers/quorate.toml up n1 --no-start
[ "$(state_of n1 | grep -v 'agent\.toml\|rendered')" = "$(grep -v 'agent\.toml\|rendered' <<< "$before")" ]
up n1 --no-start

# No lost part is created again.
for part in {agent,coordinator}/data agent/{vote.pem,agent.toml} coordinator/{cosign.pem,coordinator.toml}; do
    mv "n1/$part" aside
    refused "Nothing is created again.*--replace=${part%/*}" up n1
    [ ! -e "n1/$part" ]
    mv aside "n1/$part"
done
mv n1/agent aside
ln -s /no/such/volume n1/agent
refused 'Nothing is created again' up n1
rm n1/agent
mv aside n1/agent
[ "$(state_of n1)" = "$before" ]

# A link in a daemon's folder does not lead root to another file.
mv n1/agent/agent.toml aside
ln -s ../../aside n1/agent/agent.toml
refused 'link' up n1
rm n1/agent/agent.toml
mv aside n1/agent/agent.toml

# --replace needs a stopped daemon, deletes nothing, and leaves the other role alone.
up n1
refused 'a running daemon uses it' up n1 --replace
quorate down n1
agent=$(state_of n1/agent) key=$(cksum < n1/coordinator/cosign.pem)
gives '.changed and .waiting' up n1 --replace=coordinator --no-start
gives '.waiting and (.changed | not)' up n1 --replace=coordinator --no-start
[ "$(state_of n1/agent)" = "$agent" ]
[ "$(cksum < n1/coordinator.replaced-*/cosign.pem)" = "$key" ]
[ "$(cksum < n1/coordinator/cosign.pem)" != "$key" ]
[ ! -e n1/coordinator/data ]
echo passed
