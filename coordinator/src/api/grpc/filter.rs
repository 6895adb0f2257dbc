//! Refuses filters that can match nothing, so that an empty list never hides a typing mistake.

use quorate_attest::{id::ClusterId, remediation::Kind};
use quorate_proto::{convert, error_code::ErrorCode, problem::Problem};
use tonic::Status;

use super::{Context, log::unread, parse_optional};
use crate::storage::catalog;

impl Context {
    /// Checks a filter by cluster and kind. Either may be empty.
    pub(super) async fn check_filter(&self, cluster: &str, kind: &str) -> Result<(), Status> {
        parse_optional::<Kind>("kind", kind)?;
        self.cluster_filter(cluster).await.map(drop)
    }

    /// Reads a filter by cluster. One that has left the charter keeps its entries, so it is no mistake.
    pub(super) async fn cluster_filter(&self, typed: &str) -> Result<Option<ClusterId>, Status> {
        let Some(cluster) = parse_optional::<ClusterId>("cluster", typed)? else { return Ok(None) };
        if self.has_cluster(&cluster)? {
            return Ok(Some(cluster));
        }
        // This replica may lack the amendment that added it.
        let is_current = !self.handle.may_be_behind() && self.handle.current().await.is_ok();
        if self.has_cluster(&cluster)? || self.had_cluster(&cluster).await? {
            return Ok(Some(cluster));
        }
        let what = format!(
            "`cluster`: no charter has had a cluster {cluster}; `quorate charter show` lists the names"
        );
        let problem = Problem::new(ErrorCode::Malformed, what).with("field", "cluster");
        Err(if is_current { problem } else { problem.local_to(self.handle.own()) }.into())
    }

    fn has_cluster(&self, cluster: &ClusterId) -> Result<bool, Status> {
        self.machine(|machine| {
            machine.state().ledger().is_none_or(|ledger| {
                ledger.charter().cluster(cluster).is_some()
                    || ledger.history().cluster(cluster).is_some()
            })
        })
    }

    /// Searches the texts of the earlier charters. Parsing them would check every key.
    async fn had_cluster(&self, cluster: &ClusterId) -> Result<bool, Status> {
        let (view, indexes) = (self.view()?, self.catalog.charters());
        let line = format!("\ncluster {cluster} ");
        let search = quorate_platform::blocking::run(move || {
            for index in indexes {
                let note = catalog::charter_note(&view, index).ok()?.unwrap_or_default();
                if String::from_utf8_lossy(&note).contains(&line) {
                    return Some(true);
                }
            }
            Some(false)
        });
        unread(search.await)
    }
}

/// Refuses a filter that has a value which the enum `E` lacks.
pub(super) fn check_values<E: TryFrom<i32>>(
    field: &'static str,
    values: &[i32],
) -> Result<(), Status> {
    let known = values.iter().try_for_each(|value| convert::known::<E>(field, *value).map(drop));
    known.map_err(|error| Problem::from(error).into())
}
