//! What a round must know of each kind of text: who signs it, and how many must.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::note::SignatureLine;
use quorate_attest::operator_statement::{
    Act, Automation, Override, PERMIT_OPERATORS, Pause, is_permit,
};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::Vote;

use crate::failure::Failure;

/// The prefix of the topics of all rounds but the charters'.
pub(super) const ROUNDS: &str = "round/";
/// The operators who end the others' pauses too.
const RESUME_ALL: u32 = 2;

/// A text that several operators sign.
pub trait Document: Statement + Clone + PartialEq {
    /// Whether its taker accepts the line of a key that may only vote. The others refuse the whole note.
    const ADMITS_VOTE_ONLY: bool = false;

    /// Names it in a message.
    fn noun(&self) -> &'static str;

    /// Returns how many more operators, or parties, of `charter` must sign beside `signers`.
    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32;

    /// Returns the topic of its letters.
    fn topic(&self) -> String {
        topic(ROUNDS, self.digest())
    }

    /// Returns whether `basis` and the text itself list every key that may sign.
    fn rests_on(&self, basis: Option<&Charter>) -> bool {
        basis.is_some()
    }

    /// Returns a further charter whose operators sign.
    fn own_electors(&self) -> Option<&Charter> {
        None
    }

    /// Returns the key of `charter` that `line` names, if it may sign.
    fn key_in<'c>(&self, charter: &'c Charter, line: &SignatureLine) -> Option<&'c VerifierKey> {
        let key = charter.operator_of_line(line)?;
        (Self::ADMITS_VOTE_ONLY || charter.has_full_rights(key.name())).then_some(key)
    }

    /// Refuses a text that only a key's guard may sign.
    fn check_unguarded(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Refuses a set of signatures that nobody should add to or pass on.
    fn check_signers(_signed: &Signed<Self>, _basis: &Charter) -> Result<(), Failure> {
        Ok(())
    }
}

pub(super) fn topic(prefix: &str, id: Digest) -> String {
    format!("{prefix}{id}").replace(':', "-")
}

/// Returns what `signers` lack of `operators`, or with parties of their quorum.
fn short_of(operators: u32, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
    charter.operators_needed(operators).saturating_sub(charter.count_operators(signers))
}

/// An override, or a start permit, which has the same form.
impl Document for Override {
    fn noun(&self) -> &'static str {
        if is_permit(self) { "permit" } else { "override" }
    }

    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        let operators = if is_permit(self) {
            let majority = charter.is_v5().then(|| charter.full_operators().count() / 2 + 1);
            u32::try_from(majority.unwrap_or(0)).unwrap_or(u32::MAX).max(PERMIT_OPERATORS)
        } else {
            Self::operators_needed(&self.rule).unwrap_or(1)
        };
        short_of(operators, charter, signers)
    }

    fn check_unguarded(&self) -> Result<(), Failure> {
        if !is_permit(self) {
            return Ok(());
        }
        Err(Failure::usage("this note is an emergency permit").help(
            "run the `quorate sign` that the waiting gate has printed; --out FILE adds to a note",
        ))
    }
}

/// A resume that is to end every pause in its scope.
impl Document for Pause {
    fn noun(&self) -> &'static str {
        if self.automation == Automation::Running { "resume" } else { "pause" }
    }

    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        short_of(RESUME_ALL, charter, signers)
    }
}

impl Document for Act {
    fn noun(&self) -> &'static str {
        "act"
    }

    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        self.operators_needed(charter, signers).saturating_sub(charter.count_operators(signers))
    }
}

impl Document for HostPermit {
    fn noun(&self) -> &'static str {
        "permit"
    }

    fn lacking(&self, charter: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        short_of(
            u32::try_from(Self::operators_needed(charter)).unwrap_or(u32::MAX),
            charter,
            signers,
        )
    }

    fn check_unguarded(&self) -> Result<(), Failure> {
        Err(Failure::usage("a hosts' permit needs the key's guard").help("quorate hosts permit"))
    }
}

/// The coordinators add votes up, so a single one is worth submitting.
impl Document for Vote {
    const ADMITS_VOTE_ONLY: bool = true;

    fn noun(&self) -> &'static str {
        "vote"
    }

    fn lacking(&self, _: &Charter, signers: &BTreeSet<KeyName>) -> u32 {
        signers.is_empty().into()
    }

    fn check_unguarded(&self) -> Result<(), Failure> {
        Err(Failure::usage("this note is a vote, which does not show its proposal").help(
            "sign the output of `quorate proposal show ID --text`; --out FILE adds to a note",
        ))
    }
}
