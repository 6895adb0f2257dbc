//! Drafts the plan that recovers the coordinators, for `recover plan` and for `declare-dead`.

use std::path::{Path, PathBuf};

use quorate_attest::number::Incarnation;

use super::console::Console;
use super::recovery_plan::{Signing, pinned};
use crate::failure::Failure;
use crate::files;
use crate::incarnation::{self, Declare, IncarnationPlan, Known, agent_addresses};
use crate::session::Context;
use crate::settle::{self, Inquiry};
use crate::signing::{Signer, guard};

/// The choices of the operator who plans.
#[derive(Debug, Default)]
pub struct Choices {
    /// The reason, which becomes part of the log.
    pub reason: String,
    /// An earlier charter that the log must hold, in place of the context's.
    pub charter: Option<PathBuf>,
    /// The lowest number for the new incarnation.
    pub incarnation: Option<Incarnation>,
    /// The sources of the settlement.
    pub inquiry: Inquiry,
    /// The declarations; `None` recovers only the coordinators.
    pub declare: Option<Declare>,
}

impl Choices {
    /// Builds an unsigned plan from `logs`, and settles what the agents know beyond them. If they already
    /// follow the plan in the file `earlier`, that one gets new declarations instead.
    pub fn draft(
        &self,
        logs: &[PathBuf],
        earlier: Option<&Path>,
        signing: &Signing<'_>,
        console: &dyn Console,
    ) -> Result<IncarnationPlan, Failure> {
        let trusted = match &self.charter {
            Some(path) => Some(files::read_charter(path)?),
            None => pinned(console)?,
        };
        let mut plan = incarnation::plan(logs, &self.reason, trusted.as_ref())?;
        let release = incarnation::release(
            signing.abort,
            signing.survivor_destroyed,
            plan.previous_charter(),
        )?;
        let (context, mut inquiry) = (Context::of(&console.options())?, self.inquiry.clone());
        inquiry.addresses.extend(agent_addresses(logs, &context));
        inquiry.lost = plan.lost_agents();
        let survey = settle::survey(&context, plan.previous_charter(), &inquiry)?;
        if !earlier.is_some_and(|path| plan.resume(path, &survey)) {
            // A planner needs no key, and signing reports a guard that is unusable.
            let guard =
                Signer::of(signing.key, &context).and_then(|signer| guard::of(&signer)).ok();
            let signed =
                guard.map(|(guard, _)| plan.highest_signed(&guard, &release)).transpose()?;
            let asked = self.incarnation.and_then(|number| Incarnation::new(number.get() - 1).ok());
            let incarnation = signed.flatten().max(asked);
            plan.settle(logs, &Known { survey, pinned: pinned(console)?, incarnation })?;
        }
        self.declare_in(&mut plan, signing.key, console)?;
        Ok(plan)
    }

    /// Makes the declarations of `plan`. Their proposer owns `key`, or else the context's identity.
    pub(super) fn declare_in(
        &self,
        plan: &mut IncarnationPlan,
        key: Option<&Path>,
        console: &dyn Console,
    ) -> Result<(), Failure> {
        let Some(declare) = &self.declare else { return Ok(()) };
        incarnation::declare(plan, declare, &self.reason, || {
            let own = Context::of(&console.options())?.identity.map(|it| it.join("key.pem"));
            let key = key.or(own.as_deref()).ok_or_else(|| {
                Failure::usage("the plan declares members dead, which an operator must propose")
                    .help("add --context NAME or --key FILE, or --no-declaration")
            })?;
            Ok(files::read_public(key)?.name().clone())
        })
    }
}
