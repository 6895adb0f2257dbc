# shellcheck shell=bash
# A first start fails, is repeated, and is refused once the cluster has run.

deploy_fakes
advises 'quorate system start'
holds '.due == "first" and .member == "n1" and .proposal == null' system start --dry-run
is_tidy

touch n1.broken
exits 3 quorate system start --wait
eventually is_tidy
rm n1.broken

# An agent that misses its check-ins during the start is awaited.
rm said
kill -STOP "${PIDS[prod/agent-n3]}"
(eventually has 'waiting: the agents of n3'; kill -CONT "${PIDS[prod/agent-n3]}") &
says 'waiting: the agents of n3.*First start of kv' quorate system start --wait
put 2 one
keeps_all 1 2 3
eventually is_tidy
says 'serves, and needs no start' quorate system start --wait
decisions 2
holds '[.proposals[] | select(.kind == "restart")] == []' proposal list

cut_power 1 2 3
rm n?/log
start_agents 1 2 3
exits 7 quorate system start
has 'has run before, so it gets no second first start.*mount the members'
refused 'cluster-start.*has_run' quorate proposal create declare-dead --survivor n1 --param start=first \
    --fenced "n2=stop:sha256:$(printf '0%.0s' {1..64})" --fenced "n3=stop:sha256:$(printf '0%.0s' {1..64})" \
    --reason again --dry-run
decisions 2

quorate log export > log.export
quorate log verify log.export --charter prod/charter.leaf
echo passed
