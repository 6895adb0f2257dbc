# shellcheck shell=bash
# A device that answers long after the preflight still contradicts `stays-off`, also beside a fence probe.

kill_daemon prod/agent-n1
printf '\n[[fence]]\nmember = "n2"\ncommand = ["/bin/false"]\n' >> "$(config 1)"
start_agents 1
touch device.slow
power 1 3
stop prod/agent-n2 prod/agent-n3

is_contradicted() {
    quorate proposal create declare-dead --survivor n1 --dead n2=attest:stays-off --dead n3=attest:stays-off \
        --reason test --dry-run > said 2>&1 || true
    has 'preflight by n1 failed: stays-off: .*device has reported n2 as on'
}
eventually is_contradicted
echo passed
