//! The round of a charter. An amendment needs the operators of the old charter and of the new one.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::quorum::Electorate;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_node::playbook::Playbook;
use quorate_proto::client::request_id;
use quorate_proto::pb::v1::AmendCharterRequest;

use super::Round;
use super::document::{Document, topic};
use crate::amendment::Review;
use crate::failure::Failure;
use crate::session::Session;

/// The prefix of the topics of all charters.
pub const AMENDMENTS: &str = "amendment/";

/// Returns what `signers` lack of the operators who may replace `charter`.
pub(crate) fn lacking_majority(charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
    let none = BTreeSet::new();
    Electorate::of_charter(charter).map_or(u32::MAX, |electorate| {
        let tally = electorate.tally(signers, &none, &none);
        let operators = tally.operators_need.saturating_sub(tally.operators_have);
        tally.need.saturating_sub(tally.have).max(operators)
    })
}

impl Document for Charter {
    const ADMITS_VOTE_ONLY: bool = true;

    fn noun(&self) -> &'static str {
        "charter"
    }

    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        lacking_majority(charter, signers)
    }

    fn topic(&self) -> String {
        topic(AMENDMENTS, self.digest())
    }

    fn rests_on(&self, basis: Option<&Charter>) -> bool {
        self.previous == basis.map(Self::id)
    }

    fn own_electors(&self) -> Option<&Charter> {
        Some(self)
    }

    fn check_signers(signed: &Signed<Self>, basis: &Charter) -> Result<(), Failure> {
        Review::check_owners_signed(basis, signed)
    }
}

impl Round<Charter> {
    /// Returns the signer's screen: every difference to the basis, or all of a first charter. It is
    /// `None` for an amendment whose basis is unknown.
    pub fn review(&self, playbooks: &[Playbook]) -> Option<Review> {
        self.knows_all_keys().then(|| match self.basis() {
            Some(old) => Review::of(old, self.text(), playbooks),
            None => Review::of_first(self.text(), playbooks),
        })
    }

    /// Puts an amendment in force that its signers have confirmed. It may be in force already,
    /// because each signer's command submits it.
    ///
    /// # Errors
    /// The coordinators refuse it, or do not answer.
    pub async fn submit(&self, session: &Session) -> Result<(), Failure> {
        let (note, request_id) = (self.signed.to_bytes(), request_id());
        let request = AmendCharterRequest { note, request_id, ..Default::default() };
        let Err(refusal) = session.client.amend_charter(request).await else { return Ok(()) };
        let is_in_force = session.charter().await.is_ok_and(|it| it == *self.text());
        if is_in_force { Ok(()) } else { Err(refusal.into()) }
    }
}
