//! The input of a rule: one proposal, the ledger, the observations and a time.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::declaration::Readmission;
use quorate_attest::id::{ClusterId, KeyName, MemberId, ProposalId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::preflight::Preflight;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_attest::vote::VoteChoice;

use crate::ledger::{Ledger, Outage, Outages, Setbacks};
use crate::observation::{Health, Observations, Observers, Seen, health, is_idle, seen};

/// The proposal's progress so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProposalProgress<'a> {
    pub(crate) opened: Option<LogTime>,
    pub(crate) approved: Option<LogTime>,
    /// The votes that count, ascending by name.
    pub(crate) votes: &'a [(KeyName, VoteChoice)],
    /// Backups that other open proposals and unresolved decisions of the cluster name.
    pub(crate) pinned: BTreeSet<Word>,
    /// For an automatic proposal: an operator's that comes first.
    pub(crate) operators_next: Option<ProposalId>,
    pub(crate) preflights: &'a [Signed<Preflight>],
}

/// The whole input of a rule.
pub(crate) struct Context<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) observations: &'a Observations,
    pub(crate) outages: &'a Outages,
    pub(crate) setbacks: &'a Setbacks,
    pub(crate) proposal: &'a Proposal,
    pub(crate) id: ProposalId,
    pub(crate) circumstances: ProposalProgress<'a>,
    pub(crate) now: LogTime,
}

impl Context<'_> {
    pub(crate) fn charter(&self) -> &Charter {
        self.ledger.charter()
    }

    /// Returns the charter's value of a rule in this cluster.
    pub(crate) fn word(&self, rule: &str) -> Option<&str> {
        self.charter().rule(&self.proposal.cluster, rule).map(Word::as_str)
    }

    /// Returns the charter's span for a rule in this cluster.
    pub(crate) fn span(&self, rule: &str) -> Option<Span> {
        self.word(rule)?.parse().ok()
    }

    /// Returns the maximum age of a fact.
    pub(crate) fn freshness(&self) -> Span {
        self.charter().freshness(&self.proposal.cluster)
    }

    /// Returns how long a member must be silent before that counts.
    pub(crate) fn grace(&self) -> Span {
        self.charter().grace(&self.proposal.cluster)
    }

    /// Returns whether it is a first or cold start.
    pub(crate) fn is_start(&self) -> bool {
        StartKind::of(self.charter(), self.proposal).is_some()
    }

    /// Returns whether automation opened it. A return only carries out what operators have voted.
    pub(crate) fn is_automatic(&self) -> bool {
        self.charter().agent(&self.proposal.proposer).is_some()
            && !Readmission::is_return(self.charter(), self.proposal)
    }

    /// Returns whether operators have ordered it: one of them, or enough parties' operators.
    pub(crate) fn has_operator(&self) -> bool {
        self.charter().is_ordered_by_operators(self.proposal, self.approving_operators())
    }

    /// Returns what an attestation lacks: the approvals of two operators, or of a quorum of parties.
    pub(crate) fn missing_attesters(&self) -> Option<String> {
        let charter = self.charter();
        if charter.has_enough_operators(self.approving_operators(), 2) {
            None
        } else if charter.has_parties() {
            Some(format!("the approvals of {} parties' operators", charter.party_quorum()))
        } else {
            Some("two operators' approvals".to_owned())
        }
    }

    fn approving_operators(&self) -> impl Iterator<Item = &KeyName> {
        let operators = self.charter().operator.iter().map(|line| line.key.name());
        operators.filter(|name| self.is_approved_by(name))
    }

    /// Returns whether this key's approval counts for it.
    pub(crate) fn is_approved_by(&self, name: &KeyName) -> bool {
        let wanted = (name, VoteChoice::Approve);
        self.circumstances.votes.binary_search_by_key(&wanted, |(by, said)| (by, *said)).is_ok()
    }

    /// Returns the newest observation of `member`'s own agent, however old.
    pub(crate) fn own_reports(&self, member: &MemberId) -> impl Iterator<Item = &Observe> {
        let own =
            self.charter().agents(&self.proposal.cluster).filter(move |it| it.member == *member);
        own.filter_map(|line| self.observations.latest(line.key.name()))
    }

    pub(crate) fn health(&self, member: &MemberId) -> Health {
        HealthView::new(self.ledger, self.observations, &self.proposal.cluster, self.now).of(member)
    }

    /// Returns the cluster's members that are neither tombstoned nor enforcers.
    pub(crate) fn roster(&self) -> Vec<MemberId> {
        roster(self.ledger, &self.proposal.cluster)
    }

    /// Returns the member's outages that decisions caused and nothing has ended.
    pub(crate) fn outages_of(&self, member: &MemberId) -> impl Iterator<Item = (Kind, Outage)> {
        let member = member.clone();
        let out = self.outages.of(&self.proposal.cluster, self.now);
        out.filter(move |(target, ..)| {
            self.charter().member_named(&self.proposal.cluster, target).as_ref() == Some(&member)
                && !mutant::is("outages-not-counted")
        })
        .map(|(_, kind, outage)| (kind, outage))
    }

    /// Returns the age of the report by which the member's own agent last said that it does not
    /// participate, unless that agent has taken it back (rules version 3).
    pub(crate) fn idle_report_age(&self, member: &MemberId) -> Option<Span> {
        if !self.charter().is_v3() || mutant::is("idle-member-counts") {
            return None;
        }
        let own = self.charter().agents(&self.proposal.cluster).find(|it| it.member == *member)?;
        let observe = self.observations.latest(own.key.name())?;
        is_idle(observe, member).then(|| self.now.since(observe.observed))
    }

    /// Returns whether a member counts towards the floor unless it is idle: it is healthy, and no
    /// decision took it out. After a failed action it must be observed again, allowing for clock skew.
    pub(crate) fn counts(&self, member: &MemberId) -> bool {
        let (ledger, cluster) = (self.ledger, &self.proposal.cluster);
        let setback =
            self.setbacks.of(cluster, member).filter(|_| !mutant::is("setback-forgotten"));
        let since = setback.map_or(LogTime::MIN, |at| at.saturating_add(self.charter().skew));
        let health_view =
            HealthView { since, ..HealthView::new(ledger, self.observations, cluster, self.now) };
        health_view.of(member) == Health::Healthy && self.outages_of(member).next().is_none()
    }
}

/// Returns the members of a cluster that are neither tombstoned nor enforcers.
pub(crate) fn roster(ledger: &Ledger, cluster: &ClusterId) -> Vec<MemberId> {
    let dead = ledger.tombstoned(cluster);
    let members = ledger.charter().quorum_members(cluster).map(|line| line.member.clone());
    members.filter(|member| !dead.contains(member)).collect()
}

/// The health of a cluster's members, from the fresh facts of each member's own agent and of the
/// agents that are not tombstoned. Tombstoned agents and those of enforcers count neither as expected
/// nor as reporting (*floor*).
pub(crate) struct HealthView<'a> {
    ledger: &'a Ledger,
    observations: &'a Observations,
    cluster: &'a ClusterId,
    /// Only later observations count.
    since: LogTime,
    now: LogTime,
    /// The observations that count, each with its agent's member. Computed on first use.
    reports: OnceCell<Vec<(&'a Observe, &'a MemberId)>>,
}

impl<'a> HealthView<'a> {
    pub(crate) fn new(
        ledger: &'a Ledger,
        observations: &'a Observations,
        cluster: &'a ClusterId,
        now: LogTime,
    ) -> Self {
        Self { ledger, observations, cluster, since: LogTime::MIN, now, reports: OnceCell::new() }
    }

    pub(crate) fn of(&self, member: &MemberId) -> Health {
        let (charter, cluster) = (self.ledger.charter(), self.cluster);
        let window = charter.freshness(cluster);
        let counts = |observe: &&Observe| {
            observe.cluster == *cluster
                && observe.observed > self.since
                && self.now.since(observe.observed) <= window
        };
        let own = charter.agents(cluster).find(|line| line.member == *member);
        let own = own.map(|line| line.key.name());
        // The own agent's report is conclusive, which saves reading all others.
        let said = own.and_then(|name| self.observations.latest(name)).filter(counts);
        match said.and_then(|observe| seen(observe, member)) {
            Some(Seen::Up) => return Health::Healthy,
            Some(Seen::Down) => return Health::Down,
            Some(Seen::Unreachable) | None => {}
        }
        let reports = self.reports.get_or_init(|| {
            let all = self.observations.signed().map(|signed| &signed.statement).filter(counts);
            all.filter_map(|it| Some((it, &charter.agent(&it.agent)?.member))).collect()
        });
        let mut ignored = self.ledger.tombstoned(cluster);
        ignored.extend(charter.enforcers(cluster));
        let others = charter
            .agents(cluster)
            .filter(|line| line.member != *member && !ignored.contains(&line.member))
            .count();
        let voices =
            reports.iter().filter(|(_, beside)| *beside == member || !ignored.contains(*beside));
        let voices = voices.map(|(observe, _)| *observe);
        let found = health(voices.clone(), Observers { own, others }, member);
        // Idle agents report only changes, so a dishonest party's may be the only fresh report.
        let witnesses = voices.filter(|it| seen(it, member).is_some()).map(|it| &it.agent);
        if found == Health::Unreachable && !charter.includes_honest_party(witnesses) {
            return Health::Unknown;
        }
        found
    }
}
