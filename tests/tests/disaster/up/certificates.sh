# shellcheck shell=bash
# Certificates are renewed, and their authority is replaced, by `apply` and `up` without a restart.

found
OLD=$(dirname "$(find ana -name ca.key)")
everywhere() {
    local name
    for name in ana ben chen; do eventually gives '.waiting | not' apply "$name"; done
    for name in n1 n2 n3; do up "$name"; done
}
everywhere
BEN=$(dirname "$(find ben -name tls.pem)")
processes=$(cat n?/*.pid)

# A certificate is backdated by an hour, so these are in their last third.
quorate tls renew n1/coordinator n2/agent "$BEN" --authority "$OLD" --valid-for 20m
for host in n1 n2; do gives '.warnings[] | test("quorate apply")' up "$host"; done
apply ben
gives '.certificates | length == 3' apply ana --dry-run
gives '.changed | not' up n1
follow change-the-charter 'Renew certificates' 's/^quorate apply/gives .changed apply ana/' \
    "s/^sudo quorate up/gives '.changes[1] == \"reload the coordinator\"' up n1/"
gives '.changed | not' apply ana
gives .changed up n2 --dry-run
gives '.changes == ["install the new certificate of agent/n2", "reload the agent"]' up n2
gives '.certificates == ["install the new certificate of operator/ben"]' apply ben
for host in n1 n2; do gives '(.changed | not) and .warnings == []' up "$host"; done
gives '(.changed | not) and .warnings == []' apply ana
eventually grep -q 'configuration reloaded' n1/coordinator.log

trust() { { printf 'authorities = """\n%s\n"""\n' "$(cat "$@")"; cat plain.toml; } > quorate.toml; }
cp quorate.toml plain.toml
quorate tls create-authority new --network "$NETWORK"
trust n2/agent/tls.pem
refused 'line 1: .*the certificate of' up n1
trust new/ca.pem
refused 'keep the old authority' up n1
trust "$OLD/ca.pem" new/ca.pem
gives '.warnings[] | test("issues nothing until")' apply ana --authority new
everywhere
gives '.certificates | length == 10' apply ana --authority new
everywhere
gives '(.changed | not) and .warnings == []' apply ana --authority new
trust new/ca.pem
everywhere
for folder in n?/agent n?/coordinator "$BEN"; do cmp "$folder/ca.pem" new/ca.pem; done
eventually serves
[ "$(cat n?/*.pid)" = "$processes" ]

# Each coordinator has made its own webhook key.
[ "$(as ana key show --webhook | grep -c whpk_)" = 3 ]
echo passed
