//! Shared hosts: shows which hosts are awaited, and signs the permit to go on without them.

use std::path::{Path, PathBuf};

use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{Nonce, Origin};
use quorate_attest::incarnation::Release;
use quorate_attest::signed::Signed;
use quorate_node::gate::ask_confirmations;
use quorate_node::voter::vote::{Guard, GuardError};
use quorate_proto::pb::v1::{HostReport, HostStatus};
use serde::Serialize;

use crate::failure::{Failure, LocalReason, chain};
use crate::round::Source;
use crate::session::Session;
use crate::signing::Signer;
use crate::{files, incarnation};

/// The state of one coordinator or agent.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Process {
    /// `coordinator ID`, or `agent`.
    pub name: String,
    /// The coordinator's id; `None` for an agent.
    pub coordinator: Option<u64>,
    /// Its report, if it answered.
    pub report: Option<HostReport>,
    /// The reason why it did not answer.
    pub error: Option<String>,
}

impl Process {
    /// Returns its report, if it has this status.
    pub fn report_if(&self, status: HostStatus) -> Option<&HostReport> {
        self.report.as_ref().filter(|report| report.status() == status)
    }
}

/// Asks every coordinator for its state. Needs no quorum.
pub async fn coordinators(session: &Session) -> Result<Vec<Process>, Failure> {
    let (mut all, mut failure) = (Vec::new(), None);
    for (id, answer) in session.client.inspect_hosts().await {
        let answer = answer.map_err(Failure::from);
        let error = answer.as_ref().err().map(|failure| failure.message.clone());
        let report = answer.map_err(|why| failure = Some(why)).ok();
        all.push(Process {
            name: format!("coordinator {id}"),
            coordinator: Some(id),
            report,
            error,
        });
    }
    match failure.filter(|_| all.iter().all(|one| one.report.is_none())) {
        None => Ok(all),
        Some(failure) => Err(failure.help(
            "start a coordinator, or ask an agent on its host: quorate hosts status --config AGENT_TOML",
        )),
    }
}

/// Asks the running agent of `data_dir` for its state, after passing it the permit file, if any.
///
/// # Errors
/// The agent does not answer, or refuses the permit.
pub fn agent(data_dir: &Path, permit: Option<&Source>) -> Result<Process, Failure> {
    let note = permit.map(|it| it.text().to_owned());
    let report = ask_confirmations(data_dir, HostReport::default(), note).map_err(|why| {
        let subject = permit.map_or(data_dir, |it| it.path.as_path()).display();
        Failure::local(LocalReason::GateClosed, format!("{subject}: {why}")).with("why", "hosts").help(
            "with the agent running, `quorate hosts status --config AGENT_TOML` prints the command \
             that signs a permit for it",
        )
    })?;
    Ok(Process { name: "agent".to_owned(), coordinator: None, report: Some(report), error: None })
}

/// Verifies the evidence that an incarnation which this operator signed will never run.
///
/// # Errors
/// There are aborts and no `charter`, or no coordinator of the charter signed one.
pub fn release(
    aborts: &[PathBuf],
    survivor_destroyed: bool,
    charter: Option<&Path>,
) -> Result<Release, Failure> {
    if aborts.is_empty() {
        return Ok(Release { survivor_destroyed, ..Release::default() });
    }
    let charter = charter.ok_or_else(|| Failure::usage("--abort needs --charter FILE"))?;
    incarnation::release(aborts, survivor_destroyed, &files::read_charter(charter)?)
}

/// An operator's key with its guard.
pub struct PermitSigner {
    /// The key.
    pub signer: Signer,
    /// Its guard, which knows the incarnations that the key has signed.
    pub guard: Guard,
    /// The exceptions that the operator has shown.
    pub release: Release,
}

impl PermitSigner {
    /// Signs the permit for the process that follows `origin` and waits under `nonce`.
    ///
    /// # Errors
    /// This key signed a newer incarnation that may be running, or the guard is unusable.
    pub fn sign(&self, origin: Origin, nonce: Nonce) -> Result<Signed<HostPermit>, Failure> {
        match self.guard.check_not_replaced(&origin, &self.release) {
            Err(GuardError::SignedOtherwise { before, .. }) => {
                let new = before.lines().find_map(|line| line.strip_prefix("origin "));
                let new = new.unwrap_or_default();
                let message = format!(
                    "this key signed the incarnation {new}, which replaces {origin}; letting the \
                     old hosts go on could form a second cluster"
                );
                return Err(Failure::local(LocalReason::WouldEquivocate, message).with("incarnation", new).help(
                    "if that recovery was applied, replace the old hosts with `quorate up --replace`; \
                     if it was aborted, add --abort FILE from `quorate recover abort --out FILE`; if \
                     its survivor is destroyed, add --survivor-destroyed",
                ));
            }
            Ok(()) => {}
            Err(unusable) => return Err(unusable.into()),
        }
        self.signer.sign(HostPermit::new(origin, nonce, self.release.survivor_destroyed))
    }

    /// Signs a permit for each waiting coordinator of `all`, submits it, and updates `all`. Returns
    /// whether the wait has ended.
    pub async fn submit(&self, session: &Session, all: &mut [Process]) -> Result<bool, Failure> {
        for one in all.iter_mut() {
            let waiting = one.coordinator.zip(one.report_if(HostStatus::Waiting));
            let Some((id, report)) = waiting else { continue };
            let invalid = |why: &dyn std::error::Error| {
                Failure::unverified(format!(
                    "coordinator {id} sent an invalid report: {}",
                    chain(why)
                ))
            };
            let origin = report.origin.parse().map_err(|why| invalid(&why))?;
            let nonce = report.nonce.parse().map_err(|why| invalid(&why))?;
            let permit = self.sign(origin, nonce)?.to_bytes();
            one.report = Some(session.client.submit_host_permit(id, permit).await?);
        }
        Ok(all.iter().any(|one| one.report_if(HostStatus::Confirmed).is_some()))
    }
}

/// Refuses a permit while a coordinator shows that a recovery is under way or was applied.
///
/// # Errors
/// A coordinator is suspended or retired.
pub fn check_no_recovery(all: &[Process]) -> Result<(), Failure> {
    for one in all {
        let report = one.report_if(HostStatus::Suspended).or(one.report_if(HostStatus::Retired));
        if let Some(report) = report {
            let message =
                format!("no permit is signed, because of {}: {}", one.name, report.message);
            return Err(Failure::local(LocalReason::RecoveryRefused, message));
        }
    }
    Ok(())
}
