//! Decides how much of the survivor's data a declaration keeps before it starts the member alone.
//!
//! The cluster is down while a copy is made, and the disk may be nearly full. So only a copy that guards something
//! may cost time or room that grows with the data:
//!
//! | the start | a whole copy |
//! |---|---|
//! | gives up no member and no data | none |
//! | rewrites known files, and discards no data | only a clone or a small one |
//! | may rewrite anything | required, and prepared while the decision waits |
//!
//! Without a whole copy the rewritten files are kept, so that a start which fails can be taken back. The voted
//! parameter `copy` replaces this choice. A required copy is never left out without it (*last-copy*).

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::mutant;
use quorate_attest::preflight::{AcceptedLoss, COPY_PARAM, Loss, forgoes_copy};
use quorate_member::copies::Copies;
use quorate_member::copies::space::{GO_WITHOUT, Space};
use quorate_member::primitive::alone::Attempt;
use quorate_member::primitive::{Action, PrepareRefused};

use super::survivor::Survivor;

/// The value of the parameter `copy` that requires a whole copy.
const WHOLE: &str = "whole";
/// The warning of a preflight whose declaration gives something up, and takes no whole copy.
pub(super) const NO_WHOLE_COPY: &str = "no whole copy of the survivor's data is taken, so after a \
    harmful start a rollback can only stop and hold the member; --param copy=whole requires a copy";

/// The need for a whole copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    None,
    IfCheap,
    Required,
}

/// The part of the data that one declaration keeps.
#[derive(Debug)]
pub(super) struct Keeping {
    /// All the member's directories.
    copies: Copies,
    need: Need,
    /// The room for a whole copy, if one is taken.
    pub(super) whole: Option<Space>,
    /// The files that the steps before the start rewrite, if there are such steps and the system names them.
    rewritten: Option<Vec<PathBuf>>,
    /// Whether the vote accepts that even those are not kept.
    is_forgone: bool,
}

/// Returns whether every member goes on with all its data.
pub(super) fn gives_nothing_up(action: &Action) -> bool {
    action.declared().is_some_and(|it| it.start.is_some() && it.dead.is_empty())
        && AcceptedLoss::among(&action.params) == AcceptedLoss::UpTo(Loss::NONE)
}

/// Refuses a mistyped parameter `copy`, which would otherwise count as none given.
pub(crate) fn check_copy_param(action: &Action) -> Result<(), PrepareRefused> {
    match action.param(COPY_PARAM) {
        Some(word) if word != WHOLE && !forgoes_copy(&action.params) => {
            Err(action.refuse_param(COPY_PARAM, "give it once, as none or whole"))
        }
        Some(_) | None => Ok(()),
    }
}

fn need(action: &Action, changes_data: bool, knows_rewrites: bool) -> Need {
    if forgoes_copy(&action.params) {
        Need::None
    } else if action.param(COPY_PARAM) == Some(WHOLE) {
        Need::Required
    } else if gives_nothing_up(action) {
        // Only a whole copy could take back a step that may rewrite anything.
        if changes_data && !knows_rewrites { Need::IfCheap } else { Need::None }
    } else if knows_rewrites || mutant::is("required-copy-is-optional") {
        Need::IfCheap
    } else {
        Need::Required
    }
}

impl Keeping {
    /// Checks that the rewritten files can be kept, if the start relies on that.
    pub(super) async fn check_rewritten(&self) -> Result<(), String> {
        let is_needed = self.whole.is_none() && !self.is_forgone;
        let Some(files) = self.rewritten.clone().filter(|_| is_needed) else { return Ok(()) };
        self.copies.check_rewritten(files).await.map_err(|why| format!("{why}; or {GO_WITHOUT}"))
    }

    /// Checks that the copy fits into its room, and into the time that the decision leaves for it.
    pub(super) async fn check(&self, left: Duration) -> Result<(), String> {
        let Some(space) = &self.whole else { return self.check_rewritten().await };
        space.fits()?;
        if left < space.time() {
            return Err(format!(
                "the decision's window leaves {} s for a forensic copy that takes about {} s; \
                 propose the declaration again with a larger --param work-ms=N, \
                 or lower action.execute_ms",
                left.as_secs(),
                space.time().as_secs()
            ));
        }
        Ok(())
    }

    /// Copies that part of the stopped member's data, and describes the copy.
    pub(super) async fn keep(
        &self,
        proposal: &ProposalId,
        within: Duration,
    ) -> Result<String, String> {
        if self.whole.is_some() {
            match self.copies.keep(proposal, within).await {
                Ok(digest) => return Ok(format!("forensic copy {digest}")),
                Err(why) if self.need == Need::Required => return Err(why.to_string()),
                // The vote did not count on this copy, so its failure must not prolong the outage.
                Err(why) => tracing::warn!(%why, "the survivor goes on without its optional copy"),
            }
        }
        if let Some(files) = self.rewritten.clone()
            && let Err(why) = self.copies.keep_rewritten(proposal, files, within).await
            && !self.is_forgone
        {
            return Err(why.to_string());
        }
        Ok("no forensic copy".to_owned())
    }
}

impl Survivor<'_> {
    /// Returns what is kept without a whole copy, and the need for one.
    async fn least_keeping(&self, action: &Action) -> Result<Keeping, String> {
        let footprint = self.system.footprint(false).await?;
        let start = action.declared().and_then(|declared| declared.start);
        let changes_data = self.settings.changes_data.contains(&start);
        // The operator's own procedure may rewrite anything.
        let rewrites = footprint.rewrites.filter(|_| self.settings.procedure_for(action).is_none());
        let need = need(action, changes_data, rewrites.is_some());
        let copies = self.copies.clone().with_others(footprint.copied);
        let (rewritten, is_forgone) =
            (rewrites.filter(|_| changes_data), forgoes_copy(&action.params));
        Ok(Keeping { copies, need, whole: None, rewritten, is_forgone })
    }

    /// Decides what `action` keeps of the data as it is now.
    pub(super) async fn keeping(&self, action: &Action) -> Result<Keeping, String> {
        let keeping = self.least_keeping(action).await?;
        let whole = match keeping.need {
            Need::None => None,
            Need::IfCheap => Space::if_cheap(keeping.copies.clone()).await,
            Need::Required => Some(Space::of(Ok(keeping.copies.clone())).await),
        };
        Ok(Keeping { whole, ..keeping })
    }

    /// Returns whether the member would be stopped, and then go on with data that it has now.
    pub(super) async fn restarts_on_own_data(&self, action: &Action) -> bool {
        self.service.is_some()
            && !self.old.is_replaced()
            && !self.lacks_directory()
            && self.stays_running(&Attempt::new(action.clone())).await.is_none()
    }

    /// Begins a required copy in the background, for an execution that comes `within` that time.
    pub(super) async fn prepare_copy(&self, action: &Action, id: ProposalId, within: Duration) {
        if action.leaves(self.member)
            && self.restarts_on_own_data(action).await
            && let Ok(keeping) = self.least_keeping(action).await
            && keeping.need == Need::Required
        {
            drop(keeping.copies.prepare(id, within));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::remediation::Kind;

    use super::*;

    #[test]
    fn a_whole_copy_is_required_only_where_data_that_is_given_up_may_be_rewritten() {
        let cold = "start cold,fenced n2 stop:x,accept-loss 0";
        for (params, changes_data, knows_rewrites, expected) in [
            ("dead n2 attest:x", false, false, Need::Required),
            ("dead n2 attest:x", true, true, Need::IfCheap),
            ("dead n2 attest:x,copy whole", true, true, Need::Required),
            ("dead n2 attest:x,copy none", true, false, Need::None),
            ("fenced n2 stop:x,accept-loss 0", false, false, Need::Required),
            (cold, false, false, Need::None),
            (cold, true, true, Need::None),
            (cold, true, false, Need::IfCheap),
            ("start cold,fenced n2 stop:x,accept-loss 1", false, false, Need::Required),
            ("start cold,dead n2 attest:x,accept-loss 0", false, false, Need::Required),
        ] {
            let lines = params.split(',').chain(["survivor n1"]).map(|it| it.parse().unwrap());
            let target = "cluster:c".parse().unwrap();
            let action = Action { kind: Kind::DeclareDead, target, params: lines.collect() };
            assert_eq!(need(&action, changes_data, knows_rewrites), expected, "{params}");
        }
    }
}
