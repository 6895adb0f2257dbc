# shellcheck shell=bash
# A script starts etcd as another user, who keeps the pid file. n1 ran before its agent did.

chmod 755 .
cat > wrapper << 'END'
#!/bin/sh
home=$1
shift
exec setpriv --reuid 65534 --regid 65534 --clear-groups sh -c 'echo $$ > "$0/pid" && exec etcd "$@"' "$home" "$@"
END
chmod +x wrapper
init_etcd --data-dir "$PWD/{member}/data"
no_automation
for n in 1 2 3; do
    install -d -o 65534 "n$n" "n$n/data"
    sed -i -e "s|^    \"etcd\",|    \"$PWD/wrapper\", \"$PWD/n$n\",|" -e "s|^pid_file = .*|pid_file = \"$PWD/n$n/pid\"|" "prod/agent-n$n/etcd.toml"
done
eval "stop_daemons() $(declare -f stop_all | tail -n +2)"
stop_all() { stop_daemons; for name in n?/pid; do end_process "$name" KILL || true; done; }

mapfile -t flags < <(sed -n '/wrapper/,/^\]/s/^ *"\(--.*\)",/\1/p' prod/agent-n1/etcd.toml)
./wrapper "$PWD/n1" "${flags[@]}" > n1.log 2>&1 &
start_daemons
# An earlier version of the agent has left its own record in n2's file.
echo '4194999 7' > n2/pid
start_members 2 3
write 1 first
holds_all 2
holds_all 3
[ "$(stat -c %u n?/pid | xargs)" = '65534 65534 65534' ]

for n in 2 3; do eventually says 'has signed the stop' quorate agent hold --config "$(config "$n")" --reason lost --wait=60s; done
eventually propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop
says effective decide
holds_all 1
write 1 second
echo passed
