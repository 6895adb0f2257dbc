//! What a kind must be told besides its target: the parameters that an adapter reads.
//!
//! They are said once, beside the code that reads them, and known without a configuration: so that a
//! playbook is held against them where it is written, and again where an agent loads it, and not only
//! when its step is due and nothing can be prepared.

use quorate_attest::proposal::{PLANNED_PARAM, Param, TTL_PARAM};
use quorate_attest::remediation::Kind;

/// One parameter of a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parameter {
    /// The kind that reads it.
    pub kind: Kind,
    /// Its key in a proposal.
    pub name: &'static str,
    /// Whether nothing can be prepared without it.
    pub required: bool,
    /// What it says, for people.
    pub meaning: &'static str,
    /// The parameter and the value beside which alone it is read; none: always.
    only_with: Option<(&'static str, &'static str)>,
}

impl Parameter {
    /// One without which nothing can be prepared.
    #[must_use]
    pub const fn required(kind: Kind, name: &'static str, meaning: &'static str) -> Self {
        Self { kind, name, required: true, meaning, only_with: None }
    }

    /// One that may be left out.
    #[must_use]
    pub const fn optional(kind: Kind, name: &'static str, meaning: &'static str) -> Self {
        Self { kind, name, required: false, meaning, only_with: None }
    }

    /// The same, but read only beside the parameter `name` with this `value`.
    #[must_use]
    pub const fn only_with(mut self, name: &'static str, value: &'static str) -> Self {
        self.only_with = Some((name, value));
        self
    }

    /// Whether it is read beside what is said.
    fn is_read(&self, said: &[Param]) -> bool {
        self.only_with.is_none_or(|(name, value)| {
            said.iter().any(|param| param.key.as_str() == name && param.value.as_str() == value)
        })
    }
}

/// The parameters of one adapter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parameters {
    /// The kinds it can carry out; which of them it does is its configuration's to say.
    pub kinds: &'static [Kind],
    /// What it reads.
    pub known: &'static [Parameter],
    /// Whether it hands on what it does not know, to a program that is not ours.
    pub hands_on: bool,
}

/// What carries a kind out, by its name for people, and what it reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carrier {
    /// The adapter.
    pub name: String,
    /// What it must be told.
    pub parameters: Parameters,
}

/// What the log's own rules read, whichever adapter acts.
const COMMON: &[Parameter] = &[
    Parameter::optional(Kind::Restart, PLANNED_PARAM, "`yes` restarts a member that works"),
    Parameter::required(Kind::BanPeer, TTL_PARAM, "milliseconds until the ban ends by itself"),
    Parameter::optional(Kind::IsolateMember, TTL_PARAM, "milliseconds until it ends by itself"),
    Parameter::required(Kind::DeclareDead, "survivor", "the one member that may start alone"),
    Parameter::required(Kind::DeclareDead, "dead", "each dead member, and how that is known"),
    Parameter::optional(Kind::DeclareDead, "fenced", "each live member that is not chosen"),
    Parameter::required(Kind::DeclareDead, "identity", "what the disk of each of them says it is"),
    Parameter::optional(Kind::DeclareDead, "method", "how the survivor starts"),
    Parameter::optional(Kind::DeclareDead, "height", "the newest height each member witnessed"),
    // A `reseat` contains a re-admission.
    Parameter::required(Kind::DeclareDead, "member", MEMBER).only_with("method", "reseat"),
    Parameter::required(Kind::DeclareDead, "host", HOST).only_with("method", "reseat"),
    Parameter::required(Kind::DeclareDead, "directory", DIRECTORY).only_with("method", "reseat"),
    Parameter::required(Kind::Readmit, "member", MEMBER),
    Parameter::required(Kind::Readmit, "host", HOST),
    Parameter::required(Kind::Readmit, "directory", DIRECTORY),
];

const MEMBER: &str = "the id that comes back";
const HOST: &str = "where it comes back";
const DIRECTORY: &str = "the empty directory it comes back on";

impl Parameters {
    /// Nothing is known: whatever is said is handed on.
    pub const UNTOLD: Self = Self { kinds: &[], known: &[], hands_on: true };

    /// Its kinds need nothing but the target.
    #[must_use]
    pub const fn none(kinds: &'static [Kind]) -> Self {
        Self { kinds, known: &[], hands_on: false }
    }

    /// What the log's rules read of a kind, beside what is said.
    pub(crate) fn common(kind: Kind, said: &[Param]) -> impl Iterator<Item = &'static Parameter> {
        COMMON.iter().filter(move |one| one.kind == kind && one.is_read(said))
    }

    /// What this adapter reads of a kind, beside what is said.
    pub fn of<'s>(
        &self,
        kind: Kind,
        said: &'s [Param],
    ) -> impl Iterator<Item = &'static Parameter> + use<'s> {
        self.known.iter().filter(move |one| one.kind == kind && one.is_read(said))
    }

    /// Whether a parameter of that name could mean nothing to it.
    #[must_use]
    pub fn is_closed(&self, kind: Kind) -> bool {
        !self.hands_on && self.kinds.contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_is_known_for_exactly_what_may_end_by_itself() {
        for kind in Kind::ALL {
            let ttl = Parameters::common(*kind, &[]).find(|one| one.name == TTL_PARAM);
            assert_eq!(ttl.is_some(), kind.may_end_by_itself(), "{kind}");
            assert_eq!(ttl.is_some_and(|one| one.required), kind.must_end_by_itself(), "{kind}");
        }
    }
}
