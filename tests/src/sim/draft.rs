//! Builds the simulation's proposals.

use quorate_attest::charter::Charter;
use quorate_attest::id::Nonce;
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_node::action::plan::plan;

use super::genesis::{Genesis, cluster};

/// A proposal's action, proposer and executors.
#[derive(Debug, Clone, Copy)]
pub struct Draft<'a> {
    /// The label of who proposes.
    pub by: &'a str,
    /// The kind of remediation.
    pub kind: Kind,
    /// The target word.
    pub target: &'a str,
    /// Labels of the agents that carry it out.
    pub executors: &'a [&'a str],
    /// Parameters, in any order.
    pub params: &'a [&'a str],
}

impl Draft<'_> {
    /// The proposal under `charter`, with the plan that every agent computes for itself.
    #[must_use]
    pub fn write(
        &self,
        genesis: &Genesis,
        charter: &Signed<Charter>,
        expires: LogTime,
        nonce: [u8; 16],
    ) -> Proposal {
        let charter = &charter.statement;
        let adapter = &charter.cluster(&cluster()).expect("the cluster").adapter;
        let target = self.target.parse().expect("a target");
        let mut param: Vec<Param> =
            self.params.iter().map(|param| param.parse().expect("a parameter")).collect();
        let plan = plan(adapter, self.kind, &target, &param);
        if let Some(back) = plan.rollback {
            param.push(format!("rollback {back}").parse().expect("a parameter"));
        }
        param.sort();
        let name = |label: &str| genesis.signers[label].vkey().name().clone();
        Proposal {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            charter: charter.id(),
            cluster: cluster(),
            incident: format!("i-{:02x}{:02x}{:02x}", nonce[0], nonce[1], nonce[2])
                .parse()
                .expect("an incident"),
            kind: self.kind,
            target,
            proposer: name(self.by),
            executor: self.executors.iter().map(|label| name(label)).collect(),
            param,
            plan: plan.digest,
            reason: "it does not answer".parse().expect("a sentence"),
            evidence: Vec::new(),
            expires,
            nonce: Nonce::from_bytes(nonce),
        }
    }
}
