//! The halts and isolations that no later decision has ended.
//!
//! A coordinator lists them with the readings. They bind nothing: the agents enforce them.

use quorate_proto::pb::v1::ClusterReading;
use quorate_proto::planner::in_context;
use serde::Serialize;

use crate::failure::{Failure, LocalReason};

/// A halt or an isolation that is still in force.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restriction {
    /// The cluster's name.
    pub cluster: String,
    /// `halted` or `isolated`.
    pub state: &'static str,
    /// The target of the action that ends it.
    pub target: String,
    /// The situation in one sentence.
    pub summary: String,
    /// The command line that ends it, quoted for a POSIX shell.
    pub command: String,
}

/// Returns the restrictions in `readings`, oldest first. Their commands repeat `context`.
///
/// # Errors
/// No coordinator has sent readings, or the one that has is still reading its log.
pub fn restrictions(
    readings: &[ClusterReading],
    context: Option<&str>,
) -> Result<Vec<Restriction>, Failure> {
    if readings.is_empty() || readings.iter().any(|it| it.restrictions_unknown) {
        let message = "the halts and isolations are not known yet, because no coordinator has \
                       answered that has read its whole log";
        return Err(Failure::local(LocalReason::NotKnownYet, message).help("repeat this command"));
    }
    let listed = readings.iter().flat_map(|read| {
        read.restrictions.iter().map(move |one| Restriction {
            cluster: read.cluster.clone(),
            state: if one.state == "isolated" { "isolated" } else { "halted" },
            target: one.target.clone(),
            summary: one.summary.clone(),
            command: in_context(&one.command, context),
        })
    });
    Ok(listed.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restrictions_are_unknown_until_a_coordinator_has_read_its_log() {
        let read =
            |restrictions_unknown| ClusterReading { restrictions_unknown, ..Default::default() };
        assert!(restrictions(&[read(false)], None).unwrap().is_empty());
        for readings in [&[][..], &[read(true)]] {
            assert!(restrictions(readings, None).unwrap_err().message.contains("not known yet"));
        }
    }
}
