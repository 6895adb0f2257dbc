//! The proposals in a plan: declarations for guarded clusters that lost their members with the
//! coordinators, and abandons of the actions whose executors were lost.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::charter::{WORK_MAX, WORK_PARAM};
use quorate_attest::id::{ClusterId, KeyName, MemberId, Sentence};
use quorate_attest::mutant;
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::preflight::COPY_PARAM;
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_core::Ledger;
use quorate_systems as systems;

use super::forecast::Forecast;
use super::host::refused;
use super::obstacles;
use super::plan_file::{DeclarationInputs, IncarnationPlan};
use super::report::Obstacle;
use super::survivors::{self, Fate};
use crate::failure::Failure;
use crate::proposal::ballot::Ballot;
use crate::proposal::bundle::{self, Bundle, Request};
use crate::proposal::{Draft, open_draft};
use crate::signing;

/// The operators' choices for [`declare`].
#[derive(Debug, Clone, Default)]
pub struct Declare {
    /// The only cluster to consider.
    pub cluster: Option<ClusterId>,
    /// The survivor, for a charter that does not say which members share the coordinators' hosts.
    pub survivor: Option<MemberId>,
    /// The accepted loss, or `None` for the loss that the last readings show.
    pub accept_loss: Option<AcceptedLoss>,
    /// The time in which the plan must be signed and applied, or `None` for the default.
    pub valid_for: Option<Duration>,
    /// Further parameters of each declaration: `copy`, `bump-revision` and `work-ms`.
    pub params: Vec<Param>,
    /// Whether the operators attest that the lost hosts stay off until the survivor has started.
    pub stays_off: bool,
}

/// Adds a declaration for each etcd cluster of which one member is left, with the overrides that it
/// needs, and an abandon for each action that waits for a lost executor. `proposer` names the
/// operator who will open them, and is called only if there is one.
///
/// # Errors
/// The plan was read from its file, the choices fit no cluster, or a declaration is invalid or would be
/// refused.
pub fn declare(
    plan: &mut IncarnationPlan,
    choices: &Declare,
    reason: &str,
    proposer: impl FnOnce() -> Result<KeyName, Failure>,
) -> Result<(), Failure> {
    choices.params.iter().try_for_each(check_param)?;
    let kept = plan.kept.clone().ok_or_else(|| {
        refused("a plan's file lacks the log that a declaration needs")
            .help("repeat `quorate recover plan` with the collections, and that file as --out")
    })?;
    let mut forecast = Forecast::new(plan, &kept.ledger)?;
    let waits = end_actions(&mut forecast, plan)?;
    let survivors = survivors::choose(plan, choices, (&kept.ledger, forecast.ledger()))?;
    let awaits_lost = |plan: &IncarnationPlan| -> Vec<ClusterId> {
        let clusters = kept.ledger.all_running().map(|(cluster, _)| cluster);
        clusters.filter(|cluster| needs_abandon(plan, &kept.ledger, cluster)).cloned().collect()
    };
    if survivors.is_empty() && awaits_lost(plan).is_empty() {
        return Ok(());
    }
    let proposer = match proposer() {
        // The coordinators can be recovered without one. `verify` then prints the abandons.
        Err(_) if survivors.is_empty() => return Ok(()),
        named => named?,
    };
    if plan.charter().operator(&proposer).is_none() {
        let message = format!("{proposer} is not an operator in the kept charter");
        return Err(Failure::usage(message).help("name an operator's key with --key FILE"));
    }
    let reason = signing::sentence("--reason", reason, plan.charter())?;
    let valid_for = choices.valid_for.unwrap_or(bundle::VALID_FOR);
    let (mut declarations, mut found) = (Vec::new(), waits);
    for (cluster, survivor) in survivors {
        let is_left_behind = forecast.ledger().history().is_left_behind(&cluster, &survivor);
        let mut request = Request::new(cluster, survivor, proposer.clone(), reason.clone());
        (request.is_left_behind, request.stays_off) = (is_left_behind, choices.stays_off);
        (request.accept_loss, request.valid_for) = (choices.accept_loss, valid_for);
        request.params.clone_from(&choices.params);
        let former = forecast.ledger().history().former_hosts(&request.cluster);
        request
            .params
            .extend(former.filter_map(|host| host.attested(bundle::off(choices.stays_off))));
        let mut bundle = build(request, plan, &kept)?;
        found.extend(obstacles::lift(&mut bundle, &forecast)?);
        declarations.push(bundle);
    }
    plan.declarations = declarations;
    let abandon = |cluster: &ClusterId| {
        abandon(plan, &kept.ledger, cluster, (&proposer, &reason, valid_for)).map(Ballot::new)
    };
    let abandons = awaits_lost(plan).iter().map(abandon).collect::<Result<_, _>>()?;
    plan.abandons = abandons;
    plan.report.obstacles = found;
    Ok(())
}

fn check_param(param: &Param) -> Result<(), Failure> {
    let (key, value) = (param.key.as_str(), param.value.as_str());
    if key == COPY_PARAM {
        let is_known = param.extra.is_none() && ["none", "whole"].contains(&value);
        return is_known
            .then_some(())
            .ok_or_else(|| Failure::usage("give --param copy=none or copy=whole"));
    }
    let bumps = systems::profiles().filter_map(|system| system.declaration.as_ref()?.bump.as_ref());
    let limits: BTreeMap<&str, u64> =
        bumps.map(|bump| (&*bump.param, bump.max)).chain([(WORK_PARAM, WORK_MAX.get())]).collect();
    let Some(&max) = limits.get(key) else {
        let known = Vec::from_iter(limits.into_keys()).join(" and ");
        return Err(Failure::usage(format!(
            "--param {key}: a plan takes only {COPY_PARAM}, {known}"
        ))
        .help(
            "for other parameters, plan with --no-declaration and use `quorate proposal create`",
        ));
    };
    if param.extra.is_none() && value.parse().is_ok_and(|number: u64| (1..=max).contains(&number)) {
        return Ok(());
    }
    Err(Failure::usage(format!("--param {key}: give a number from 1 to {max}")))
}

/// Completes `request` from the plan and the kept log, and builds its declaration.
fn build(
    mut request: Request,
    plan: &IncarnationPlan,
    kept: &DeclarationInputs,
) -> Result<Bundle, Failure> {
    let cluster = request.cluster.clone();
    let members = plan.charter().members(&cluster).map(|line| &line.member);
    request.stopped =
        members.filter(|it| plan.fate_of(&cluster, it) == Fate::Kept).cloned().collect();
    // A declaration that is made again keeps its options.
    let interrupted = kept.ledger.running(&cluster).map(|running| running.proposal());
    let interrupted = interrupted.filter(|proposal| proposal.kind == Kind::DeclareDead);
    for param in interrupted.into_iter().flat_map(|proposal| &proposal.param) {
        if check_param(param).is_ok() && request.params.iter().all(|own| own.key != param.key) {
            request.params.push(param.clone());
        }
    }
    Bundle::new(request, plan.charter(), kept.known.clone())
}

/// Frees every slot in the forecast by an abandon, which grants less than an executor's report would.
/// Returns the waits of those that the plan may hold.
fn end_actions(forecast: &mut Forecast, plan: &IncarnationPlan) -> Result<Vec<Obstacle>, Failure> {
    let before = forecast.ledger().clone();
    let (mut obstacles, reason) = (Vec::new(), Sentence::none());
    let Some(anyone) = plan.charter().operator.first() else { return Ok(obstacles) };
    for (cluster, _) in before.all_running() {
        let proposal =
            abandon(plan, &before, cluster, (anyone.key.name(), &reason, bundle::VALID_FOR))?;
        let waits = forecast.decide(&proposal).map_err(|why| {
            refused(format!("the action that holds the slot of {cluster} cannot be ended: {why}"))
                .help("plan with --no-declaration, and then follow `quorate status`")
        })?;
        let waits = waits.iter().filter(|_| needs_abandon(plan, &before, cluster));
        obstacles.extend(waits.map(|wait| Obstacle {
            cluster: cluster.to_string(),
            rule: obstacles::rule_of(wait),
            cause: wait.to_string(),
            remedy: "`recover verify --wait` waits for it".to_owned(),
        }));
    }
    Ok(obstacles)
}

/// Returns whether the action in the slot of `cluster` cannot end by reports: it waits for an executor
/// that is attested to be off, or for a rollback, which no other incarnation can order.
fn needs_abandon(plan: &IncarnationPlan, ledger: &Ledger, cluster: &ClusterId) -> bool {
    let is_stuck = ledger.slot(cluster).is_some_and(|slot| {
        slot.is_rollback_due() || slot.awaited.iter().any(|agent| plan.is_powered_off(agent))
    });
    is_stuck && !mutant::is("plan-leaves-slot")
}

fn abandon(
    plan: &IncarnationPlan,
    ledger: &Ledger,
    cluster: &ClusterId,
    (proposer, reason, valid_for): (&KeyName, &Sentence, Duration),
) -> Result<Proposal, Failure> {
    let slot =
        ledger.slot(cluster).ok_or_else(|| refused(format!("the slot of {cluster} is free")))?;
    let invalid = |why: String| Failure::usage(format!("invalid abandon: {why}"));
    let target = format!("decision:{}", slot.token.number).parse();
    let target = target.map_err(|why| invalid(format!("{why}")))?;
    let mut draft = Draft::new(Kind::Abandon, target, cluster.clone(), reason.clone());
    let how = if slot.awaited.is_empty() { "reported" } else { "powered-off" };
    let stopped = format!("stopped {how}").parse::<Param>();
    draft.params.push(stopped.map_err(|why| invalid(why.to_string()))?);
    draft.expires = Some(valid_for);
    open_draft(draft, plan.charter(), proposer.clone())
}

#[cfg(test)]
mod tests {
    use quorate_attest::agent_statement::Effect;
    use quorate_attest::leaf::{CanonicalLeaf, Leaf};
    use quorate_attest::number::Incarnation;
    use quorate_attest::reading::{Reading, ReadingNote, Source};
    use quorate_attest::signed::Signatures;
    use quorate_world::{CLUSTER, World, note_signer};

    use super::*;
    use crate::proposal::last_known::LastKnown;

    /// Returns the plan that continues the log of `world`, which has no declaration yet.
    fn plan(world: &World) -> IncarnationPlan {
        let [Leaf::Incarnation(incarnation), Leaf::Charter(charter)] =
            world.incarnation(Incarnation::new(2).unwrap(), world.next_charter())
        else {
            panic!("an incarnation and its charter")
        };
        let report = r#"{"source": "collection", "certifiedMs": 0, "lostEntries": 0, "lost": [],
            "openProposals": 0, "tombstones": [], "openSlots": [], "warnings": []}"#;
        let (previous, report) = (world.history.charter(), serde_json::from_str(report).unwrap());
        IncarnationPlan::new(incarnation.statement, charter.statement, previous.clone(), report)
    }

    /// Returns the log of `world` with readings: the member, its position, and the last decision that it joined.
    fn kept(world: &World, disks: &[(&str, u64, u64)]) -> DeclarationInputs {
        let mut leaves = world.leaves.iter().map(|it| CanonicalLeaf::parse(it).unwrap());
        let mut ledger = Ledger::found(&leaves.next().unwrap(), Signatures::Trust).unwrap();
        for leaf in leaves {
            ledger.append(&leaf, Signatures::Trust).unwrap();
        }
        let read = |&(member, position, joined): &(&str, u64, u64)| {
            let signer = note_signer("agent", member);
            let names = (world.origin(), CLUSTER.parse().unwrap(), signer.vkey().name().clone());
            let mut note = ReadingNote::new(names, world.now, Reading::at(Some(position)));
            (note.source, note.decided, note.joined) = (Source::Disk, joined, joined);
            signer.signed(note)
        };
        let known =
            LastKnown { readings: disks.iter().map(read).collect(), ..LastKnown::default() };
        let incarnation = world.origin().incarnation;
        DeclarationInputs { ledger, known, incarnation }
    }

    #[test]
    fn a_plan_counts_the_data_that_an_earlier_vote_gave_up_as_its_preflight_will() {
        let mut world = World::new();
        world.declare_dead("n1");
        world.finish("n1", Effect::Effective);
        // The declaration gave up what n3 held beyond n1. Now n1 is lost, and n2 is the second choice.
        let (plan, kept) =
            (plan(&world), kept(&world, &[("n1", 120, 1), ("n2", 100, 0), ("n3", 140, 0)]));
        let ana = note_signer("operator", "ana").vkey().name().clone();
        let (cluster, survivor) = (CLUSTER.parse().unwrap(), "n2".parse().unwrap());
        let mut request = Request::new(cluster, survivor, ana, "quorum lost".parse().unwrap());
        request.is_left_behind = true;

        let bundle = build(request.clone(), &plan, &kept).unwrap();
        let review = bundle.review(plan.charter()).unwrap();
        assert_eq!(review.loss.to_string(), "40+unknown");
        assert_eq!(review.accepted.to_string(), "40+unknown");
        let heights = Vec::from_iter(bundle.proposal().params("height").map(ToString::to_string));
        assert_eq!(heights, ["height n1 120", "height n3 140"]);

        request.accept_loss = Some(AcceptedLoss::UpTo("20+unknown".parse().unwrap()));
        let help = build(request, &plan, &kept).unwrap_err().help.clone().unwrap();
        assert!(help.contains("--accept-loss 40+unknown"), "{help}");
    }
}
