//! The link between an incarnation and the hosts that `recover collect` suspended for it.
//!
//! An incarnation names its suspensions at the end of its reason. A host that aborts its suspension
//! can never apply that incarnation, and proves this with a signed [`Abort`].

use std::collections::BTreeSet;

use crate::charter::Charter;
use crate::cosignature::Cosignature;
use crate::id::{IdError, Nonce, Origin, Sentence};
use crate::key::{CosignSigner, VerifierKey};
use crate::log_time::CosignTime;
use crate::operator_statement::IncarnationStatement;
use crate::quorum::Electorate;
use crate::signed::Signed;
use crate::text::{Statement, TextError, TextReader, TextWriter};

/// The start of the list of suspensions in a reason.
const SUSPENDED: &str = " [suspended ";

/// The mark in a reason by which an incarnation of an older log announces rules version 3.
const RAISES: &str = " [rules 3]";

/// A coordinator's id, and the nonce of its host's suspension.
pub type Suspension = (u64, Nonce);

impl IncarnationStatement {
    /// Appends ` [suspended ID:NONCE …]` to the operators' reason.
    ///
    /// # Errors
    /// The result is longer than [`Sentence::BYTES_MAX`].
    pub fn reason_naming(
        reason: &Sentence,
        suspensions: &[Suspension],
    ) -> Result<Sentence, IdError> {
        let list: Vec<_> = suspensions.iter().map(|(id, nonce)| format!("{id}:{nonce}")).collect();
        Sentence::new(format!("{}{SUSPENDED}{}]", reason.as_str(), list.join(" ")))
    }

    /// Puts ` [rules 3]` before the suspensions in the reason. Under older rules, only such an
    /// incarnation may skip numbers, and its charter must then be of version 3.
    ///
    /// # Errors
    /// The result is longer than [`Sentence::BYTES_MAX`].
    pub fn raise_version(&mut self) -> Result<(), IdError> {
        let reason = self.reason.as_str();
        let (text, list) = reason.split_at(reason.rfind(SUSPENDED).unwrap_or(reason.len()));
        self.reason = Sentence::new(format!("{text}{RAISES}{list}"))?;
        Ok(())
    }

    /// Returns whether the reason has the mark of [`Self::raise_version`].
    pub(crate) fn raises_version(&self) -> bool {
        self.reason.as_str().contains(RAISES)
    }

    /// Returns the suspensions that the reason names; none if the list is missing or malformed.
    #[must_use]
    pub fn suspensions(&self) -> Vec<Suspension> {
        let parse = |word: &str| {
            let (id, nonce) = word.split_once(':')?;
            Some((id.parse().ok()?, nonce.parse().ok()?))
        };
        let list = self.reason.as_str().rsplit_once(SUSPENDED);
        let list = list.and_then(|(_, list)| list.strip_suffix(']'));
        list.and_then(|list| list.split(' ').map(parse).collect()).unwrap_or_default()
    }

    /// Returns whether a coordinator may apply this incarnation: only during the very suspension
    /// that it names, because the host may have cosigned after that one ended.
    #[must_use]
    pub fn may_apply(&self, coordinator: u64, suspension: Option<Nonce>) -> bool {
        suspension.is_some_and(|nonce| self.suspensions().contains(&(coordinator, nonce)))
            || crate::mutant::is("apply-ignores-suspension")
    }
}

impl Signed<IncarnationStatement> {
    /// Returns whether the operators' threshold of `charter` signed it, and it is newer than that
    /// charter's incarnation. It may continue an older state of the log.
    #[must_use]
    pub fn is_approved_by(&self, charter: &Charter) -> bool {
        let (new, old) = (&self.statement.origin, &charter.origin);
        let ring = charter.operator_ring();
        let signers = self.verify(&ring).unwrap_or_default();
        let signers = signers.into_iter().map(|key| key.name().clone()).collect();
        let nobody = BTreeSet::new();
        let tally = Electorate::of_charter(charter).map(|it| it.tally(&signers, &nobody, &nobody));
        new != old && new.continues(old) && tally.is_some_and(|tally| tally.is_won())
    }
}

/// `quorate-abort/v1`: a coordinator's statement that a suspension ended without an incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abort {
    /// The log that the coordinator resumed.
    pub origin: Origin,
    /// The suspension that ended.
    pub suspension: Nonce,
}

impl Statement for Abort {
    const FIRST_LINE: &'static str = "quorate-abort/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer.line("origin", &self.origin).line("suspension", self.suspension);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self { origin: reader.value("origin")?, suspension: reader.value("suspension")? })
    }
}

impl CosignSigner {
    /// Signs an abort. The suspension must have ended durably before.
    #[must_use]
    pub fn abort(&self, abort: Abort, time: CosignTime) -> Signed<Abort> {
        let line = self.sign_text(&abort.text(), time).to_line();
        Signed::new(abort, vec![line])
    }
}

impl Signed<Abort> {
    /// Returns whether `key` signed this abort.
    #[must_use]
    pub fn is_signed_by(&self, key: &VerifierKey) -> bool {
        let text = self.statement.text();
        let mut lines = self.lines.iter().filter_map(|line| Cosignature::from_line(line).ok());
        lines.any(|line| line.verify_text(key, &text).is_ok())
    }
}

/// The evidence that an incarnation which an operator signed will never run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Release {
    /// The suspensions whose signed aborts were verified.
    pub aborted: BTreeSet<Suspension>,
    /// Whether the operator attests that its coordinators are destroyed.
    pub survivor_destroyed: bool,
}

impl Release {
    /// Returns whether every survivor of `incarnation` has aborted or is destroyed.
    #[must_use]
    pub fn covers(&self, incarnation: &IncarnationStatement) -> bool {
        let named = incarnation.suspensions();
        let has_aborted = |suspension| self.aborted.contains(suspension);
        self.survivor_destroyed || !named.is_empty() && named.iter().all(has_aborted)
    }
}
