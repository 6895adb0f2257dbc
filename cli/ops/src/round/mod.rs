//! The signing round: one text that several people sign, passed on in letters or in one file.
//!
//! Amendments, permits, overrides and the like all collect signatures. They share this code, so that no kind of
//! text can forget to verify them.
//!
//! * A round holds one text. Copies of another text are never merged into it.
//! * Letters and files vouch for nothing, so a signature counts only once it is verified against a
//!   charter. A signer who lacks that charter passes the others' signatures on uncounted.
//! * A round decides nothing: whoever takes the document verifies and counts again.
//! * A text that a key's guard must record first is never signed here.
//!
//! A [`Document`] says who signs it and how many must. Its screen and its prompt are the caller's.

mod amendment;
mod document;
mod file;
mod letters;
pub(crate) mod note;

use std::collections::BTreeSet;
use std::fmt;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::note::SignatureLine;
use quorate_attest::signed::Signed;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use serde::Serialize;

pub use self::amendment::AMENDMENTS;
pub(crate) use self::amendment::lacking_majority;
pub use self::document::Document;
pub use self::file::{Kind, Source};
pub use self::letters::{Carrier, Pending, kind_of};
use crate::failure::Failure;
use crate::signing::Signer;

/// One text with the signatures so far.
#[derive(Debug, Clone)]
pub struct Round<D: Document> {
    signed: Signed<D>,
    basis: Option<Charter>,
}

/// The signatures that a round still needs.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Missing {
    /// The operators, or the parties, that must still sign.
    pub count: u32,
    /// Those that have signed.
    pub have: u32,
    /// Whether parties are counted.
    pub has_parties: bool,
    /// The operators whose signature would count.
    pub candidates: Vec<String>,
}

impl Missing {
    /// Says how many have signed, and who can go on.
    pub fn progress(&self) -> String {
        let unit = if self.has_parties { "parties" } else { "operators" };
        let need = self.have.saturating_add(self.count);
        format!("{} of {need} {unit} have signed; it needs {self}", self.have)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = match (self.has_parties, self.count) {
            (true, 1) => "party",
            (true, _) => "parties",
            (false, 1) => "operator",
            (false, _) => "operators",
        };
        let names = self.candidates.join(if self.count == 1 { " or " } else { ", " });
        let names = if names.is_empty() { "the charter has none" } else { &names };
        write!(out, "{} more {unit} ({names})", self.count)
    }
}

impl<D: Document> Round<D> {
    /// Begins a round. `basis` is the charter in force: `None` for a first charter, or if the signer
    /// is offline and lacks it.
    pub fn new(text: D, basis: Option<&Charter>) -> Self {
        Self { signed: Signed::new(text, Vec::new()), basis: basis.cloned() }
    }

    /// Goes on with a round that others have begun.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn of(signed: &Signed<D>, basis: Option<&Charter>) -> Result<Self, Failure> {
        let mut round = Self::new(signed.statement.clone(), basis);
        round.add(signed)?;
        Ok(round)
    }

    /// Returns the text.
    pub fn text(&self) -> &D {
        &self.signed.statement
    }

    /// Returns the text with its signatures.
    pub fn signed(&self) -> &Signed<D> {
        &self.signed
    }

    /// Returns the charter in force, if it is known.
    pub fn basis(&self) -> Option<&Charter> {
        self.basis.as_ref()
    }

    /// Returns the digest of the text, by which `quorate sign` finds the round.
    pub fn id(&self) -> Digest {
        self.text().digest()
    }

    /// Adds the signatures of another copy.
    ///
    /// # Errors
    /// It has another text, a false signature, or one by a key that may not sign. Nothing is added then.
    pub fn add(&mut self, copy: &Signed<D>) -> Result<(), Failure> {
        let noun = self.text().noun();
        if copy.statement != *self.text() {
            return Err(Failure::unverified(format!(
                "signs a different {noun} than the first note"
            ))
            .help("all operators must sign copies of one text"));
        }
        // Every line is checked before any is joined, so a bad copy leaves the round as it was.
        let text = self.text().text();
        for line in &copy.lines {
            let why = match self.key_of(line) {
                Some(key) if !line.signs_text(key, &text) => "is invalid",
                None if self.knows_all_keys() => "is by a key that may not sign it",
                Some(_) | None => continue,
            };
            let message = format!("the {noun}'s signature of {}+{} {why}", line.name, line.key_id);
            return Err(
                Failure::unverified(message).help("use unedited copies that operators signed")
            );
        }
        note::join(&mut self.signed, copy);
        Ok(())
    }

    /// Signs a text that the operators have read. Signing twice changes nothing.
    ///
    /// # Errors
    /// A key may not sign or refuses to, or the document's own check fails. Nothing is added then.
    pub fn sign<'a>(
        &mut self,
        signers: impl IntoIterator<Item = &'a Signer>,
    ) -> Result<(), Failure> {
        self.text().check_unguarded()?;
        let mut all = Signed::new(self.text().clone(), Vec::new());
        for signer in signers {
            let own = signer.sign(self.text().clone())?;
            if self.knows_all_keys() && own.lines.iter().any(|line| self.key_of(line).is_none()) {
                let name = signer.name();
                let message = if self.electors().any(|charter| charter.only_votes(name)) {
                    format!("{name} may only vote, and signs no {}", self.text().noun())
                } else {
                    format!("{name} is not an operator's key in the charter")
                };
                return Err(Failure::known(ErrorCode::RoleNotAllowed, message)
                    .help("sign with an operator's key: --key FILE or --context NAME"));
            }
            note::join(&mut all, &own);
        }
        // The new lines come first, so they replace unverified ones in the same keys' names.
        note::join(&mut all, &self.signed);
        self.basis().map(|basis| D::check_signers(&all, basis)).transpose()?;
        self.signed = all;
        Ok(())
    }

    /// Returns whether `key` has signed, and counts.
    pub fn is_signed_by(&self, key: &VerifierKey) -> bool {
        self.keys().any(|signer| signer == key)
    }

    /// Returns the short names of the verified signers, sorted.
    pub fn signers(&self) -> Vec<String> {
        short_names(self.keys().map(VerifierKey::name))
    }

    /// Returns what the known charters still need. See also [`Self::is_complete`].
    pub fn missing(&self) -> Option<Missing> {
        let lack = |charter: &Charter| {
            let keys = self.signed.lines.iter().filter_map(|it| self.text().key_in(charter, it));
            let names = BTreeSet::from_iter(keys.map(|key| key.name().clone()));
            let have = charter.count_operators(&names);
            // With parties, a colleague of somebody who has signed would add nothing, and is not named.
            let counts =
                |name: &&KeyName| charter.count_operators(names.iter().chain([*name])) > have;
            Missing {
                count: self.text().lacking(charter, &names),
                have,
                has_parties: charter.has_parties(),
                candidates: short_names(charter.full_operators().filter(counts)),
            }
        };
        self.electors().map(lack).filter(|it| it.count > 0).max_by_key(|it| it.count)
    }

    /// Returns whether the signatures are known to be enough.
    pub fn is_complete(&self) -> bool {
        self.knows_all_keys()
            && self.missing().is_none()
            && self.basis().is_none_or(|basis| D::check_signers(&self.signed, basis).is_ok())
    }

    fn knows_all_keys(&self) -> bool {
        self.text().rests_on(self.basis())
    }

    /// Returns the charters whose operators sign.
    fn electors(&self) -> impl Iterator<Item = &Charter> {
        self.basis().into_iter().chain(self.text().own_electors())
    }

    fn key_of(&self, line: &SignatureLine) -> Option<&VerifierKey> {
        self.electors().find_map(|charter| self.text().key_in(charter, line))
    }

    fn keys(&self) -> impl Iterator<Item = &VerifierKey> {
        self.signed.lines.iter().filter_map(|line| self.key_of(line))
    }
}

/// Returns the last parts of `names`, sorted and each once.
pub(crate) fn short_names<'a>(names: impl Iterator<Item = &'a KeyName>) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(names.map(|name| last(name.as_str()).to_owned())))
}

#[cfg(test)]
mod tests;
