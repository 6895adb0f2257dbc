# shellcheck shell=bash
# Two parties own five coordinators without agents, and each keeps one. chen only votes, for ben's party.

# shellcheck disable=SC2034 # The prelude uses it.
POLL_SECONDS=0.3
init --members "$(members)" --coordinators 5
quorate charter show --file prod/charter.leaf --text > first.charter
{
    grep '^rule ' first.charter
    printf 'rule * %s\n' 'parties on' 'rights-chen vote' party-{1,3,5}' east' party-{2,4}' west'
} | LC_ALL=C sort > rules
amend_first_charter '/^rule /d' "$(grep -n '^budget ' first.charter | tail -n 1 | cut -d : -f 1)r rules" \
    's/^(operator|member kv n.) \S+/\1 west/' '\|^operator .*/ana\+|s/west/east/' '/^member kv n1 /s/west/east/'
mkdir hosts
mv prod/coordinator-? hosts
for n in 1 2 3 4 5; do start "hosts/coordinator-$n/coordinator.toml"; done
separate_machines ana ben chen
eventually voters 1 2 3 4 5
eventually quorate log export > /dev/null
sleep 3

stop hosts/coordinator-{3,4,5}
eventually refused 'Silent: coordinator/3' quorate declare-dead kv
SIGN=(quorate declare-dead kv --suspend --powered-off 'coordinator/3,coordinator/4,coordinator/5' --confirm=kv)
exits 4 on_machine chen "${SIGN[@]}" --no-wait
has "only its own operators.*On ana's machine.*coordinator 1.*On ben's machine.*coordinator 2"

exits 4 on_machine ana "${SIGN[@]}" --no-wait
has "only its own operators.*On ben's machine.*coordinator 2"
refused 'coordinator 2 is not suspended' on_machine ben quorate recover abort --coordinator 2
refused 'only from an operator of its own party' on_machine ben quorate recover abort --coordinator 1
refused 'may only vote' on_machine chen quorate recover abort --coordinator 1
begin ben "${SIGN[@]}"
shows ben "needs 1 more signature"
begin ana "${SIGN[@]}"
eventually voters 1 2
eventually quorate recover verify
cat ana.log ben.log
echo passed
