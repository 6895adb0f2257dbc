#!/bin/bash
# serve.sh FOLDER: starts the relay of that folder, or restarts it, because it reads its file only at its start.
set -euo pipefail
cd "$1"
if [ -f data/member.pid ]; then
    pid=$(cat data/member.pid)
    kill -9 "$pid"
    while [ -e "/proc/$pid/cwd" ]; do sleep 0.1; done
fi
setsid "${PYTHON%/*}/nostr-relay" --config config.yaml serve --use-uvicorn >> data/member.log 2>&1 < /dev/null &
echo $! > data/member.pid
until curl -sS --noproxy '*' -o /dev/null "http://$(awk '$1 == "bind:" { print $2 }' config.yaml)" 2> /dev/null; do
    kill -0 $!
    sleep 0.2
done
