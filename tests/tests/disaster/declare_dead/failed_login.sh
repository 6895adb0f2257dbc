# shellcheck shell=bash
# The [[fence]] program of n2 cannot log in, and that of n3 denies the fence. Both are FAKE.

CHECKS=prod/agent-n1/data/checks.state
stands() { grep -q "^$1 sha256:.* $2\$" "$CHECKS"; }

kill_daemon prod/agent-n1
echo 'echo login failed >&2; exit 1' > n2.fence
echo 'echo on; exit 1' > n3.fence
for n in 2 3; do
    printf '\n[[fence]]\nmember = "n%s"\ncommand = ["/bin/sh", "%s"]\n' "$n" "$PWD/n$n.fence" >> "$(config 1)"
done
start_agents 1
eventually stands 'fence-probe n3' confirmed
sleep 5
eventually holds 'any(.findings[]; .message | test("program of n2 has never denied"))' doctor
stands 'fence-probe n2' unconfirmed

# An upgraded agent has no file. Now the device of n2 says off, and so does every other run of n3's program.
kill_daemon prod/agent-n1
rm "$CHECKS"
power 2 2
cat > n3.fence << 'END'
if rm "$0.failed"; then echo off; else touch "$0.failed"; exit 1; fi
END
start_agents 1
began=$SECONDS
eventually stands 'device n3' confirmed
eventually stands 'device n2' contradicted
echo "the inherited devices were tested within $((SECONDS - began)) s"
[ $((SECONDS - began)) -lt 30 ]
eventually stands 'fence-probe n3' contradicted
# A failure contradicts nothing, so the program keeps the standing that the upgrade gave it.
stands 'fence-probe n2' confirmed
echo passed
