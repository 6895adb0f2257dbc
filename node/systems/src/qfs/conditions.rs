//! The preconditions of each action.

use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, Precondition, PrepareRefused};

use super::state::{Snapshot, State, Status};
use super::{epoch, member};

/// Measures them. A snapshot that is older than `snapshot_ms` is stale.
pub(super) fn conditions(
    action: &Action,
    now: &State,
    snapshot_ms: u64,
) -> Result<Vec<Precondition>, PrepareRefused> {
    let mut all = vec![Precondition::check(
        "engine-live",
        now.is_live(),
        format!("the engine is {}", now.engine),
    )];
    let node = member(action);
    let is = |name, status| {
        Precondition::check(name, now.status(node) == Some(status), now.standing(node))
    };
    if action.kind == Kind::IsolateMember {
        all.extend([is("node-active", Status::Active), min_healthy(now)]);
    } else if action.kind == Kind::UnisolateMember {
        all.push(is("node-inactive", Status::Inactive));
    } else if action.kind == Kind::AdvanceEpoch {
        let wanted = epoch(action)?;
        let fact = format!("epoch {} now, {wanted} wanted", now.epoch);
        all.push(Precondition::check("epoch-next", Some(wanted) == now.epoch.checked_add(1), fact));
        let snapshots = snapshots(now, snapshot_ms);
        if action.param("forced") == Some("yes") {
            all.push(force_needed(now, &snapshots));
        } else {
            all.extend(snapshots);
        }
    } else if action.kind == Kind::Redistribute {
        let left = now.misplaced();
        let fact = format!("{left} shards are on nodes that are not active");
        all.push(Precondition::check("misplaced-shards", left > 0, fact));
        if let Some(mode) = now.halted.first() {
            let fact = format!("the mode {mode} is halted; decide `resume` first");
            all.push(Precondition::check("not-halted", false, fact));
        }
    } else if action.kind == Kind::PromoteReplay {
        all.push(replay_finished(action, now));
    }
    Ok(all)
}

fn min_healthy(now: &State) -> Precondition {
    let (active, least) = (now.active(), now.min_active);
    let fact = format!("{active} nodes are active, and {least} must stay so");
    let advice = "register another node, or lower the engine's min_active";
    let checked = if active > least { Ok(fact) } else { Err(format!("{fact}; {advice}")) };
    Precondition::of("min-healthy", checked)
}

/// A node that a snapshot leaves out becomes ineligible; a stale one speaks of another network.
fn snapshots(now: &State, snapshot_ms: u64) -> [Precondition; 2] {
    let active = now.active();
    let check = |name: &str, snapshot: &Snapshot, is_well_formed: bool| {
        let (nodes, age) = (snapshot.nodes, snapshot.age_ms / 1_000);
        let fault = if nodes < active.max(1) {
            format!("it has {nodes} of {active} active nodes")
        } else if snapshot.age_ms > snapshot_ms {
            format!("it is {age} s old")
        } else if !is_well_formed {
            "its schema_version or telemetry_hash is invalid".to_owned()
        } else {
            return Precondition::check(name, true, format!("{nodes} nodes, {age} s old"));
        };
        Precondition::check(name, false, format!("{fault}; renew it, or add --param forced=yes"))
    };
    let telemetry = &now.telemetry;
    let is_well_formed = telemetry.schema_version.as_deref() == Some("v1.0")
        && telemetry.telemetry_hash.as_ref().is_some_and(|hash| hash.len() == 64);
    [
        check("registry-snapshot", &now.registry, true),
        check("telemetry-snapshot", telemetry, is_well_formed),
    ]
}

/// Old snapshots can admit a node that AEGIS has revoked since, so they are the last resort.
fn force_needed(now: &State, snapshots: &[Precondition]) -> Precondition {
    let (eligible, active) = (now.eligible().len(), now.active());
    let cause = match Precondition::first_unmet(snapshots) {
        Some(unfit) => Ok(format!("{} does not hold", unfit.name)),
        None if eligible < active => {
            Ok(format!("{eligible} of {active} active nodes are eligible"))
        }
        None => Err("both snapshots are good; leave out --param forced=yes".to_owned()),
    };
    Precondition::of("force-needed", cause)
}

fn replay_finished(action: &Action, now: &State) -> Precondition {
    let hash = action.param("state-hash");
    let finished = now.replay.as_ref().filter(|replay| replay.reached(hash) && !replay.promoted);
    let fact = match finished.and_then(|replay| replay.lacks) {
        Some(lacks) => Ok(format!("{lacks} live objects are missing from it or differ")),
        None => Err("no finished replay has that state-hash; propose a replay first".to_owned()),
    };
    Precondition::of("replay-finished", fact)
}
