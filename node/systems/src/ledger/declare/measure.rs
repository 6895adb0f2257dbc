//! Measures all nodes, and the data of the survivor.
//!
//! A survivor without a leader may refuse reads, and those measurements are then unreachable. Only the set of
//! issues from `CheckIntegrity` counts, not the word "healthy"; it reports `chain_break` for every block of a
//! healthy ledger.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_member::host::join::join_all;
use quorate_member::primitive::{Measure, Witness};
use quorate_proto::foreign::ledger::{
    ListEntitiesRequest, OrganizationSlug, ReadRequest, UserSlug, VaultSlug,
};

use super::super::client::Client;
use super::super::cluster::{Cluster, Vault, ask};
use super::super::version::Version;
use super::{Recoverable, Sample};

const NOT_EVIDENCE: &str = "chain_break";
/// The entities at the beginning of each vault that the witness covers.
const FIRST_ENTITIES: u32 = 100;

impl Recoverable {
    /// Asks all nodes, then the survivor for what it holds. Takes up to twice `each`.
    pub(super) async fn measure(&self, survivor: &str, each: Duration) -> (Cluster<'_>, Witness) {
        let (declare, caller) = (&self.declare, self.ledger.caller);
        let now = ask(&self.ledger.nodes, caller, each).await;
        let mut witness = now.witness();
        let Some((node, says)) = now.of(survivor) else { return (now, witness) };
        let ask = NodeQuery { client: &node.client, version: says.version, caller, each };
        let (organizations, samples, issues, entities) = tokio::join!(
            ask.organizations(),
            join_all(declare.samples.iter().map(|sample| ask.sample(sample))),
            join_all(says.tips.keys().map(|vault| ask.issues(*vault, declare.full_check))),
            join_all(says.tips.keys().map(|vault| ask.first_entities(*vault))),
        );
        let names = |what| says.tips.keys().map(move |vault| format!("{what}:{vault}"));
        let held = [("organizations".to_owned(), organizations)]
            .into_iter()
            .chain(declare.samples.iter().map(sample_name).zip(samples))
            .chain(names("issues").zip(issues))
            .chain(names("entities").zip(entities));
        for (name, measure) in held {
            witness = witness.with(&format!("{name}:{survivor}"), measure);
        }
        (now, witness)
    }
}

/// The name under which a witness has one sampled read, before the member's.
pub(super) fn sample_name(sample: &Sample) -> String {
    format!("sample:{}/{}", sample.vault, sample.key)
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
            let asked = self.client.organizations(self.caller, token, self.each).await;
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

    /// Returns the vault's height, and a digest of its first entities.
    async fn first_entities(&self, vault: Vault) -> Measure {
        let ReadRequest { organization, vault, caller, .. } =
            read_request(self.version, self.caller, vault, "");
        let (limit, page_token) = (FIRST_ENTITIES, String::new());
        let request = ListEntitiesRequest {
            organization,
            vault,
            caller,
            page_token,
            limit,
            include_expired: true,
        };
        let Ok(page) = self.client.entities(request, self.each).await else {
            return Measure::Unreachable;
        };
        let bytes = page.entities.iter().flat_map(prost::Message::encode_length_delimited_to_vec);
        Measure::Value(format!("{} {}", page.block_height, Digest::of(&Vec::from_iter(bytes))))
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
