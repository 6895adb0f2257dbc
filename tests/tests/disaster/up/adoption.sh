# shellcheck shell=bash
# Folders that `up` has not written keep their keys, their stores and their owner's settings.

quorate init prod --network "$NETWORK" --cluster kv --adapter etcd --members "$(members)" --port "$PORT" --watch
export FILE=prod/quorate.toml
host=$(sed -n 's/^\[host\.\([^].]*\)\]$/\1/p' "$FILE" | grep -x n1)
mkdir n1
mv prod/agent-n1 n1/agent
! sed -n '/^\[host\.n1\]/,/^\[/p' "$FILE" | grep -q '^coordinator ' || mv prod/coordinator-1 n1/coordinator
sed -i 's/^failures = 3$/failures = 7 # mine/; 1i automation = "off"' n1/agent/agent.toml
before=$(state_of n1/agent)

gives '(.changes | all(startswith("adopt"))) and (.warnings | any(test("probe.failures")))' up "$host" --no-start
[ "$(state_of n1/agent)" = "$before" ]
gives '.changed | not' up "$host" --no-start

printf '%s\n' '[host.n1.agent]' 'probe.interval_ms = 700' >> "$FILE"
gives '.changed' up "$host" --no-start
for line in 'interval_ms = 700' 'failures = 7' 'automation = "off"'; do grep -qx "$line" n1/agent/agent.toml; done

echo 'probe.failures = 4' >> "$FILE"
gives '.warnings | any(test("probe.failures")) | not' up "$host" --no-start
grep -qx 'failures = 4' n1/agent/agent.toml

# data_dir DIRECTORY: names the member's directory in the file.
data_dir() { sed -i "/^data_dir /d; /^\[cluster\.kv\]/a data_dir = \"$PWD/$1/{member}\"" "$FILE"; }

# The agent follows the member's data, and no mistyped directory.
mkdir -p {etcd,empty}/n1
data_dir etcd
gives '.changed' up "$host" --no-start
touch etcd/n1/db
gives '.changed | not' up "$host" --no-start
before=$(state_of n1)
for wrong in etdc empty; do
    data_dir "$wrong"
    line=$(sed -n '/^data_dir /=' "$FILE")
    for flag in --no-start --dry-run; do
        refused "line $line: n1 has its data in" up "$host" "$flag"
        [ "$(state_of n1)" = "$before" ]
    done
done
mv etcd moved
data_dir moved
gives '.changed' up "$host" --no-start
grep -qF "$PWD/moved" n1/agent/*.toml

# Another directory with files is refused too, if the member's own command names its data.
printf '%s\n' '[host.n1.agent.member_process]' "command = [\"etcd\", \"--data-dir=$PWD/moved/n1\"]" >> "$FILE"
mkdir -p other/n1
touch other/n1/db
data_dir other
refused 'n1 has its data in .*/moved/n1, but the file names' up "$host" --no-start
echo passed
