//! The lines of an observation, and the keys that this release writes or reads.
//!
//! Observations enter the Raft log, so a key never changes its word. A fact keeps its key as text, because
//! one that this release does not know must still be read, verified and stored byte for byte.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::id::{FactKey, Word};
use crate::text::{UnknownWord, words};
use crate::word::key_and_words;

/// `fact <label> <word>[ <word>]`, for instance `fact member n2 unreachable`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
pub struct Fact {
    pub key: FactKey,
    pub value: Word,
    pub extra: Option<Word>,
}

impl Display for Fact {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.key, self.value)?;
        match &self.extra {
            Some(extra) => write!(formatter, " {extra}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Fact {
    type Err = UnknownWord;

    fn from_str(line: &str) -> Result<Self, UnknownWord> {
        let (key, value, extra) =
            key_and_words(line).ok_or_else(|| UnknownWord::new("Fact", line))?;
        Ok(Self { key, value, extra })
    }
}

words! {
    /// The known keys of facts. One compares equal to the key of a signed fact, and of a listed
    /// one.
    pub enum FactKind {
        /// `member <id> up|down|unreachable`: the result of a probe.
        Member => "member",
        /// `agent <member> running`: the agent has nothing else to report.
        Agent => "agent",
        /// `starting <member>`: the agent's own member is starting.
        Starting => "starting",
        /// `unstarted <member>`: the agent's own member has never run on its host.
        Unstarted => "unstarted",
        /// `idle <member>`: the agent's own member answers, but does not participate.
        Idle => "idle",
        /// `no-restart <member>`: the agent's own member fails its probe, but is neither crashed
        /// nor hung.
        NoRestart => "no-restart",
        /// `stopped-by-hand <member> [<unit>]`: a person has stopped the agent's own member.
        StoppedByHand => "stopped-by-hand",
        /// `stopped <member> [<digest>]`: a signed stop under that hold, or else for a tombstone.
        Stopped => "stopped",
        /// `shut-out <member> <token>`: that declaration's tombstone is on the disk for the
        /// member's gate, and the member has been stopped since.
        ShutOut => "shut-out",
        /// `released <member> <ms>`, which withdraws all earlier stops at that time. It makes a
        /// withdrawal differ from earlier observations, so that it is replicated.
        Released => "released",
        /// `fenced <member> <digest>`: a fencing proof.
        Fenced => "fenced",
        /// `host <member> <mode>`, signed unless both the cluster and the host are armed.
        Host => "host",
        /// `place <host> <directory>`: where the agent's own member would be readmitted.
        Place => "place",
        /// `address <member> <host>`: a host at which the agent knows that member.
        Address => "address",
        /// `voter <name> up|unreachable`: a voter of the system that the charter lacks.
        Voter => "voter",
        /// `recovery <word>`: what the system can and needs, in the words of [`crate::start`].
        Recovery => "recovery",
        /// `roster <index>`: the newest change of the roster that the agent knows.
        Roster => "roster",
        /// `unsettled <count>`: the agent remembers so many changes that the log lacks.
        Unsettled => "unsettled",
        /// `view <number>`: the view of a chain's consensus.
        View => "view",
        /// `candidate <target> <rank>`: a view change there may end the stall. 0 is best.
        Candidate => "candidate",
        /// `stall <key> <value>`: a parameter of that view change.
        Stall => "stall",
        /// `power <member> <n>`: the voting power of a member that participates.
        Power => "power",
        /// `power-idle <member> <n>`: the same for one that does not.
        PowerIdle => "power-idle",
        /// `power-outside <n> <largest>`: the participating power outside the charter.
        PowerOutside => "power-outside",
        /// `power-total <n>`: the power of all validators.
        PowerTotal => "power-total",
        /// `peer-minimum <setting> <n>`: the fewest peers that the agent's own node needs.
        PeerMinimum => "peer-minimum",
        /// `peer-needed <peer> <left>`: a ban of that peer would leave too few.
        PeerNeeded => "peer-needed",
        /// `signal <playbook>/<signal> <target>`: the agent has measured that it holds.
        Signal => "signal",
        /// `check <incident>/<check> <result>:<value>`: a closing check.
        Check => "check",
        /// `measure <name> <value>`, sent while a decision runs. No rule reads it.
        Measure => "measure",
        /// `drill running|idle <due, or 0>`: the state of the agent's drills.
        Drill => "drill",
        /// `drill-last passed|failed <finished>/<recovery ms>/<data age ms>`.
        DrillLast => "drill-last",
        /// `drill-ask <backup> <started>`: a request for a rehearsed vote.
        DrillAsk => "drill-ask",
        /// `drill-vote <proposal> <signature>`: the answer.
        DrillVote => "drill-vote",
        /// `abstains <proposal> <reason>`, with `~` for blanks. No rule reads it.
        Abstains => "abstains",
        /// `unable vote <reason>`, with `~` for blanks: the agent cannot record a vote. No rule
        /// reads it.
        Unable => "unable",
        /// `version <n>`: the newest rules that the agent supports.
        Version => "version",
        /// `omitted <count>`: so many facts did not fit.
        Omitted => "omitted",
    }
}

impl FactKind {
    /// Returns the fact with this key and the one or two `words`; `None` if those are not valid.
    pub fn fact(self, words: impl Display) -> Option<Fact> {
        format!("{self} {words}").parse().ok()
    }
}

impl PartialEq<FactKind> for FactKey {
    fn eq(&self, kind: &FactKind) -> bool {
        self.as_str() == kind.as_str()
    }
}

impl PartialEq<FactKind> for String {
    fn eq(&self, kind: &FactKind) -> bool {
        self == kind.as_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_facts_are_frozen_and_an_unknown_one_is_kept() {
        let keys =
            Vec::from_iter(FactKind::ALL.iter().map(|it| it.fact("x").unwrap().key.to_string()));
        assert_eq!(
            keys.join(" "),
            "member agent starting unstarted idle no-restart stopped-by-hand stopped \
             shut-out released fenced host place address voter recovery roster \
             unsettled view candidate stall power power-idle power-outside power-total \
             peer-minimum peer-needed signal check measure drill drill-last drill-ask \
             drill-vote abstains unable version omitted"
        );
        assert_eq!("later a b".parse::<Fact>().unwrap().to_string(), "later a b");
    }
}
