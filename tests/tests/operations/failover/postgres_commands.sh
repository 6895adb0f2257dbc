# shellcheck shell=bash
# shellcheck disable=SC2046 # Lists of process ids are split into words.
# An operator's commands for a failover of PostgreSQL and a switchover back.
# The last line ends every process, and also runs after a failure.

# fence_dummy stands in for a power switch, and only writes to a file.
(umask 077; od -An -N16 -tx1 /dev/urandom | tr -d ' ' > password)
for n in 1 2 3; do printf on > n$n.power; done
quorate init ./prod --network example.org/prod --cluster db --adapter postgres --user postgres --password-file password \
    --members n1=127.0.0.1:7910,n2=127.0.0.1:7920,n3=127.0.0.1:7930 --no-shared-hosts \
    --fence-agent /usr/sbin/fence_dummy --fence-option "status_file=$PWD/{member}.power"
PGPASSWORD=$(cat password)
export QUORATE_CONFIG=./prod/config.toml PGUSER=postgres PGDATABASE=postgres PGPASSWORD
for n in 1 2 3; do
    quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2> coordinator$n.log &
  done
sh prod/agent-n1/setup-member.sh primary
quorate agent run --config prod/agent-n1/agent.toml 2> agent1.log & AGENT1=$!
quorate agent start-member --config prod/agent-n1/agent.toml
until pg_isready -d postgresql://127.0.0.1:7910; do sleep 1; done
for n in 2 3; do sh prod/agent-n$n/setup-member.sh standby; done
for n in 2 3; do quorate agent run --config prod/agent-n$n/agent.toml 2> agent$n.log & done
for n in 2 3; do quorate agent start-member --config prod/agent-n$n/agent.toml; done

# A commit waits for one standby, so the loss of the primary's host loses no acknowledged write.
PORTS=$(printf '%s\n' 127.0.0.1:7910 127.0.0.1:7920 127.0.0.1:7930 | paste -sd ,)
sql() { psql -XAtq "postgresql://$PORTS/?target_session_attrs=read-write&connect_timeout=2" -c "$1"; }
sql "CREATE TABLE notes AS SELECT 'written before the loss' AS note"
PRIMARY=$(head -n 1 prod/agent-n1/member/postmaster.pid)
for m in n2 n3; do until grep -q '^device n1 .* confirmed' prod/agent-$m/data/checks.state; do sleep 1; done; done
kill -KILL $AGENT1 "$PRIMARY" $(pgrep -P "$PRIMARY")
until quorate decision list | grep -w failover | grep -w effective; do sleep 1; done
sql 'SELECT note FROM notes'
cat n1.power

# The gate refuses the old primary until its agent has made it a standby.
printf on > n1.power
quorate agent run --config prod/agent-n1/agent.toml 2>> agent1.log &
quorate agent start-member --config prod/agent-n1/agent.toml || true
quorate proposal create unisolate-member member:n1 --executor n1 --reason 'power supply replaced' --approve --confirm --wait
sql 'SELECT application_name, state FROM pg_stat_replication'

# A planned switchover stops the primary and promotes the named standby.
CURRENT=$(sql "SELECT current_setting('data_directory')" | grep -o 'agent-n[0-9]' | cut -d - -f 2)
STEP=("member:$CURRENT" --playbook prod/agent-n1/playbooks/s43-switchover.toml --reason 'back to n1' --approve --confirm --wait)
quorate proposal create isolate-member "${STEP[@]}"
quorate proposal create failover "${STEP[@]}" --param to=n1
sql "SELECT 'n1 is the primary' WHERE current_setting('data_directory') LIKE '%/agent-n1/%'"
kill $(jobs -p); kill -QUIT $(head -qn 1 prod/agent-n?/member/postmaster.pid)
