//! Signs the plan that recovers the coordinators, verifies its effect, and submits its proposals.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_attest::charter::Charter;
use quorate_attest::incarnation::Release;
use quorate_node::voter::vote::Guard;
use quorate_platform::wait::Wait;
use quorate_proto::shell;

use super::confirm::{Danger, Question, confirm_ungated};
use super::console::Console;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::files;
use crate::incarnation::{self, IncarnationPlan, Verified};
use crate::proposal::bundle::Bundle;
use crate::session::{Context, Session};
use crate::signing::Signer;

/// The pause between two questions to daemons that are starting. It is short, because the outage lasts meanwhile.
const STARTING_POLL: Duration = Duration::from_millis(100);
/// The time that the survivor's agent gets to report under the new origin.
const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);

/// The options of an operator who signs a plan.
pub struct Signing<'a> {
    /// The key, unless it is the identity's.
    pub key: Option<&'a Path>,
    /// The aborts of a plan that this key has signed before.
    pub abort: &'a [PathBuf],
    /// Whether the survivors of such a plan are destroyed.
    pub survivor_destroyed: bool,
}

/// Returns the charter that the context pins.
pub fn pinned(console: &dyn Console) -> Result<Option<Charter>, Failure> {
    Context::of(&console.options())?.charter.as_deref().map(files::read_charter).transpose()
}

/// Checks that the plan, which is saved at `path`, may be signed before anybody has read it.
pub fn check_unread(
    plan: &IncarnationPlan,
    path: &Path,
    console: &dyn Console,
) -> Result<(), Failure> {
    let sign = shell::quorate("sign").argument(path.display());
    plan.check_unread(pinned(console)?.as_ref())
        .map_err(|it| it.help(format!("the plan is saved; read and sign it with `{sign}`")))
}

/// Builds the prompt before a signature, which the operator confirms with `name`.
pub fn question(plan: &IncarnationPlan, impact: Vec<String>, name: String) -> Question {
    let act = format!("replacing the coordinators of {}", plan.charter().origin.network);
    Question::new(Danger::Irreversible, name, act, impact)
}

/// An operator's key that may sign a plan.
pub struct PlanSigner {
    signer: Signer,
    guard: Guard,
    /// The evidence that the plans which it has signed before will never run.
    pub(super) release: Release,
}

impl Signing<'_> {
    /// Checks the key against `plan`, and prints the warnings for it.
    pub fn prepare(
        &self,
        plan: &IncarnationPlan,
        console: &dyn Console,
    ) -> Result<PlanSigner, Failure> {
        let signer = Signer::of(self.key, &Context::of(&console.options())?)?;
        plan.check_signer(&signer)?;
        // Not the new charter: its keys come from the collections, which nobody has signed.
        let release =
            incarnation::release(self.abort, self.survivor_destroyed, plan.previous_charter())?;
        let guard = console.guard(&signer)?;
        let unpinned = pinned(console)?.map(|it| plan.check_pinned(&it)).transpose()?;
        for warning in unpinned.into_iter().flatten().chain(plan.doubtful_declarations(&guard)?) {
            console.explain(&format!("warning: {warning}"));
        }
        Ok(PlanSigner { signer, guard, release })
    }
}

impl PlanSigner {
    /// Signs a plan that the operator has read and confirmed.
    pub fn sign(&self, plan: &mut IncarnationPlan, console: &dyn Console) -> Result<(), Failure> {
        for declaration in plan.declarations() {
            confirm_ungated(declaration.proposal(), console)?;
        }
        plan.sign(&self.signer, &self.guard, &self.release)
    }
}

/// Verifies the recovered log, and tries again for up to `limit` while the coordinators start.
pub async fn verified(
    session: &Session,
    plan: Option<&IncarnationPlan>,
    limit: Option<Duration>,
) -> Result<Verified, Failure> {
    let began = Instant::now();
    loop {
        match incarnation::verify(session, plan).await {
            Ok(verified) => return Ok(verified),
            Err(failure) => {
                let may_pass =
                    matches!(failure.kind, Exit::NoQuorum | Exit::Negative | Exit::Precondition);
                if !may_pass || limit.is_none_or(|limit| began.elapsed() > limit) {
                    return Err(failure);
                }
            }
        }
        tokio::time::sleep(STARTING_POLL).await;
    }
}

/// Ends the actions that were under way within `limit`, and opens the plan's declarations with their
/// votes. Returns those that are still needed.
pub async fn submit<'p>(
    plan: &'p IncarnationPlan,
    session: &Session,
    limit: Option<Duration>,
    console: &dyn Console,
) -> Result<Vec<&'p Bundle>, Failure> {
    let held = end_actions(plan, session, limit.unwrap_or(AGENT_TIMEOUT), console).await?;
    // All are opened first, so that their waits overlap.
    let mut opened = Vec::new();
    let must_repeat = !held.is_empty() && (limit.is_some() || !plan.abandons().is_empty());
    // Overrides cannot be renewed once the proposal is open, and might expire before the repetition.
    let now = crate::clock::now()?;
    let must_wait = |bundle: &Bundle| {
        let is_held = must_repeat && held.contains_key(bundle.proposal().cluster.as_str());
        is_held && !bundle.overrides_at(now).is_empty()
    };
    for bundle in plan.declarations().iter().filter(|it| !must_wait(it)) {
        await_survivor(bundle, session).await?;
        if incarnation::open_declaration(plan, bundle, session).await? {
            opened.push(bundle);
        } else {
            let cluster = &bundle.proposal().cluster;
            console.explain(&format!("The earlier declaration for {cluster} has taken effect."));
        }
    }
    if must_repeat {
        let held = Vec::from_iter(held.into_values()).join("; ");
        return Err(Failure::local(LocalReason::WaitTimedOut, held).help(
            "start the agents that have to report, and repeat this command with --wait; if one is \
             lost, `quorate status` prints the command that abandons its action",
        ));
    }
    Ok(opened)
}

/// Waits up to `limit` until the slots that the plan needs are free, and describes those that are not.
async fn end_actions(
    plan: &IncarnationPlan,
    session: &Session,
    limit: Duration,
    console: &dyn Console,
) -> Result<BTreeMap<String, String>, Failure> {
    let (began, mut shown) = (Instant::now(), Vec::new());
    loop {
        let held = incarnation::end_actions(plan, session).await?;
        if held.is_empty() || began.elapsed() >= limit {
            return Ok(held);
        }
        held.values().filter(|line| !shown.contains(*line)).for_each(|line| console.say(line));
        shown = held.into_values().collect();
        tokio::time::sleep(POLL).await;
    }
}

/// Waits briefly for the survivor's agent, so that the first progress line does not call it silent.
async fn await_survivor(bundle: &Bundle, session: &Session) -> Result<(), Failure> {
    let (cluster, wait) = (&bundle.proposal().cluster, Wait::at_most(AGENT_TIMEOUT, STARTING_POLL));
    while session.newest_facts(cluster.as_str(), "").await?.is_empty() && wait.again().await {}
    Ok(())
}
