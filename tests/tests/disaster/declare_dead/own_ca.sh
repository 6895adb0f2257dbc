# shellcheck shell=bash
# No operator's machine has the TLS authority's key. One new host gets its certificates from that authority
# by their requests, and the other from an operator who fetches the key.

found "$SHORT"
mkdir vault new2 new3
mv prod/ca.key prod/ca.pem vault
separate_machines ana ben
sleep 5
lose_and_recover
says 'One approving operator needs ca.key' cat printed
GROW=(quorate declare-dead kv --confirm=kv --wait=3m)

read -ra JOIN < <(host_command 2)
begin new2 "${JOIN[@]}" --confirm
LINE=$(eventually grep '^quorate-request:' new2.log)
says 'has ca.key.*--deployment DIR.*--own-ca' on_machine ana "${GROW[@]}" --approve "$LINE" --no-wait
for who in ana ben; do begin "$who" "${GROW[@]}" --approve "$LINE" --own-ca; done
finish new2
says 'Install its certificates.*quorate tls install quorate-n2/agent CERTIFICATE --ca CA' cat new2.log
for role in coordinator agent; do
    quorate tls issue "new2/quorate-n2/$role/tls.csr" --authority vault --out "$role.pem"
    on_machine new2 quorate tls install "quorate-n2/$role" "../$role.pem" --ca ../vault/ca.pem
done
says 'now rejoin n2' on_machine new2 "${JOIN[@]}" --confirm
finish ana ben
cat ana.log ben.log
holds_all 4

read -ra JOIN < <(host_command 3)
begin new3 "${JOIN[@]}" --confirm
LINE=$(eventually grep '^quorate-request:' new3.log)
begin ana "${GROW[@]}" --approve "$LINE"
begin ben "${GROW[@]}" --approve "$LINE" --deployment ../vault
finish new3 ana ben
grep 'has no dead member' ana.log

write 5 grown
for n in 1 4 5; do holds_all "$n"; done
eventually has_two_followers
audit
echo passed
