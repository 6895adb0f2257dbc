//! Describes the parties of a charter to its signers.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::Domain;
use quorate_attest::key::VerifierKey;

use crate::names::last;

/// Says what each party owns, and how many dishonest parties the charter tolerates.
#[doc(hidden)]
pub fn describe_parties(charter: &Charter) -> Vec<String> {
    let parties = charter.parties();
    if parties.is_empty() {
        return Vec::new();
    }
    let owns = |party: &Domain| {
        let keys = keys_of(charter, party).into_iter().map(|key| role_and_id(charter, key));
        format!("The party {party} has {}.", Vec::from_iter(keys).join(", "))
    };
    let (count, quorum) = (parties.len(), charter.party_quorum());
    let tolerated = match charter.party_faults() {
        0 => "They tolerate no dishonest party; that takes four".to_owned(),
        1 => "They tolerate 1 dishonest party".to_owned(),
        faults => format!("They tolerate {faults} dishonest parties"),
    };
    parties
        .iter()
        .map(owns)
        .chain([format!("{quorum} of {count} parties decide. {tolerated}.")])
        .collect()
}

/// Warns of new weaknesses, and of each party that `new` gives another key or authority. Anybody can
/// make a request in a party's name, and would then hold that party's vote beside their own.
pub(super) fn warnings(old: &Charter, new: &Charter) -> Vec<String> {
    let warning = |party: &Domain| {
        let before = BTreeSet::from_iter(keys_of(old, party).into_iter().map(VerifierKey::public));
        let added = keys_of(new, party).into_iter().filter(|key| !before.contains(key.public()));
        let mut added = Vec::from_iter(added.map(|key| role_and_id(new, key)));
        if new.authority_of(party).is_some_and(|pin| Some(pin) != old.authority_of(party)) {
            added.push("a new TLS authority".to_owned());
        }
        (!added.is_empty()).then(|| {
            let added = added.join(", ");
            format!(
                "{added} will act for the party {party}; sign only if {party} has asked for that"
            )
        })
    };
    let known = old.party_warnings();
    let weaknesses = new.party_warnings().into_iter().filter(|warning| !known.contains(warning));
    old.parties().iter().filter_map(warning).chain(weaknesses).collect()
}

fn keys_of<'a>(charter: &'a Charter, party: &Domain) -> Vec<&'a VerifierKey> {
    let operators = charter.operator.iter().map(|line| &line.key);
    let keys = operators.chain(charter.agent.iter().map(|line| &line.key));
    let keys = keys.chain(&charter.coordinator);
    keys.filter(|key| charter.party_of(key.name()).as_ref() == Some(party)).collect()
}

fn role_and_id(charter: &Charter, key: &VerifierKey) -> String {
    let name = key.name().as_str();
    let role = name.rsplit('/').nth(1).unwrap_or_default();
    let rights = if charter.only_votes(key.name()) { " (votes only)" } else { "" };
    format!("{role}/{}{rights}", last(name))
}
