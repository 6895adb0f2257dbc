//! The members' versions: they are part of the witness of an irreversible action, which does not start
//! during a rolling upgrade unless its proposal says so (*no-harm*).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Class;
use quorate_member::primitive::{Action, Measure, Precondition, Witness};

use crate::adapters::Adapters;

/// The name of the precondition.
const CHECK: &str = "no-rolling-upgrade";
/// The parameter whose value `yes` accepts different versions.
const OVERRIDE: &str = "during-upgrade";
/// The time that a member gets to tell its version.
const ASK: Duration = Duration::from_secs(3);

/// The version that each member runs; `None` for one that does not tell it.
#[derive(Debug, Default)]
pub(crate) struct Versions(BTreeMap<String, Option<String>>);

impl Versions {
    /// Asks all members, if `proposal` is irreversible.
    pub(super) async fn measure(
        adapters: &Adapters,
        charter: &Charter,
        proposal: &Proposal,
    ) -> Self {
        if proposal.kind.class() != Class::Irreversible || !charter.is_v2() {
            return Self::default();
        }
        Self::of_cluster(adapters, charter, &proposal.cluster).await
    }

    /// Returns the fact with which an irreversible action would be refused now, for `doctor`.
    pub(crate) async fn differences(
        adapters: &Adapters,
        charter: &Charter,
        cluster: &ClusterId,
    ) -> Option<String> {
        let (found, count) = Self::of_cluster(adapters, charter, cluster).await.describe();
        (count > 1).then(|| format!("the members run different versions: {found}"))
    }

    async fn of_cluster(adapters: &Adapters, charter: &Charter, cluster: &ClusterId) -> Self {
        let mut versions = adapters.versions(ASK).await;
        versions.retain(|name, _| {
            name.parse().is_ok_and(|member| charter.member(cluster, &member).is_some())
        });
        for version in versions.values_mut() {
            version.take_if(|version| version.is_empty());
        }
        Self(versions)
    }

    /// Adds `version:MEMBER` for each member, unless the adapter has measured that itself.
    pub(super) fn add_to(&self, witness: Witness) -> Witness {
        let versions = self.0.iter().map(|(member, version)| {
            (
                format!("version:{member}"),
                version.clone().map_or(Measure::Unreachable, Measure::Value),
            )
        });
        versions.chain(witness.iter().map(|(name, it)| (name.to_owned(), it.clone()))).collect()
    }

    /// Returns the versions with their members, and the number of versions.
    fn describe(&self) -> (String, usize) {
        let mut members: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (member, version) in &self.0 {
            if let Some(version) = version {
                members.entry(version).or_default().insert(member);
            }
        }
        let group = |(version, names): (&&str, &BTreeSet<&str>)| match names.first() {
            Some(first) if names.len() > 1 => {
                format!("{version} on {first} and {} more", names.len() - 1)
            }
            first => format!("{version} on {}", first.copied().unwrap_or_default()),
        };
        (members.iter().map(group).collect::<Vec<_>>().join(", "), members.len())
    }

    /// Adds the condition that the members which answer run one version. A silent member does not
    /// count, because most irreversible actions are about one.
    pub(super) fn check(&self, action: &Action, conditions: &mut Vec<Precondition>) {
        let (found, count) = self.describe();
        // An action for which its adapter measures no precondition must stay refused.
        if count == 0 || conditions.is_empty() {
            return;
        }
        let result = if count == 1 || mutant::is("acts-during-upgrade") {
            Ok(found)
        } else if action.param(OVERRIDE) == Some("yes") {
            Ok(format!("the proposal accepts different versions: {found}"))
        } else {
            Err(format!(
                "the members run different versions: {found}; finish the upgrade, or propose it \
                 with --param {OVERRIDE}=yes"
            ))
        };
        conditions.push(Precondition::of(CHECK, result));
    }
}
