//! The cold start that completes a `resume`.
//!
//! It is a decision of its own, and no agent may propose one. So the command of the operator whose vote decides
//! the `resume` goes on as `quorate system start` does. That vote confirms no loss.

use std::time::Duration;

use quorate_attest::proposal::Proposal;
use quorate_attest::start::StartKind;
use quorate_proto::planner::StartNeed;

use super::console::Console;
use super::start;
use super::submission::Submission;
use super::tally::operators_needed;
use crate::advice::read;
use crate::failure::Failure;
use crate::failure::exit::{CommandResult, Exit};
use crate::proposal::fetch;
use crate::session::Session;

/// The time limit of the `resume`, and that of the start, without `--wait`.
const WAIT: Duration = Duration::from_secs(300);

async fn is_due(session: &Session, resume: &Proposal) -> Result<bool, Failure> {
    if operators_needed(&fetch(session, &resume.id().to_string()).await?.1) > 0 {
        return Ok(false);
    }
    let (charter, cluster) = (session.charter().await?, &resume.cluster);
    let state = Box::pin(read::state(session, &charter, cluster)).await?;
    let cold = StartNeed::Alone(StartKind::Cold);
    Ok(state.needs(StartKind::Cold)
        && state.start_need(&read::log(session, cluster).await?) == cold)
}

/// Starts the cluster of the approved `resume`, if that has all its votes and leaves a cold start due.
pub(super) async fn start_if_cold(
    session: &Session,
    resume: &Proposal,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let (id, cluster) = (resume.id().to_string(), &resume.cluster);
    if resume.target.as_str() != format!("cluster:{cluster}") {
        return Ok(Exit::Ok);
    }
    // The vote has been taken, and most systems need nothing more.
    let is_due = Box::pin(is_due(session, resume)).await.unwrap_or_else(|failure| {
        let why = &failure.message;
        console.explain(&format!(
            "warning: cannot tell whether `quorate system start` must follow: {why}"
        ));
        false
    });
    if !is_due {
        return Ok(Exit::Ok);
    }
    if submit.wait.is_none() {
        let exit = console.follow(session, &id, WAIT).await?;
        if exit != Exit::Ok {
            return Ok(exit);
        }
    }
    console.explain(&format!("Cluster {cluster} needs a cold start, which follows now."));
    let options = start::Options {
        cluster: Some(cluster.clone()),
        member: None,
        dead: Vec::new(),
        stays_off: false,
        params: Vec::new(),
        reason: Some("cold start after a halt".to_owned()),
        key: submit.key.clone(),
        dry_run: false,
        confirm: None,
        wait: Some(submit.wait.unwrap_or(WAIT)),
    };
    Box::pin(start::run(&options, console)).await.map_err(|mut failure| {
        failure.message = format!(
            "the halt has ended, but `quorate system start` has not finished: {}",
            failure.message
        );
        failure
    })
}
