//! Verifies exports of the signed log offline, and lists their decisions for the checker.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::agent_statement::Effect;
use quorate_attest::export::Root;
use quorate_attest::id::CharterId;
use quorate_attest::leaf::{Decision, Leaf, Outcome};
use quorate_attest::remediation::Kind;
use quorate_ops::audit;

use super::checker::{Action, Claim};
use super::violation::{Checked, Requirement, Violation};
use crate::{DEPLOYMENT, Host, Lab};

/// The decisions of all exports so far. A restore may drop some from the log, but they happened.
pub(super) struct Log {
    first_charter: CharterId,
    /// By token.
    actions: BTreeMap<String, (Kind, Action)>,
}

impl Log {
    /// Trusts the signed charter that `init` wrote in `lab`.
    pub(super) fn of(lab: &Lab) -> Checked<Self> {
        Self::pin(&lab.must(Host::WORKSTATION, &format!("cat {DEPLOYMENT}/charter.leaf"))?)
    }

    /// Trusts the signed first `charter`.
    pub(super) fn pin(charter: &str) -> Checked<Self> {
        let Ok(Leaf::Charter(signed)) = Leaf::parse(charter.as_bytes()) else {
            return Err(Violation::new(Requirement::SignedLog, "charter.leaf holds no charter"));
        };
        Ok(Self { first_charter: signed.statement.id(), actions: BTreeMap::new() })
    }

    /// Verifies `export` and returns its leaves.
    pub(super) fn verify(&self, export: &str) -> Checked<Vec<Leaf>> {
        let (root, name) = (Root::Pinned(self.first_charter), Path::new("the exported log"));
        let mut leaves = Vec::new();
        audit::verify_export(export.as_bytes(), &[], name, root, |_, leaf| {
            leaves.push(Leaf::clone(leaf));
        })
        .map_err(|why| {
            Violation::new(Requirement::SignedLog, format!("the log does not verify: {why}"))
        })?;
        Ok(leaves)
    }

    /// Verifies `export` and adds its decisions.
    pub(super) fn add(&mut self, export: &str) -> Checked {
        let leaves = self.verify(export)?;
        // An outcome names its decision by number, and may be of a later incarnation.
        let mut tokens = BTreeMap::new();
        for leaf in &leaves {
            if let Leaf::Decision(decision) = leaf {
                let continued = decision.continues.and_then(|number| tokens.get(&number));
                let continued = continued.and_then(|token| self.actions.get(token));
                let is_rollback = continued
                    .is_some_and(|(_, it)| matches!(it.outcome, Some((Effect::Harmful, _))));
                if !is_rollback {
                    let token = decision.token().to_string();
                    tokens.insert(decision.number, token.clone());
                    let entry = self.actions.entry(token);
                    entry.or_insert_with(|| (decision.proposal.kind, action(decision)));
                }
            } else if let Leaf::Outcome(outcome) = leaf
                && let Some(token) = tokens.get(&outcome.number)
                && let Some((_, action)) = self.actions.get_mut(token)
            {
                note(action, outcome);
            }
        }
        Ok(())
    }

    /// Adds the signed loss to each action that has ended since `since`. `fetch` gets
    /// its token. Returns the names of the effective ones that touch a member and have none.
    pub(super) fn add_losses(
        &mut self,
        since: u64,
        fetch: &dyn Fn(&str) -> Option<(Claim, bool)>,
    ) -> Vec<String> {
        let mut missing = Vec::new();
        for (token, (_, action)) in &mut self.actions {
            let Some((effect, finished)) = action.outcome else { continue };
            if effect != Effect::None && finished >= since {
                let (signed, keeps_copy) = fetch(token).unzip();
                (action.signed, action.keeps_copy) = (signed, keeps_copy == Some(true));
                if (action.accepts.is_some() || action.resumes || action.admits.is_some())
                    && action.signed.is_none()
                    && effect == Effect::Effective
                {
                    missing.push(action.name.clone());
                }
            }
        }
        missing
    }

    /// Returns the actions in the order of their starts.
    pub(super) fn actions(&self) -> Vec<Action> {
        let mut all: Vec<Action> = self.actions.values().map(|(_, it)| it.clone()).collect();
        all.sort_by_key(|action| action.started);
        all
    }

    /// Counts the effective actions of `kind`.
    pub(super) fn count(&self, kind: Kind) -> usize {
        self.effective().filter(|it| it.0 == kind).count()
    }

    /// Counts the effective actions that went on without a member.
    pub(super) fn disasters(&self) -> usize {
        self.effective().filter(|(_, action)| !action.bars.is_empty()).count()
    }

    fn effective(&self) -> impl Iterator<Item = &(Kind, Action)> {
        self.actions.values().filter(|(_, it)| matches!(it.outcome, Some((Effect::Effective, _))))
    }
}

fn action(decision: &Decision) -> Action {
    let (proposal, kind) = (&decision.proposal, decision.proposal.kind);
    let named = |key| proposal.params(key).map(|param| param.value.to_string());
    let target = proposal.target_member().map(|member| member.to_string());
    let mut bars: Vec<String> = named("dead").collect();
    // The fenced members of a first or cold start come back by themselves.
    bars.extend(named("fenced").filter(|_| proposal.single("start").is_none()));
    bars.extend(target.clone().filter(|_| kind == Kind::Failover));
    let chooses_data = matches!(kind, Kind::DeclareDead | Kind::Failover | Kind::RestoreBackup);
    // Only a declaration accepts a loss without naming it: the unknown tail of its dead members.
    let implied = || (kind == Kind::DeclareDead).then(|| "unknown".to_owned());
    let loss = named("accept-loss").next().or_else(implied);
    let accepts = loss.and_then(|it| Claim::read(&it, named("loss-extent").next().as_deref()));
    Action {
        name: format!("decision {} ({kind} {})", decision.token(), proposal.target),
        accepts: accepts.or(chooses_data.then_some(Claim::Counted(0))),
        signed: None,
        keeps_copy: false,
        rewinds: kind == Kind::UnisolateMember,
        survivor: named("survivor").next(),
        bars,
        admits: target.filter(|_| matches!(kind, Kind::Readmit | Kind::UnisolateMember)),
        resumes: matches!(kind, Kind::Restart | Kind::Failover),
        started: decision.time.get(),
        outcome: None,
    }
}

fn note(action: &mut Action, outcome: &Outcome) {
    let report = &outcome.report.statement;
    action.started = report.started.map_or(action.started, |started| started.get());
    action.outcome = Some((report.effect, report.finished.get()));
}
