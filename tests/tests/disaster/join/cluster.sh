# shellcheck shell=bash
# A second and a third cluster join, the third with the member names of the first.

# Runs the how-to's commands that match a pattern.
step() { follow join-a-deployment 'Add a cluster' "/$1/!d" "${@:2}"; }

deploy
refused 'cluster-db.toml: there is no such file' bash -c \
    "quorate join request early --network $NETWORK --agent db/d1 && quorate join draft early/join.request"
step 'join cluster' "s/10.0.1.([123]):5432/127.0.0.1:\$((PORT + 30 + \\1))/g"
step 'join request'
refused 'needs a request from the agents of d3' quorate join draft d1.request d2.request
step 'join approve'
for member in d1 d2 d3; do
    step 'join accept|^start ' "s/d1/$member/g"
done
for member in d1 d2 d3; do eventually reports "$member" down --cluster db; done
says 'rule db min-healthy 2' quorate charter show --text
follows_the_log d1/agent
eventually quorate gate --config d1/agent/agent.toml -- true

quorate join cluster --cluster cache --members "n1=$(at 35),n2=$(at 36),n3=$(at 37)"
for member in n1 n2 n3; do
    quorate join request "$member" --network "$NETWORK" --agent "cache/$member" --out "$member.request"
done
quorate join approve n{1,2,3}.request "${KEYS[@]}"
says "$NETWORK/agent/cache-n1" quorate join accept n1 n1.grant
start n1/agent/agent.toml
eventually reports cache-n1 down --cluster cache
quorate join request unclear --network "$NETWORK" --agent n1
refused 'CLUSTER/n1' quorate join draft unclear/join.request

# The eleventh cluster doubles the default global budget.
says 'global 4 600000 0' quorate charter show --text
for more in c{4..11}; do
    quorate join cluster --cluster "$more" --members "n1=$(at 35),n2=$(at 36),n3=$(at 37)"
    for member in n1 n2 n3; do
        quorate join request "$more-$member" --network "$NETWORK" --agent "$more/$member" --out "$more-$member.request"
    done
done
quorate join approve c{4..11}-n{1,2,3}.request "${KEYS[@]}"
eventually says 'global 8 300000 0' quorate charter show --text
echo passed
