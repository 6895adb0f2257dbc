//! What a rule looks at: one proposal, the ledger, the observations, and a time. Nothing else.

use std::collections::BTreeSet;

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, MemberId, ProposalId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::preflight::Preflight;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Verdict;

use crate::ledger::{Ledger, Outage, Outages, Setbacks};
use crate::observation::{Health, Observations, Observers, Seen, health, seen};

/// What a rule needs to know of the proposal's own way so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Circumstances<'a> {
    /// When it was opened.
    pub(crate) opened: Option<LogTime>,
    /// Since when it is approved.
    pub(crate) approved: Option<LogTime>,
    /// The votes that count, rising by name.
    pub(crate) votes: &'a [(KeyName, Verdict)],
    /// Backups that other open proposals and unresolved decisions of the cluster name.
    pub(crate) pinned: BTreeSet<Word>,
    /// For an automatic proposal: an operator's approved one that is about to need the slot.
    pub(crate) operators_next: Option<ProposalId>,
    /// The executors' preflights.
    pub(crate) preflights: &'a [Signed<Preflight>],
}

/// The whole input of a rule.
pub(crate) struct Scene<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) observations: &'a Observations,
    pub(crate) outages: &'a Outages,
    pub(crate) setbacks: &'a Setbacks,
    pub(crate) proposal: &'a Proposal,
    pub(crate) id: ProposalId,
    pub(crate) circumstances: Circumstances<'a>,
    pub(crate) now: LogTime,
}

impl Scene<'_> {
    pub(crate) fn charter(&self) -> &Charter {
        self.ledger.charter()
    }

    /// The charter's word for a rule in this cluster.
    pub(crate) fn word(&self, rule: &str) -> Option<&str> {
        self.charter().rule(&self.proposal.cluster, rule).map(Word::as_str)
    }

    /// The charter's span for a rule in this cluster.
    pub(crate) fn span(&self, rule: &str) -> Option<Span> {
        self.word(rule)?.parse().ok()
    }

    /// How old a fact may be.
    pub(crate) fn freshness(&self) -> Span {
        self.charter().freshness(&self.proposal.cluster)
    }

    /// How long silence must last before it may count for anything.
    pub(crate) fn grace(&self) -> Span {
        self.charter().grace(&self.proposal.cluster)
    }

    /// Whether automation opened it.
    pub(crate) fn is_automatic(&self) -> bool {
        self.charter().agent(&self.proposal.proposer).is_some()
    }

    /// Whether an operator's approval counts for it.
    pub(crate) fn has_operator(&self) -> bool {
        self.charter().operator.iter().any(|line| self.is_approved_by(line.key.name()))
    }

    /// Whether this key's approval counts for it.
    pub(crate) fn is_approved_by(&self, name: &KeyName) -> bool {
        let wanted = (name, Verdict::Approve);
        self.circumstances.votes.binary_search_by_key(&wanted, |(by, said)| (by, *said)).is_ok()
    }

    /// What is believed of a member now.
    pub(crate) fn health(&self, member: &MemberId) -> Health {
        believed(self.ledger, self.observations, &self.proposal.cluster, member, self.now)
    }

    /// The cluster's members that are not tombstoned.
    pub(crate) fn roster(&self) -> Vec<MemberId> {
        roster(self.ledger, &self.proposal.cluster)
    }

    /// The ways in which decisions may have taken this member out, and nothing brought it back.
    pub(crate) fn outages_of(&self, member: &MemberId) -> impl Iterator<Item = (Kind, Outage)> {
        let member = member.clone();
        let out = self.outages.of(&self.proposal.cluster, self.now);
        out.filter(move |(target, ..)| {
            self.charter().member_named(&self.proposal.cluster, target).as_ref() == Some(&member)
                && !mutant::is("outages-not-counted")
        })
        .map(|(_, kind, outage)| (kind, outage))
    }

    /// Whether a member counts towards the floor: it is healthy, and no decision took it out. After an action on
    /// it ended badly it has to be seen again, by whatever clock of those that the charter allows.
    pub(crate) fn counts(&self, member: &MemberId) -> bool {
        let (ledger, cluster) = (self.ledger, &self.proposal.cluster);
        let setback =
            self.setbacks.of(cluster, member).filter(|_| !mutant::is("setback-forgotten"));
        let since = setback.map_or(LogTime::MIN, |at| at.saturating_add(self.charter().skew));
        let health = believed_since(since, ledger, self.observations, cluster, member, self.now);
        health == Health::Healthy && self.outages_of(member).next().is_none()
    }
}

/// The members of a cluster that are not tombstoned.
pub(crate) fn roster(ledger: &Ledger, cluster: &ClusterId) -> Vec<MemberId> {
    let dead = ledger.tombstoned(cluster);
    let members = ledger.charter().members(cluster).map(|line| line.member.clone());
    members.filter(|member| !dead.contains(member)).collect()
}

/// What is believed of a member, by the fresh facts of the agents that are not tombstoned, and of
/// its own. Who is declared dead is not among those who should report, so it is not counted among
/// those who did (*floor*).
pub(crate) fn believed(
    ledger: &Ledger,
    observations: &Observations,
    cluster: &ClusterId,
    member: &MemberId,
    now: LogTime,
) -> Health {
    believed_since(LogTime::MIN, ledger, observations, cluster, member, now)
}

/// The same by what was seen after `since` alone.
fn believed_since(
    since: LogTime,
    ledger: &Ledger,
    observations: &Observations,
    cluster: &ClusterId,
    member: &MemberId,
    now: LogTime,
) -> Health {
    let charter = ledger.charter();
    let own = charter.agents(cluster).find(|line| line.member == *member);
    // The own agent's word settles it, which saves reading every other report of a large cluster.
    let said = own.and_then(|line| observations.latest(line.key.name())).filter(|observe| {
        observe.cluster == *cluster
            && observe.observed > since
            && now.since(observe.observed) <= charter.freshness(cluster)
    });
    match said.and_then(|observe| seen(observe, member)) {
        Some(Seen::Up) => return Health::Healthy,
        Some(Seen::Down) => return Health::Down,
        Some(Seen::Unreachable) | None => {}
    }
    let dead = ledger.tombstoned(cluster);
    let others = charter
        .agents(cluster)
        .filter(|line| line.member != *member && !dead.contains(&line.member))
        .count();
    let observers = Observers { own: own.map(|line| line.key.name()), others };
    let has_voice = |observe: &&Observe| {
        let beside = charter.agent(&observe.agent).map(|line| &line.member);
        beside.is_some_and(|beside| beside == member || !dead.contains(beside))
    };
    let fresh = observations.fresh(cluster, charter.freshness(cluster), now);
    let newer = fresh.filter(|observe| observe.observed > since);
    health(newer.filter(has_voice), observers, member)
}
