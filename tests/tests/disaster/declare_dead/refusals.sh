# shellcheck shell=bash
# Three coordinators without agents lose their quorum.

# shellcheck disable=SC2034 # The prelude uses it.
POLL_SECONDS=0.3
deploy
eventually quorate log export > /dev/null
HOST=(quorate declare-dead kv --no-wait --config prod/coordinator-1/coordinator.toml)

exits 7 "${HOST[@]}" --suspend
has 'have a quorum, so this host is not suspended'
refused 'no cluster is named db.*kv' quorate declare-dead db

stop prod/coordinator-2 prod/coordinator-3
exits 4 quorate declare-dead kv
has 'start them instead.*surviving coordinator.*quorate declare-dead kv --config /etc/quorate/'

exits 6 "${HOST[@]}" --confirm=kv
has 'help quorate declare-dead kv .* --suspend'
test ! -e coordinator-1.collection

says 'coordinator-1.collection copied' "${HOST[@]}" --suspend
exits 6 quorate declare-dead kv --confirm=kv
has 'help quorate declare-dead kv --powered-off coordinator/2,coordinator/3 --confirm=kv'
test ! -e recovery.plan

# The keys of a new host are made once.
JOIN=(quorate declare-dead kv --no-wait --join n2 --network "$NETWORK")
says 'n2.request asks for: agent of kv/n2' "${JOIN[@]}"
cp n2.request first.request
"${JOIN[@]}"
cmp n2.request first.request
refused 'add --into' "${JOIN[@]}" --coordinator "$(at 30)"
echo passed
