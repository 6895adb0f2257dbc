# shellcheck shell=bash
# A local etcd under `quorate init`, for the scripts in this folder. $PORT starts 20 free ports.

export QUORATE_CONFIG=$PWD/prod/config.toml

client() { echo "127.0.0.1:$((PORT + 10 + 2 * $1))"; }
config() { echo "prod/agent-n$1/agent.toml"; }
member_pid() { cut -d ' ' -f 1 "prod/agent-n$1/data/member.pid"; }

# found [INIT OPTION…]
found() {
  quorate init prod --network "${NETWORK:-example.org/prod}" --cluster kv --adapter etcd --port "$PORT" \
    --members "n1=$(client 1),n2=$(client 2),n3=$(client 3)" "$@"
}

start_agent() {
  quorate agent run --config "$(config "$1")" 2>> "agent$1.log" &
  echo $! > "agent$1.pid"
}

# Automation is paused meanwhile, so that a slow first start opens no incident.
start_all() {
  local n
  for n in 1 2 3; do
    quorate coordinator run --config "prod/coordinator-$n/coordinator.toml" 2> "coordinator$n.log" &
  done
  await quorate automation pause --for 1h --reason 'first start'
  for n in 1 2 3; do start_agent "$n"; done
  for n in 1 2 3; do quorate agent start-member --config "$(config "$n")"; done
  await etcdctl --endpoints "$(client 1)" put first value
  for n in 1 2 3; do await etcdctl --endpoints "$(client "$n")" get first; done
  sleep 3
  await quorate automation resume --reason started
}

# await COMMAND…: repeats it until it succeeds, for three minutes at most.
await() {
  local end=$((SECONDS + 180))
  until "$@" > await.log 2>&1; do
    ((SECONDS < end)) || { tail -n 30 await.log agent?.log; return 1; }
    sleep 1
  done
}

# holds FILTER ARGUMENT…: checks the JSON that quorate prints, whatever its exit code.
holds() {
  local filter=$1
  shift
  quorate "$@" -o json > answer.json || true
  cat answer.json
  jq -en "input | $filter" answer.json
}

# exits CODE COMMAND…: checks the exit code, and leaves the output in said.log.
exits() {
  local wanted=$1 code=0
  shift
  "$@" > said.log 2>&1 || code=$?
  cat said.log
  [ "$code" = "$wanted" ]
}

stop_all() {
  # shellcheck disable=SC2046
  kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-*/data/member.pid)
}
