//! The member beside this agent, as the survivor of a declaration.

use std::time::Duration;

use quorate_attest::id::{ClusterId, ProposalId, Word};
use quorate_attest::reading::declared::skip;
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use super::lineage::{Lineage, forked};
use super::old_data::OldData;
use super::system::Declarable;
use crate::action::alone::Attempt;
use crate::action::{Action, Declared, PermitOffers, PrepareRefused, Prepared};
use crate::member::service::Service;
use crate::member::wait::Wait;
use crate::probe::Probe;

/// The timeout of one probe.
pub(crate) const PROBE: Duration = Duration::from_secs(2);
/// The longest pause between two looks at a member that starts.
pub(super) const POLL: Duration = Duration::from_millis(200);
const NO_PROBE: &str = "its probe does not pass";

/// A system's primitives, with all that the procedure needs of the host.
#[derive(Debug)]
pub(crate) struct Survivor<'a> {
    pub(crate) system: &'a dyn Declarable,
    pub(crate) member: &'a str,
    /// Without one, the agent can only vote.
    pub(crate) service: Option<&'a Service>,
    pub(crate) permits: &'a PermitOffers,
    pub(crate) lineage: &'a Lineage,
    pub(crate) old: OldData<'a>,
    /// The time limit of one call to a member.
    pub(crate) ask: Duration,
    /// The time that the member gets to shut down, unless its manager allows less.
    pub(crate) grace: Duration,
    /// The pause between two measurements for the verdict; `None` if the system waits by itself.
    pub(crate) pause: Option<Duration>,
    pub(crate) histories: Option<Histories<'a>>,
    /// The setting that tells the agent how to reach the other members.
    pub(crate) peers_setting: &'static str,
}

/// Says that a system's witness and measurements have the id of the data's history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Histories<'a> {
    /// Its name stands for the id of a disk that gives none.
    pub(crate) cluster: &'a ClusterId,
    /// Whether every start alone gives the data a new id.
    pub(crate) are_renewed: bool,
}

pub(super) fn parse(action: &Action) -> Result<Declared, PrepareRefused> {
    if action.kind != Kind::DeclareDead {
        return Err(PrepareRefused::KindUnknown { kind: action.kind });
    }
    action.declared().ok_or_else(|| action.refuse_param("survivor", "it is missing"))
}

impl Survivor<'_> {
    /// Returns the declaration that was `prepared`, and its start alone. Fails if the witness cannot be read.
    pub(super) fn attempt(
        &self,
        prepared: &Prepared,
        tag: Option<ProposalId>,
    ) -> Result<(Declared, Attempt), String> {
        let declared = parse(&prepared.action).map_err(|refused| refused.to_string())?;
        let kept = self.system.kept(&prepared.witness)?;
        Ok((declared, Attempt::new(prepared.clone(), kept, tag)))
    }

    /// Records that `decision` has left the history of the kept data for the one called `now`.
    pub(super) fn note_fork(
        &self,
        attempt: &Attempt,
        now: Option<Word>,
        decision: u64,
        counts_anew: bool,
    ) {
        let mut data = forked(attempt.kept.clone(), now, decision);
        data.forks
            .extend(attempt.skipped.as_ref().and_then(|it| skip(it.start, it.end - it.start)));
        if counts_anew {
            // Its positions compare with no earlier one, so only the end of the old history stays.
            data.forks.retain(|fork| Some(&fork.history) != attempt.kept.history.as_ref());
            data.forks.drain(..data.forks.len().saturating_sub(1));
        }
        self.lineage.adopt(data);
    }
}

/// Checks once that the member itself reports that it works.
pub(crate) async fn is_healthy(own: &Probe) -> Result<(), String> {
    own.confirms_health(PROBE).await.ok_or_else(|| NO_PROBE.to_owned())
}

/// Waits until the started member `is_up`. `limit` names the setting that the deadline comes from.
pub(super) async fn until_up<F: Future<Output = Result<(), String>>>(
    service: Option<&Service>,
    is_up: impl Fn() -> F,
    wait: Wait,
    limit: &str,
) -> Result<(), String> {
    while let Err(seen) = is_up().await {
        if let Some(service) = service
            && !service.is_starting_or_running().await
        {
            return Err("the process ended during its start; see its log".to_owned());
        }
        wait.again_or(format!("it did not come up within {limit}: {seen}")).await?;
    }
    Ok(())
}

/// Waits until the started member passes its probe.
pub(crate) async fn until_healthy(
    service: &Service,
    own: &Probe,
    end: Instant,
    limit: &str,
) -> Result<(), String> {
    until_up(Some(service), || is_healthy(own), Wait::until(end, POLL), limit).await
}
