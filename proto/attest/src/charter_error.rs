//! The reasons why a charter is invalid. They are among the errors of every text, so they lie below the grammar.

use std::fmt::{self, Display, Formatter};

use thiserror::Error;

use crate::id::{ClusterId, KeyName, MemberId};
use crate::key::KeyType;
use crate::remediation::{Class, Kind};
use crate::scope::Scope;
use crate::version::Version;
use crate::words;

/// Longest charter of version 1 in bytes. [`Limit::Bytes`] gives it for every version.
pub const CHARTER_BYTES_MAX: usize = 40_000;

/// The reason why a well-formed charter is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CharterError {
    /// `previous` is set in epoch 1, or missing in a later epoch.
    #[error("`previous` does not match epoch {epoch}: only epoch 1 has no previous charter")]
    Previous { epoch: u64 },
    /// n is not 3, 4, 5 or 7. A recovered log may have 1 or 2 until it has grown back.
    #[error("{coordinators} coordinators: only 3, 4, 5 or 7 are supported")]
    Coordinators { coordinators: u32 },
    /// f > ⌊(n − 1) / 3⌋.
    #[error("{coordinators} coordinators tolerate at most {max} Byzantine faults, not {faults}")]
    Faults { coordinators: u32, faults: u32, max: u32 },
    /// k is not ⌊(n + f) / 2⌋ + 1.
    #[error(
        "the threshold is {written}, but {coordinators} coordinators with {faults} Byzantine \
             faults need {needed}"
    )]
    Threshold { coordinators: u32, faults: u32, written: u32, needed: u32 },
    /// A line about parties or rights that would have no effect, or something without an owner.
    #[error("invalid value {found:?} of {key:?}: {why}")]
    Parties { key: &'static str, found: String, why: &'static str },
    #[error("{what} must be above 0")]
    ZeroSpan { what: &'static str },
    #[error("the key of {name} has type {found:?}, but its line requires {expected:?}")]
    KeyType { name: KeyName, expected: KeyType, found: KeyType },
    /// A key that is not named by network, role and id, or a log key not named like the origin.
    #[error("the key {name} must be called {expected}")]
    KeyNameForm { name: KeyName, expected: String },
    /// One public key in two lines, which would count as two signers.
    #[error("{first} and {second} have the same public key")]
    SameKey { first: KeyName, second: KeyName },
    #[error("two keys are called {name}")]
    SameName { name: KeyName },
    /// More log keys than coordinators.
    #[error("{keys} log keys for {coordinators} coordinators: at most one each is allowed")]
    LogKeys { keys: usize, coordinators: u32 },
    /// Two lines that configure the same thing.
    #[error("duplicate {key:?} lines for {about}")]
    LineTwice { key: &'static str, about: String },
    #[error("a {key:?} line names the cluster {cluster}, which the charter does not define")]
    UnknownCluster { key: &'static str, cluster: ClusterId },
    #[error("the cluster {cluster} has no member")]
    NoMember { cluster: ClusterId },
    #[error("{agent} is the agent of {cluster}/{member}, which the charter does not define")]
    UnknownMember { agent: KeyName, cluster: ClusterId, member: MemberId },
    /// A class without a line for `*`. There are no built-in defaults.
    #[error("the class {class} has no line for *")]
    ClassMissing { class: Class },
    #[error("the charter class must have exactly one line, for *, with both spans 0")]
    CharterClassForm,
    /// A charter class below the minimum: more than half of the operators, and at least 2.
    #[error("the charter class must require more than half of the operators and at least 2")]
    CharterClassWeak,
    /// An invalid fraction, or a class that requires no approval.
    #[error(
        "the class {class} for {scope} has an invalid threshold: {numerator}/{denominator}, \
             min {min}"
    )]
    Share { class: Class, scope: Scope, numerator: u32, denominator: u32, min: u32 },
    /// A class whose decisions could never start.
    #[error("the class {class} for {scope} has no start window")]
    NoStartWindow { class: Class, scope: Scope },
    /// A class that even all voters together cannot approve.
    #[error("{kind} ({class}) on {} of {cluster} is unreachable: {have} approvals of {need}, {operators_have} operators of {operators_need}", target.as_ref().map_or("no member", MemberId::as_str))]
    Unreachable {
        cluster: ClusterId,
        class: Class,
        kind: Kind,
        target: Option<MemberId>,
        have: u32,
        need: u32,
        operators_have: u32,
        operators_need: u32,
    },
    /// Even all operators together cannot amend this charter.
    #[error("the charter class is unreachable: {have} operators, {need} needed")]
    CharterUnreachable { have: u32, need: u32 },
    /// A `version` line for a single cluster, or of a version that this build does not implement.
    #[error(
        "`rule {line}` is not supported: the line must be `rule * version <n>` with n from 1 to \
         {}; a higher version needs a newer release of quorate",
        Version::LATEST
    )]
    Version {
        /// The line, without its key.
        line: String,
    },
    #[error("{0}")]
    Limit(Excess),
}

words! {
    /// A limit on the size of a charter. Refusals and alarms use its name.
    pub enum Limit {
        /// Members of one cluster. A member has at most one agent.
        MembersPerCluster => "members-per-cluster",
        /// Members of all clusters together.
        Members => "members-per-charter",
        /// Clusters.
        Clusters => "clusters-per-charter",
        /// Operators.
        Operators => "operators-per-charter",
        /// `rule` lines.
        Rules => "rules-per-charter",
        /// Bytes of the text, without signatures.
        Bytes => "charter-bytes",
    }
}

impl Limit {
    /// Returns the largest supported value, or `None` where only the charter's bytes bound it.
    #[must_use]
    pub const fn max(self, version: Version) -> Option<usize> {
        Some(match (self, version) {
            (Self::MembersPerCluster, _) => version.limits().members,
            (Self::Members | Self::Clusters | Self::Operators, Version::V1) => return None,
            (Self::Members, _) => 2_000,
            (Self::Clusters, _) => 200,
            (Self::Operators, _) => 64,
            (Self::Rules, Version::V1) => 256,
            (Self::Rules, _) => 2_000,
            (Self::Bytes, Version::V1) => CHARTER_BYTES_MAX,
            (Self::Bytes, _) => 960 << 10,
        })
    }

    const fn unit(self) -> &'static str {
        match self {
            Self::MembersPerCluster | Self::Members => "members",
            Self::Clusters => "clusters",
            Self::Operators => "operators",
            Self::Rules => "`rule` lines",
            Self::Bytes => "bytes",
        }
    }
}

/// A limit that a charter exceeds. Its message names the limit and the way forward.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excess {
    /// The limit.
    pub limit: Limit,
    /// The cluster, for a limit on one cluster.
    pub cluster: Option<ClusterId>,
    /// The charter's value.
    pub found: usize,
    /// The largest supported value.
    pub max: usize,
    /// The charter's version.
    pub version: Version,
}

impl Display for Excess {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let Self { limit, cluster, found, max, version } = self;
        match cluster {
            Some(cluster) => write!(out, "cluster {cluster}")?,
            None => out.write_str("the charter")?,
        }
        let unit = limit.unit();
        write!(out, " has {found} {unit}, and the limit `{limit}` is {max} ")?;
        write!(out, "under rules version {version}; ")?;
        let latest = limit.max(Version::LATEST).filter(|latest| latest > max);
        if latest.is_none_or(|latest| *found > latest) {
            out.write_str(match limit {
                Limit::MembersPerCluster => "remove members or split the cluster",
                Limit::Operators => "list fewer operators",
                Limit::Rules => "replace the rules of single clusters by rules for `*`",
                Limit::Members | Limit::Clusters | Limit::Bytes => {
                    "move clusters to another deployment"
                }
            })?;
            out.write_str(if latest.is_some() { ", then " } else { "" })?;
        }
        latest.map_or(Ok(()), |latest| {
            write!(
                out,
                "upgrade every coordinator and agent, and amend to version {}, which allows \
                 {latest}: `quorate upgrade`",
                Version::LATEST
            )
        })
    }
}
