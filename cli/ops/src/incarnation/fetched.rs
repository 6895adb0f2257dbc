//! The collections that an operator fetches from the survivors, and the check of a plan against them.

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_platform::key_file;
use quorate_proto::client::Client;

use super::plan_file::IncarnationPlan;
use super::report::Report;
use crate::failure::Failure;
use crate::proposal::bundle::Bundle;
use crate::{files, signing};

/// Collections in a temporary directory, which is removed with this value.
pub(crate) struct Fetched {
    directory: PathBuf,
    pub(crate) collections: Vec<PathBuf>,
}

/// Returns the name of the file with the collection of coordinator `id`.
pub(crate) fn collection_name(id: u64) -> String {
    format!("coordinator-{id}.collection")
}

impl Fetched {
    /// Fetches the collections of the suspended coordinators `ids`.
    pub(crate) async fn from(client: &Client, ids: &[u64]) -> Result<Self, Failure> {
        let directory = std::env::temp_dir().join(format!("quorate-{}", signing::nonce()?));
        key_file::create_directory(&directory)
            .map_err(|why| Failure::from(why).help("set TMPDIR to a writable directory"))?;
        let mut fetched = Self { directory, collections: Vec::new() };
        for id in ids {
            let path = fetched.directory.join(collection_name(*id));
            files::create(&path, &client.read_collection(*id).await?)?;
            fetched.collections.push(path);
        }
        Ok(fetched)
    }
}

impl Drop for Fetched {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

impl IncarnationPlan {
    /// Checks another operator's plan against the logs in `collections`, and takes from them the report
    /// and the readings, which no signature covers.
    pub(crate) fn check_against(
        &mut self,
        collections: &[PathBuf],
        pinned: Option<&Charter>,
    ) -> Result<(), Failure> {
        let own = super::plan(collections, "comparison", pinned)?;
        let basis = |plan: &Self| {
            let (kept, keys) = (plan.incarnation(), plan.charter().coordinator.clone());
            (plan.previous_charter().id(), kept.size, kept.root, kept.suspensions(), keys)
        };
        if basis(&own) != basis(self) {
            return Err(Failure::unverified("the plan does not continue the survivors' log"));
        }
        let ballots = self.declarations.iter().map(Bundle::ballot).chain(&self.abandons);
        if ballots.map(|ballot| ballot.approvals()).any(|approvals| approvals == 0) {
            return Err(Failure::unverified("no operator has signed a proposal in the plan"));
        }
        if let Some(kept) = &own.kept {
            for bundle in &mut self.declarations {
                bundle.set_readings(kept.known.clone(), &self.charter.statement);
            }
        }
        let Report { mut warnings, settlement, obstacles, .. } = self.report.clone();
        warnings.retain(|warning| !own.report.warnings.contains(warning));
        self.report = Report { settlement, obstacles, ..own.report };
        self.report.warnings.extend(warnings);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn a_signer_trusts_neither_the_log_nor_the_report_of_a_plan() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
        let [own, other] = ["recovery/collection", "shared-hosts/survivor.collection"]
            .map(|name| [fixtures.join(name)]);
        let mut plan = crate::incarnation::plan(&own, "fire", None).unwrap();
        let lost = plan.report.lost_entries;
        plan.report.lost_entries += 7;
        plan.check_against(&own, None).unwrap();
        assert_eq!(plan.report.lost_entries, lost);
        let refusal = plan.check_against(&other, None).unwrap_err();
        assert!(refusal.message.contains("does not continue"), "{}", refusal.message);
    }
}
