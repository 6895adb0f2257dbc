# shellcheck shell=bash
# The new host of n2 is admitted and never starts. Only the survivor's own settings have a sink.

found "$SHORT"
printf '\n%s\n' '[notify.sinks.script]' 'type = "exec"' 'command = ["/bin/cat"]' >> host1/coordinator/coordinator.toml
stop host1/coordinator
start host1/coordinator/coordinator.toml
eventually voters 1 2 3
mv prod/ca.key prod/operators/ana
cp prod/quorate.toml first.toml
separate_machines ana ben
for who in ana ben; do cp first.toml "$who/quorate.toml"; done
sleep 5
lose_and_recover
GROW=(quorate declare-dead kv --confirm=kv --wait=3m)

up_on new2 n2 --no-start -o json > request.json
sed -i "/^\[host.n2\]/a request = $(jq .request request.json)" {ana,ben}/quorate.toml
NAMED=(--fingerprint "$(jq -r .fingerprint request.json)")
refused 'no sink for n2.*has these: script' on_machine ana "${GROW[@]}" "${NAMED[@]}" --no-wait
echo '[sink]' | tee -a {ana,ben}/quorate.toml
says 'needs another signature' on_machine ana "${GROW[@]}" "${NAMED[@]}" --no-wait
says 'hosts of n2 are admitted.*To give one up' on_machine ben "${GROW[@]}" "${NAMED[@]}" --no-wait

NAMED=(--fingerprint "$(knock new3 n3)")
for who in ana ben; do begin "$who" "${GROW[@]}" "${NAMED[@]}"; done
up_on new3 n3 --wait
WAIT_SECONDS=240 holds_all 3
echo passed
