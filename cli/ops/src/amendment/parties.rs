//! Describes the parties of a charter to its signers, and keeps them from signing away another's vote.

use quorate_attest::charter::Charter;
use quorate_attest::id::Domain;
use quorate_attest::key::VerifierKey;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_proto::names::last;

use super::review::Review;
use crate::failure::Failure;

/// Says what each party owns, and how many dishonest parties the charter tolerates.
pub fn describe_parties(charter: &Charter) -> Vec<String> {
    let parties = charter.parties();
    if parties.is_empty() {
        return Vec::new();
    }
    let owns = |party: &Domain| {
        let keys = charter.keys_of(party).into_iter().map(|key| role_and_id(charter, key));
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

/// Warns of new weaknesses, and of each party that `new` gives another key or authority.
pub(super) fn warnings(old: &Charter, new: &Charter) -> Vec<String> {
    let warning = |party: &Domain| {
        let added = additions(old, new, party)?;
        Some(format!(
            "{added} will act for the party {party}; sign only if {party} has asked for that"
        ))
    };
    let known = old.party_warnings();
    let weaknesses = new.party_warnings().into_iter().filter(|warning| !known.contains(warning));
    old.parties().iter().filter_map(warning).chain(weaknesses).collect()
}

impl Review {
    /// Refuses an amendment that gives a party another key or authority, unless that party has signed it.
    /// Anybody can make a request in a party's name, and would then hold that party's vote beside their
    /// own. Coordinators check this too, but only from rules version 5 on.
    pub fn check_owners_signed(old: &Charter, signed: &Signed<Charter>) -> Result<(), Failure> {
        let (new, text) = (&signed.statement, signed.statement.text());
        let signers = Vec::from_iter(signed.lines.iter().filter_map(|line| {
            old.full_operator_of_line(line).filter(|key| line.signs_text(key, &text))
        }));
        let Some(party) = old.unconsented_parties(new, &signers).pop_first() else { return Ok(()) };
        let added = additions(old, new, &party).unwrap_or_default();
        Err(Failure::unverified(format!(
            "the amendment lets {added} act for the party {party}, which has not signed it"
        ))
        .help(format!(
            "have an operator of {party} sign first, and then sign that note. If none can, confirm \
             the keys with {party} directly, and give that party a new name in this amendment"
        )))
    }
}

/// Lists the keys and the authority that `new` adds to `party`, if there are any.
fn additions(old: &Charter, new: &Charter, party: &Domain) -> Option<String> {
    let keys = old.keys_gained(new, party).into_iter().map(|key| role_and_id(new, key));
    let authority = old.gains_authority(new, party).then(|| "a new TLS authority".to_owned());
    let added = Vec::from_iter(keys.chain(authority));
    (!added.is_empty()).then(|| added.join(", "))
}

fn role_and_id(charter: &Charter, key: &VerifierKey) -> String {
    let name = key.name().as_str();
    let role = name.rsplit('/').nth(1).unwrap_or_default();
    let rights = if charter.only_votes(key.name()) { " (votes only)" } else { "" };
    format!("{role}/{}{rights}", last(name))
}
