//! A cosigner's checks of a cancellation (R17), which the leaves alone cannot show.
//!
//! The decision must be certified: otherwise a cancellation could take the place of the void of a
//! refused decision and keep its tombstones (*veto-final*). And this coordinator must not have confirmed
//! a claim by an agent for which it is cancelled (*single-effect*). Its state machine rejects such a
//! cancellation too, but a Byzantine leader could replace that state with a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::id::{ClusterId, KeyName, ProposalId};

/// A cancellation that is not certified yet.
#[derive(Debug, Clone)]
pub(super) struct Cancellation {
    pub(super) index: u64,
    /// The index of the cancelled decision's leaf.
    pub(super) decision: u64,
    pub(super) cluster: ClusterId,
    pub(super) proposal: ProposalId,
    /// The executors for which it is cancelled: all, or those of a run that have not reported.
    pub(super) agents: BTreeSet<KeyName>,
}

/// The newest proposal of each cluster on which this process confirmed claims, and their agents.
#[derive(Debug, Default)]
pub(super) struct ConfirmedClaims(BTreeMap<ClusterId, (ProposalId, BTreeSet<KeyName>)>);

impl ConfirmedClaims {
    pub(super) fn insert(&mut self, cluster: ClusterId, proposal: ProposalId, by: Vec<KeyName>) {
        let earlier = self.0.remove(&cluster).filter(|(known, _)| *known == proposal);
        let agents = earlier.into_iter().flat_map(|(_, agents)| agents).chain(by).collect();
        self.0.insert(cluster, (proposal, agents));
    }

    /// Returns whether `cancel` may be cosigned while `certified` leaves are certified.
    pub(super) fn allow(&self, cancel: &Cancellation, certified: u64) -> bool {
        let claimed = self.0.get(&cancel.cluster).filter(|(known, _)| *known == cancel.proposal);
        cancel.decision < certified
            && claimed.is_none_or(|(_, agents)| agents.is_disjoint(&cancel.agents))
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::Digest;

    use super::*;

    #[test]
    fn a_run_is_released_only_from_hosts_without_a_confirmed_claim() {
        let cluster: ClusterId = "hosts".parse().unwrap();
        let proposal = ProposalId(Digest::of(b"run"));
        let agent = |host: &str| KeyName::new(format!("net/agent/{host}")).unwrap();
        let mut claims = ConfirmedClaims::default();
        claims.insert(cluster.clone(), proposal, vec![agent("n1")]);
        claims.insert(cluster.clone(), proposal, vec![agent("n2")]);
        let allows = |host| {
            let (cluster, agents) = (cluster.clone(), BTreeSet::from([agent(host)]));
            claims.allow(&Cancellation { index: 9, decision: 4, cluster, proposal, agents }, 5)
        };
        assert_eq!(["n1", "n2", "n3"].map(allows), [false, false, true]);
    }
}
