# shellcheck shell=bash
# An agent dies after a restart has stopped its member, and before the new start. Nobody stopped that member by hand.
# On SIGTERM, the FAKE members serve until the file `go` exists, and then exit with 0.

cat > member.py << 'EOF'
import http.server, os, pathlib, signal, sys, threading, time
port = int(sys.argv[1]) + 18 + 2 * int(sys.argv[2][1:])
here = pathlib.Path(__file__).parent

class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", port), Page).serve_forever).start()
signal.sigwait([signal.SIGTERM])
(here / "stopping").touch()
while not (here / "go").exists():
    time.sleep(0.1)
os._exit(0)
EOF
init --members "$(members http://)" --command "python3 $PWD/member.py $PORT {member}"
start_all 1 2 3
for n in 1 2 3; do until_seen_up "$n"; done

old=$(pid_of 3)
quorate restart n3 --reason test --confirm > restart.log 2>&1 &
# shellcheck disable=SC2034 # The prelude ends this process.
PIDS["restart"]=$!
POLL_SECONDS=0.1 eventually test -e stopping
kill_daemon prod/agent-n3
touch go
eventually test ! -e "/proc/$old"
[ "$(pid_of 3)" = "$old" ]

# The new agent finds no decision that would explain the stop.
says . confirmed quorate action abandon 1 --stopped killed --reason test
last_id
for who in ana ben; do confirmed quorate vote approve "$ID" --context "$who" || true; done
ends 1 ABANDONED
start_agents 3
reports_crash() {
    quorate status > said || true
    has 'n3 has crashed'
}
eventually reports_crash
# Automation leaves the target of an abandon alone.
start_members 3
eventually healthy 3
echo passed
