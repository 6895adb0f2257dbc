# shellcheck shell=bash
# A new host runs only the commands that both operators have seen. ben drafts the amendment, and then
# changes his description of the cluster; afterwards the running coordinator changes its exec sink.

# shellcheck disable=SC2119 # It takes the charter of `init` as it is.
install_hosts
printf '\n[notify.sinks.script]\ntype = "exec"\ncommand = ["/bin/cat"]\n' >> host1/coordinator/coordinator.toml
boot host1 host2 host3
for n in 1 2 3; do eventually start_member_of "host$n"; done
write 2 before
holds_all 1
mv prod/ca.key prod/operators/ben
separate_machines ana ben
sleep 5
lose_and_recover

read -ra JOIN < <(host_command 2)
mkdir new2
LINE=$(on_machine new2 "${JOIN[@]}" --no-wait | grep '^quorate-request:')
GROW=(quorate declare-dead kv --confirm=kv --approve "$LINE")
RECORD=ben/operators/ben/cluster-kv.toml
says 'needs another signature' on_machine ben "${GROW[@]}" --no-wait
says 'agent/n2 gets this etcd.toml.*command = .*"etcd"' on_machine ana "${GROW[@]}" --no-wait
has 'gets this exec sinks.*/bin/cat'

cp "$RECORD" record.toml
sed -i 's/^adapter = .*/&\ncommand = "etcd --log-level=error"/' "$RECORD"
says 'are approved' on_machine ben "${GROW[@]}" --no-wait
exits 6 on_machine new2 "${JOIN[@]}" --confirm
has 'log-level=error.*have not signed these commands'
test ! -e new2/quorate-n2/agent/agent.toml

cp record.toml "$RECORD"
says 'are approved' on_machine ben "${GROW[@]}" --no-wait
sed -i 's,/bin/cat,/bin/true,' host1/coordinator/coordinator.toml
exits 6 on_machine new2 "${JOIN[@]}" --confirm
has '/bin/true.*have not signed these commands'

sed -i 's,/bin/true,/bin/cat,' host1/coordinator/coordinator.toml
says 'This host has joined' on_machine new2 "${JOIN[@]}" --confirm
[ -z "$(find new2 \( -name '*.toml' -o -name '*grant' \) -perm /077)" ]
echo passed
