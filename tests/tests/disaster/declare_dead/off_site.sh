# shellcheck shell=bash
# Starts etcd as `init` writes it, with a FAKE fence device that switches nothing. For each member it
# exits with the code in the file MEMBER.power: 0 for on, 2 for off, and 1 if it cannot be reached.
# It takes 15 s while the file device.slow exists.

cat > device << 'END'
#!/bin/sh
while IFS='=' read -r key value; do
    case $key in action) action=$value ;; plug) plug=$value ;; esac
done
echo "$action" >> "$0.asked"
[ ! -e "$0.slow" ] || sleep 15
exit "$(cat "$(dirname "$0")/$plug.power")"
END
chmod +x device

# Sets the device's exit code $1 for the members with the remaining numbers.
power() {
    local n
    for n in "${@:2}"; do
        echo "$1" > next.power
        mv next.power "n$n.power"
    done
}

# Succeeds if the survivor's record says that it did not wait.
skipped_the_wait() { grep -rq 'no wait: ' prod/agent-n1/data/evidence; }

# shellcheck disable=SC2034 # The scripts use it.
DECLARE=(quorate declare-dead kv --no-wait --confirm=kv)
for who in ana ben chen; do DECLARE+=(--key "prod/operators/$who/key.pem"); done

power 0 1 2 3
init_etcd --fence-agent "$PWD/device" --fence-option 'plug={member}'
start_etcd
write 1 before
for n in 2 3; do eventually grep -q "^device n$n .* confirmed$" prod/agent-n1/data/checks.state; done
