# shellcheck shell=bash
# The coordinators have their own hosts, and automation is on. Two members' hosts are lost, and return empty.

init_etcd
add_sinks
start_daemons
start_members 1 2 3
write 1 first
eventually is_serving
stop prod/agent-n2 prod/agent-n3
is_paged 'quorate declare-dead kv'

eventually propose declare-dead --survivor n1 --dead n2=attest:off --dead n3=attest:off
eventually sent 'of("vote.needed") | length == 1'
sent 'of("vote.needed")[0].data | (.summary | test("survivor n1; dead n2 .*n3 .*data loss")) and (.details | has("loss") and has("readings"))'
confirmed quorate vote approve "$ID" --context ben
is_recovered
sent 'of("proposal.closed") | map(.data.details.outcome) == ["effective"]'

rm -r prod/agent-n2/member prod/agent-n3/member
start_agents 2 3
for n in 2 3; do
    eventually propose rejoin "member:n$n"
    [ "$n" = 3 ] || eventually sent 'of("vote.needed") | length == 2'
    for who in ben chen; do confirmed quorate vote approve "$ID" --context "$who"; done
    holds_all "$n"
    eventually says 'decision.*effective' quorate decision show "$(newest_decision)"
done
eventually is_serving
sent 'of("vote.needed") | sort_by(.data.details.kind) | map(.data | [.severity, .command]) ==
    [["p1", "quorate declare-dead kv"], ["p2", "quorate declare-dead kv"]]'
sent 'asking | map(.type) | sort == ["quorate.outage.opened", "quorate.veto.opened", "quorate.vote.needed", "quorate.vote.needed"]'
echo passed
