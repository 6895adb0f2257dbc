//! The loss that a proposal accepts under a charter, and whose approval that needs (*last-copy*).
//!
//! From rules version 5, only operators accept a loss, and only in the voted text. The one exception
//! is the line `rule <cluster> failover-loss <loss>`: with asynchronous replication, the last writes of
//! a lost primary are never known, so without it no such cluster could fail over unattended.
//!
//! An agent can measure a loss, but cannot know what the data is worth. The accepted amount is in the text so that
//! every signature covers it: a loss that has grown beyond it since the vote needs another vote.

use super::Charter;
use crate::id::ClusterId;
use crate::loss::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss, forgoes_copy};
use crate::mutant;
use crate::operator_statement::Scope;
use crate::proposal::Proposal;
use crate::remediation::Kind;

/// The name of the rule that lets an automatic failover lose data.
pub const FAILOVER_LOSS_RULE: &str = "failover-loss";

impl Charter {
    /// Returns the loss that an automatic failover of `cluster` may have.
    pub fn failover_loss(&self, cluster: &ClusterId) -> Loss {
        if !self.is_v5() {
            return Loss::UNKNOWN;
        }
        let stated = self.rule(cluster, FAILOVER_LOSS_RULE);
        stated.and_then(|word| word.as_str().parse().ok()).unwrap_or(Loss::NONE)
    }

    /// Sets the loss that an automatic failover of `cluster` may have.
    pub fn set_failover_loss(&mut self, cluster: &ClusterId, loss: Loss) {
        self.set_valid(Scope::Cluster(cluster.clone()), FAILOVER_LOSS_RULE, loss);
    }

    /// Returns the loss that `proposal` accepts. Every check of a measured loss compares it with this.
    pub fn accepted_loss(&self, proposal: &Proposal) -> AcceptedLoss {
        let is_stated = proposal.params(ACCEPT_LOSS_PARAM).next().is_some();
        if is_stated {
            AcceptedLoss::of(proposal)
        } else if !self.is_v5() || mutant::is("automation-accepts-a-loss") {
            // Under the older rules a text without the parameter set no limit, and it keeps that meaning.
            AcceptedLoss::UpTo(Loss::UNKNOWN)
        } else if self.is_automatic_failover(proposal) {
            AcceptedLoss::UpTo(self.failover_loss(&proposal.cluster))
        } else {
            AcceptedLoss::of(proposal)
        }
    }

    /// Returns whether the text of `proposal` accepts a loss that needs more than half of the operators
    /// with full rights (rules version 5). Going on without a copy counts as one.
    pub fn needs_operators_for_loss(&self, proposal: &Proposal) -> bool {
        let allowed = if self.is_automatic_failover(proposal) {
            self.failover_loss(&proposal.cluster)
        } else {
            Loss::NONE
        };
        let is_beyond = match AcceptedLoss::of(proposal) {
            AcceptedLoss::UpTo(loss) => !AcceptedLoss::UpTo(allowed).covers(loss),
            AcceptedLoss::Any => true,
        };
        let is_uncopied = forgoes_copy(&proposal.param) && !mutant::is("minority-forgoes-a-copy");
        self.is_v5() && (is_beyond || is_uncopied)
    }

    fn is_automatic_failover(&self, proposal: &Proposal) -> bool {
        proposal.kind == Kind::Failover && self.agent(&proposal.proposer).is_some()
    }
}
