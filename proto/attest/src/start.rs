//! The first start and the cold start of a cluster (rules version 3, R23).
//!
//! A start is a `declare-dead` with `param start`. Its survivor starts alone like any other. Its
//! `fenced` members each have a signed stop, and come back with their data once it is effective. Its
//! `dead` members stay dead, unless the text lets them [return](crate::declaration::RETURN_PARAM) without it.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::charter::{Charter, ClassPolicy};
use crate::declaration::Readmission;
use crate::id::{KeyName, MemberId};
use crate::log_time::Span;
use crate::mutant;
use crate::preflight::{AcceptedLoss, Loss};
use crate::proposal::Proposal;
use crate::remediation::{Class, Kind};
use crate::text::words;

/// The parameter that makes a declaration a start.
pub const START_PARAM: &str = "start";

/// In the fact `recovery`, beside each [`StartKind`] that the system needs: the agent can execute `declare-dead`.
pub const DECLARE_WORD: &str = "declare";
/// Its member has held data as a part of its cluster.
pub const HAS_RUN_WORD: &str = "has-run";

words! {
    /// The occasion of a start.
    #[derive(BorshSerialize, BorshDeserialize)]
    pub enum StartKind {
        /// The cluster has never run, and no member holds data.
        First => "first",
        /// No member serves, and the system needs one of them to start alone.
        Cold => "cold",
    }
}

impl StartKind {
    /// Returns the kind of start that `proposal` is under `charter`, if it is one.
    pub fn of(charter: &Charter, proposal: &Proposal) -> Option<Self> {
        let applies = proposal.kind == Kind::DeclareDead && charter.is_v3();
        proposal.single(START_PARAM).filter(|_| applies)?.value.as_str().parse().ok()
    }

    /// Returns the part of a start's text that no start may have. The text cites a signed stop of each
    /// of `stopped`.
    pub(crate) fn forbidden(
        self,
        proposal: &Proposal,
        stopped: &BTreeSet<MemberId>,
    ) -> Option<&'static str> {
        let has = |key| proposal.params(key).next().is_some();
        if self == Self::First && has("dead") {
            Some("start first, with a dead member")
        } else if has("backup") || has("member") {
            Some("start, with a backup or a readmission")
        } else if !returning(proposal).is_subset(stopped) && !mutant::is("absent-member-returns") {
            Some("start, with a fenced member that has no signed stop")
        } else {
            None
        }
    }
}

/// Returns the members that come back with their data after the start `proposal`.
pub fn returning(proposal: &Proposal) -> BTreeSet<MemberId> {
    proposal.params("fenced").filter_map(|param| param.value.as_str().parse().ok()).collect()
}

impl Charter {
    /// Returns how many operators must approve `proposal`, if it is a restart that adopts its member's
    /// data. That gives up the cluster's data, so they are as many as for an irreversible kind.
    pub fn operators_to_adopt(&self, proposal: &Proposal) -> Option<u32> {
        if !proposal.is_planned_restart() || AcceptedLoss::of(proposal) != AcceptedLoss::Any {
            return None;
        }
        Some(self.policy(&proposal.cluster, Class::Irreversible)?.operators)
    }

    /// Returns the policy that applies to `proposal`: that of its class, unless it is a start that
    /// gives up no member and no data. Nothing of that is irreversible, so it needs one operator and
    /// has no veto window. From rules version 4, a restart that adopts data needs more operators,
    /// and a readmission that gives nothing up has no veto window. From version 5, a loss that the text
    /// accepts needs more than half of the operators with full rights.
    pub fn policy_of(&self, proposal: &Proposal) -> Option<ClassPolicy> {
        let mut policy = self.policy(&proposal.cluster, proposal.kind.class())?;
        // The operators have voted on a return, and could veto it, as a part of its declaration.
        if Readmission::is_return(self, proposal) {
            return Some(ClassPolicy { min: 1, operators: 0, veto: Span::ZERO, ..policy });
        }
        if self.needs_operators_for_loss(proposal) && !mutant::is("minority-accepts-a-loss") {
            policy = self.with_full_majority(policy);
        }
        if let Some(operators) = self.operators_to_adopt(proposal)
            && self.is_v4()
            && !mutant::is("one-operator-adopts")
        {
            return Some(ClassPolicy { operators: operators.max(policy.operators), ..policy });
        }
        if Readmission::is_replacement(self, proposal) {
            let operators = u32::from(!mutant::is("agents-replace-a-disk"));
            return Some(ClassPolicy { operators, veto: Span::ZERO, ..policy });
        }
        if Readmission::gives_nothing_up(self, proposal) {
            return Some(ClassPolicy { veto: Span::ZERO, ..policy });
        }
        let is_lossless = || {
            let keeps_all = proposal.params("dead").next().is_none()
                && AcceptedLoss::of(proposal) == AcceptedLoss::UpTo(Loss::NONE);
            keeps_all && !self.attests_hosts(proposal) || mutant::is("lossy-start-by-one-operator")
        };
        Some(if StartKind::of(self, proposal).is_some() && is_lossless() {
            ClassPolicy { operators: policy.operators.min(1), veto: Span::ZERO, ..policy }
        } else {
            policy
        })
    }

    /// Lists the members for which a first start lacks the approval of their own agent, which signs
    /// with it that its member holds no data (*last-copy*).
    pub fn unconfirmed_members(
        &self,
        proposal: &Proposal,
        has_approved: impl Fn(&KeyName) -> bool,
    ) -> Vec<&MemberId> {
        let is_first = StartKind::of(self, proposal) == Some(StartKind::First);
        if !is_first || mutant::is("first-start-without-every-agent") {
            return Vec::new();
        }
        let approvers = self.agents(&proposal.cluster).filter(|it| has_approved(it.key.name()));
        let confirmed: BTreeSet<&MemberId> = approvers.map(|line| &line.member).collect();
        let enforcers = self.enforcers(&proposal.cluster);
        let members = self.member.iter();
        let members = members
            .filter(|line| line.cluster == proposal.cluster && !enforcers.contains(&line.member));
        members.map(|line| &line.member).filter(|member| !confirmed.contains(member)).collect()
    }
}
