# shellcheck shell=bash
# A fifth party joins and leaves, and then the party whose coordinator leads is expelled.

# Fails if the charter still has a line about party $1, its member or its coordinator.
is_gone() {
    quorate charter show --text > charter.text
    ! grep -E "org$1|[ /-]n$1\b|(coordinator/|coordinator-|host-|party-)$1\b" charter.text
}

step 'Found the deployment' 'quorate status'
says 'faults 1 threshold 3' quorate charter show --text

example run-a-consortium 'Add a party' >> "$TOML"
sed -i '/^members/s/ }/, n5 = "10.0.0.5:10332" }/' "$TOML"
apply_as org5
waits 5
for n in 1 2 3; do applies "$n" 'Add a party'; done
step 'Add a party' 'charter show|quorate sign' 's|~/|org5/|'
applies 1 'Add a party'
rm next.charter org5.grant
applies 5 Leave
accept_and_start 5
eventually voters 1 2 3 4 5
says 'faults 1 threshold 4' by 5 charter show --text
# The agent reports, although the fifth party runs no node here.
eventually says 'n5 chain/n5 org5 observer down' quorate agent list
# The founders' operators have never seen the authority of the new leader.
eventually by 5 quorum transfer-leader --to 5
eventually says 'party-5 org5' by 2 charter show --text
# Only the leader answers this.
eventually by 3 quorum list

without 5
says 'to run .quorate apply. with the same file' applies 5 Leave
for n in 1 2 3; do applies "$n" Leave; done
eventually voters 1 2 3 4
is_gone 5
stop org5/coordinator org5/agent

eventually quorate quorum transfer-leader --to 4
eventually holds '.coordinators[] | select(.role | test("LEADER")) | .id | tostring == "4"' quorum list
without 4
says 'n4 leaves the charter, but not chain itself' applies 1 'Expel a party'
applies 2 'Expel a party'
refused 'signed|threshold|more part' quorate submit next.charter "--confirm=$NETWORK"
applies 3 'Expel a party'
step 'Expel a party' 'quorum list'
# The daemons of org4 still run.
eventually voters 1 2 3
is_gone 4
says 'faults 0 threshold 2' quorate charter show --text
refused . by 4 charter show --endpoints 1=10.0.0.1:7700 --timeout 3s
follows_the_log org3/agent org1/operator/key.pem org2/operator/key.pem
eventually healthy 3
echo passed
