# shellcheck shell=bash
# A new host replaces that of n3 after the first start. Its member joins only by a decision.

describe << END
arguments = ["--single-member"]
END
found
put 1 one

stop prod/agent-n3
mv "$(data 3)" lost-disk
quorate join request host3 --network "$NETWORK" --agent "n3=$(address 3)" --agent-port $((PORT + 14))
quorate join approve host3/join.request --replace agent/n3 "${KEYS[@]}"
quorate join accept host3 host3/join.grant
sed -i '1i automation = "off"' host3/agent/agent.toml
start host3/agent/agent.toml

# An agent that follows the start does so as soon as it has verified the log.
eventually test -e host3/agent/data/gate.state
sleep 10
test ! -e "$(data 3)/log"
says 'serves, and needs no start' quorate system start --wait

eventually holds 'any(.recovery[]?.next[]?.command; contains("create rejoin member:n3"))' status
rejoin 3
decide
put 3 two
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded one two' ]; done
echo passed
