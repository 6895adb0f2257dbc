//! The overrides that operators sign together with a proposal that is opened later.
//!
//! An override lasts at most an hour, and the proposal may be opened at any time before it expires.
//! The operators therefore sign one override of each rule for every half hour, and only the current
//! one is submitted. All name that one proposal.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::id::{RuleName, Sentence};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::operator_statement::Override;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::{Signatures, Signed};

use crate::failure::Failure;
use crate::round::note::join;
use crate::signing::Signer;

/// The time between two expiries. A submitted override lasts almost this long, or longer.
pub(crate) const INTERVAL: Span = Span::from_secs(30 * 60);
/// The allowance for this host's clock being ahead of the coordinators'.
const CLOCK_ERROR: Span = Span::from_secs(60);

/// The overrides of one proposal, signed or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Overrides(pub(super) Vec<Signed<Override>>);

impl Overrides {
    /// Adds the overrides of `rule` from `now` until `proposal` expires.
    pub(super) fn add(
        &mut self,
        proposal: &Proposal,
        rule: &RuleName,
        reason: &Sentence,
        now: LogTime,
    ) {
        let mut expires = proposal.expires;
        while expires > now {
            let statement = Override {
                origin: proposal.origin.clone(),
                epoch: proposal.epoch,
                cluster: proposal.cluster.clone(),
                rule: rule.clone(),
                scope: proposal.id(),
                reason: reason.clone(),
                expires,
                nonce: proposal.nonce,
            };
            self.0.push(Signed::new(statement, Vec::new()));
            expires = expires.saturating_sub(INTERVAL);
        }
    }

    /// Lists each rule that is overridden, with the reason.
    pub(super) fn rules(&self) -> BTreeSet<(RuleName, String)> {
        self.0.iter().map(|it| (it.statement.rule.clone(), it.statement.reason.to_text())).collect()
    }

    /// Returns whether all are for `proposal`, and signed only by operators of `charter`.
    pub(super) fn are_valid(&self, proposal: &Proposal, charter: &Charter) -> bool {
        let id = proposal.id();
        self.0.iter().all(|signed| {
            let Override { origin, epoch, cluster, scope, .. } = &signed.statement;
            let is_genuine = || {
                signed.verify_strict(Signatures::Verify, |it| charter.operator_of_line(it)).is_ok()
            };
            (origin, *epoch, cluster, *scope)
                == (&proposal.origin, proposal.epoch, &proposal.cluster, id)
                && (signed.lines.is_empty() || is_genuine())
        })
    }

    pub(super) fn sign(&mut self, signer: &Signer) -> Result<(), Failure> {
        for own in &mut self.0 {
            let signed = signer.sign(own.statement.clone())?;
            join(own, &signed);
        }
        Ok(())
    }

    /// Adds the signatures of another copy.
    pub(super) fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, theirs)| join(own, theirs));
    }

    /// Returns, for each rule, the override that applies at `now` and lasts longest.
    pub(super) fn at(&self, now: LogTime) -> Vec<&Signed<Override>> {
        let earliest = now.saturating_sub(CLOCK_ERROR);
        let applies = |it: &Override| it.in_force(now) && it.in_force(earliest);
        let mut current: Vec<_> = self.0.iter().filter(|it| applies(&it.statement)).collect();
        current.sort_by_key(|it| it.statement.expires);
        let of_rule: BTreeMap<_, _> =
            current.into_iter().map(|it| (&it.statement.rule, it)).collect();
        of_rule.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::leaf::Leaf;
    use quorate_attest::remediation::Kind;

    use super::*;
    use crate::clock;
    use crate::proposal::bundle::VALID_FOR;
    use crate::proposal::{Draft, open_draft};

    #[test]
    fn each_rule_has_one_lasting_override_at_every_minute_of_the_proposal() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let (charter, reason) = (signed.statement, "a test".parse::<Sentence>().unwrap());
        let agent = &charter.agent[0];
        let target = format!("member:{}", agent.member).parse().unwrap();
        let mut draft = Draft::new(Kind::Restart, target, agent.cluster.clone(), reason.clone());
        draft.expires = Some(VALID_FOR);
        let proposal = open_draft(draft, &charter, agent.key.name().clone()).unwrap();
        let (mut overrides, mut now) = (Overrides::default(), clock::now().unwrap());
        for rule in ["budget", "pause"] {
            overrides.add(&proposal, &rule.parse().unwrap(), &reason, now);
        }
        assert!(overrides.are_valid(&proposal, &charter));
        while now <= proposal.expires {
            let current = overrides.at(now);
            let lasts =
                now.saturating_add(INTERVAL).saturating_sub(CLOCK_ERROR).min(proposal.expires);
            assert_eq!(current.len(), 2);
            assert!(
                current.iter().all(|it| it.statement.in_force(now) && it.statement.in_force(lasts))
            );
            now = now.saturating_add(Span::from_secs(60));
        }
        assert!(overrides.at(now).is_empty());
    }
}
