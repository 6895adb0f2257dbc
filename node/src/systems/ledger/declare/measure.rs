//! Measures all nodes, and the data of the survivor and the seat.
//!
//! A survivor without a leader still answers reads. Only the set of issues from `CheckIntegrity`
//! counts, not the word "healthy"; it reports `chain_break` for every block of a healthy ledger.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_proto::foreign::ledger::{OrganizationSlug, ReadRequest, UserSlug, VaultSlug};

use super::super::LedgerAdapter;
use super::super::client::Client;
use super::super::cluster::{Cluster, Node, NodeStatus, Vault, Version};
use super::act::{Declaration, Method};
use super::{Declare, Sample};
use crate::action::{Measure, Witness};
use crate::host::join::join_all;

pub(super) const PROCESS: &str = "process";
const NOT_EVIDENCE: &str = "chain_break";

/// All that is known of the cluster now.
pub(super) struct NodeSurvey<'a> {
    pub(super) cluster: Cluster<'a>,
    survivor: String,
    /// The measured data of the survivor and the seat.
    held: Witness,
}

impl NodeSurvey<'_> {
    pub(super) fn survivor(&self) -> Option<(&Node, &NodeStatus)> {
        self.cluster.of(&self.survivor)
    }

    /// All of it, for a witness, with the own member's process.
    pub(super) fn witness(&self, declare: &Declare) -> Witness {
        self.cluster.witness().with(PROCESS, declare.process()).merged(&self.held)
    }
}

impl Declare {
    /// The own member's process, as a measurement.
    pub(super) fn process(&self) -> Measure {
        let running = self.supervisor.find();
        running.map_or(Measure::Absent, |running| Measure::Value(running.text()))
    }
}

impl LedgerAdapter {
    /// Asks all nodes, then survivor and seat for what they hold. Takes up to twice `each`.
    pub(super) async fn measured(
        &self,
        declare: &Declare,
        declared: &Declaration,
        each: Duration,
    ) -> NodeSurvey<'_> {
        let cluster = super::super::cluster::ask(&self.nodes, self.caller, each).await;
        let seat = match &declared.method {
            Method::Reseat(seat) => Some(seat.member.as_str()),
            Method::Exec => None,
        };
        let holders = [Some(declared.survivor.as_str()), seat];
        let asked = holders.into_iter().flatten().filter_map(|member| cluster.of(member));
        let asked = asked.map(|(node, says)| self.held(declare, node, says, each));
        let held = join_all(asked).await.iter().fold(Witness::default(), Witness::merged);
        NodeSurvey { cluster, survivor: declared.survivor.clone(), held }
    }

    async fn held(
        &self,
        declare: &Declare,
        node: &Node,
        says: &NodeStatus,
        each: Duration,
    ) -> Witness {
        let ask =
            NodeQuery { client: &node.client, version: says.version, caller: self.caller, each };
        let (organizations, samples, issues) = tokio::join!(
            ask.organizations(),
            join_all(declare.samples.iter().map(|sample| ask.sample(sample))),
            join_all(says.tips.keys().map(|vault| ask.issues(*vault, declare.full_check))),
        );
        let member = &node.member;
        let mut held = Witness::default().with(&format!("organizations:{member}"), organizations);
        for (sample, value) in declare.samples.iter().zip(samples) {
            held = held.with(&sample_name(sample, member), value);
        }
        for (vault, found) in says.tips.keys().zip(issues) {
            held = held.with(&format!("issues:{vault}:{member}"), found);
        }
        held
    }
}

/// The name under which a witness has one sampled read.
pub(super) fn sample_name(sample: &Sample, member: &str) -> String {
    format!("sample:{}/{}:{member}", sample.vault, sample.key)
}

struct NodeQuery<'a> {
    client: &'a Client,
    version: Version,
    caller: u64,
    each: Duration,
}

impl NodeQuery<'_> {
    /// Pages to the end.
    async fn organizations(&self) -> Measure {
        let (mut found, mut token) = (BTreeSet::new(), None);
        loop {
            let asked =
                self.client.organizations(self.version, self.caller, token, self.each).await;
            let Ok(page) = asked else { return Measure::Unreachable };
            found.extend(page.organizations.iter().filter_map(|one| one.slug).map(|one| one.slug));
            token = page.next_page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Measure::Value(words(&found));
            }
        }
    }

    async fn sample(&self, sample: &Sample) -> Measure {
        let request = read_request(self.version, self.caller, sample.vault, &sample.key);
        match self.client.read(request, self.each).await.map(|read| read.value) {
            Ok(Some(value)) => Measure::Value(Digest::of(&value).to_string()),
            Ok(None) => Measure::Absent,
            Err(_) => Measure::Unreachable,
        }
    }

    async fn issues(&self, vault: Vault, full_check: bool) -> Measure {
        let Ok(checked) = self.client.integrity(vault, full_check, self.each).await else {
            return Measure::Unreachable;
        };
        let issues = checked.issues.iter().filter(|issue| issue.issue_type != NOT_EVIDENCE);
        let issues: BTreeSet<String> =
            issues.map(|issue| format!("{}@{}", issue.issue_type, issue.block_height)).collect();
        if issues.is_empty() { Measure::Absent } else { Measure::Value(words(&issues)) }
    }
}

/// A read of a node's own data: one without a leader answers it too.
pub(super) fn read_request(version: Version, caller: u64, vault: Vault, key: &str) -> ReadRequest {
    ReadRequest {
        organization: Some(OrganizationSlug { slug: vault.organization }),
        vault: Some(VaultSlug { slug: vault.slug }),
        key: key.to_owned(),
        caller: (version == Version::B).then_some(UserSlug { slug: caller }),
        ..ReadRequest::default()
    }
}

fn words<T: ToString>(all: &BTreeSet<T>) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
