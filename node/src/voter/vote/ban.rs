//! An observer's decision on a ban, whose evidence its `[evidence]` table or its adapter verifies.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::{ProposalId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::Proposal;
use quorate_member::primitive::Action;
use quorate_platform::blocking;

use super::offences::{Named, Offences};
use crate::action::Adapter;
use crate::adapters::EvidenceCheck;
use crate::log::quorum::Quorum;
use crate::remediations::ban::evidence::Offence;

/// The time for verifying one piece of evidence.
const VERIFY: Duration = Duration::from_secs(5);

/// The offences that this observer has voted on.
#[derive(Debug, Clone)]
pub(crate) struct OffenceFile {
    pub(crate) path: PathBuf,
    /// The verified log when the check began.
    pub(crate) history: History,
    pub(crate) now: LogTime,
}

impl OffenceFile {
    /// Refuses an offence that a proposal other than `own` has spent, or still may.
    pub(crate) async fn check(
        &self,
        offence: Named<'_>,
        own: Option<ProposalId>,
    ) -> Result<(), String> {
        let path = self.path.clone();
        on_disk(move || Offences::read(&path)).await?.check((offence, own), &self.history, self.now)
    }

    /// Records that `proposal` is approved for `offence`. Call it before the vote is signed.
    pub(crate) async fn record(self, proposal: Proposal, offence: String) -> Result<(), String> {
        let Self { path, history, .. } = self;
        on_disk(move || Offences::read(&path)?.record((&proposal, &offence), &history)).await
    }
}

/// A ban proposal, and what the observer needs to verify its evidence.
#[derive(Debug)]
pub(crate) struct BanCase {
    pub(crate) proposal: Proposal,
    /// The target, as `check` knows it.
    pub(crate) signer: Word,
    pub(crate) check: Arc<EvidenceCheck>,
    pub(crate) quorum: Arc<dyn Quorum>,
    pub(crate) offences: OffenceFile,
}

impl BanCase {
    /// Returns an offence that the proposal's evidence proves and that has led to no ban, or the reason
    /// why the last piece of evidence does not count.
    pub(crate) async fn offence(&self) -> Result<Offence, String> {
        let Self { proposal, signer, check, quorum, offences } = self;
        let Proposal { cluster, target, .. } = proposal;
        let proposer = offences.history.charter().agent(&proposal.proposer);
        let proposer = proposer.map(|line| line.member.clone());
        if proposer.is_some() && proposer == proposal.target_member() {
            // It could spend the evidence on a ban of one millisecond.
            return Err("the target's own agent opened it".to_owned());
        }
        let mut why = format!("it names no evidence against {target}");
        for digest in &proposal.evidence {
            let content = quorum.evidence(digest).await;
            let judged = async {
                let offence = check.verify(signer, (digest, content.as_deref()), VERIFY).await?;
                // An expelled validator may have been banned for it as a member.
                for name in [target, signer] {
                    offences
                        .check((cluster, name, offence.id.as_str()), Some(proposal.id()))
                        .await?;
                }
                Ok::<Offence, String>(offence)
            };
            match judged.await {
                Ok(offence) => return Ok(offence),
                Err(refused) => why = refused,
            }
        }
        Err(why)
    }

    /// Records that the proposal is approved for `offence`. Call it before the vote is signed.
    pub(crate) async fn approve(self, offence: Offence) -> Result<(), String> {
        let Self { proposal, offences, .. } = self;
        tracing::info!(proposal = %proposal.id(), detail = offence.detail, "verified the evidence");
        offences.record(proposal, offence.id).await
    }
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    blocking::run(work).await.map_err(|why| why.to_string())?
}

/// Returns the id of an offence that `adapter` verifies in the proposal's evidence and that has led to
/// no ban. The id is the evidence's digest.
pub(crate) async fn proven_by_adapter(
    adapter: &dyn Adapter,
    (proposal, action): (&Proposal, &Action),
    offences: Option<&OffenceFile>,
    within: Duration,
) -> Result<String, String> {
    let Proposal { cluster, target, .. } = proposal;
    let mut why = format!("its adapter verifies no evidence against {target}");
    let Some(bans) = adapter.roles().bans else { return Err(why) };
    for digest in &proposal.evidence {
        let evidence = bans.evidence(action, std::slice::from_ref(digest), within).await;
        tracing::debug!(proposal = %proposal.id(), held = ?evidence.held, fact = evidence.fact, "evidence");
        if !evidence.holds() {
            continue;
        }
        let id = digest.to_string();
        let Some(offences) = offences else { return Ok(id) };
        let checked = offences.check((cluster, target, id.as_str()), Some(proposal.id())).await;
        match checked {
            Ok(()) => return Ok(id),
            Err(spent) => why = spent,
        }
    }
    Err(why)
}
