//! The person on call for the guarded cluster, who reads `quorate status` and runs what it prints.

use std::time::Duration;

use quorate_ops::clock::now_ms;
use quorate_ops::failure::exit::Exit;
use quorate_proto::planner::When;

use super::super::page::{Advice, Operation, Page};
use super::super::printed;
use super::super::testbed::{COMMAND_MAX, until};
use super::checker::is_for_disasters;
use super::records::{Fault, Records, Taken};
use crate::{Host, Lab};

/// The time for which a `status` that fails is repeated.
const STATUS_MAX: Duration = Duration::from_secs(10);
/// The time that a step gets to work, before the next one is tried.
const STEP_MS: u64 = 30_000;
/// The most flags that are added to one command, each in place of the answer to a prompt.
const PROMPTS_MAX: usize = 3;

/// Returns the page of `status`, with its text.
pub(super) fn status(lab: &Lab) -> Option<(Page, String)> {
    until(STATUS_MAX, || {
        ["", " --stale"].into_iter().find_map(|flag| {
            let command = format!("quorate status --timeout 4s -o json{flag}");
            let output = lab.run(Host::WORKSTATION, &command, COMMAND_MAX);
            let page = serde_json::from_str(&output.stdout).ok()?;
            (!printed::is_page_incomplete(&output.stderr)).then_some((page, output.stdout))
        })
    })
}

/// Returns whether the condition of `step` holds, which the person knows.
fn applies(step: &Advice, fault: &Fault) -> bool {
    let ruled_out: &[When] = if fault.wiped == Some(step.name()) {
        &[When::IfDataIntact, When::AfterRepair]
    } else {
        &[When::IfDataLost]
    };
    let is_ruled_out = ruled_out.iter().any(|when| step.applies(*when))
        || (step.applies(When::IfHung) && fault.hung.is_none());
    !(is_ruled_out || step.adopts() || is_for_disasters(step))
}

/// Returns whether `step` has a command that changes the members. The charter stays as it is.
fn acts(step: &Advice) -> bool {
    use Operation::{Follow, Inspect, Join, LookAgain, Remove, Repair, RunAgent};
    ![Follow, Inspect, Join, LookAgain, Remove, Repair, RunAgent].contains(&step.operation)
}

/// Runs a step as it is printed, and returns its output if it fails.
fn run(lab: &Lab, step: &Advice) -> Option<String> {
    use Operation::{Copy, Cure, Release, StartMember};
    let is_local = [Copy, Cure, Release, StartMember].contains(&step.operation);
    let host = lab.host_of(step.name()).filter(|_| is_local).unwrap_or(Host::WORKSTATION);
    let mut command = step.command.clone();
    if is_local {
        lab.end_planned_stop(host);
    } else {
        // One person casts all votes, and so cannot wait for the outcome.
        command = command.replace(" --wait", " --wait=2s");
    }
    let mut output = lab.run(host, &command, COMMAND_MAX);
    for _ in 0..PROMPTS_MAX {
        let mut flags = printed::requested_flags(&output.stderr).into_iter();
        let Some(flag) = flags.find(|flag| !printed::has_flag(&command, flag)) else { break };
        command = format!("{command} {flag}");
        output = lab.run(host, &command, COMMAND_MAX);
    }
    let is_under_way = !is_local && output.code == Some(Exit::WaitTimedOut.code().into());
    (!output.is_success() && !is_under_way)
        .then(|| format!("failed: {}", printed::gist(&output.summary())))
}

/// Runs `first`, and the steps of `page` that do the same for other members or operators.
fn take(lab: &Lab, page: &Page, first: &Advice, records: &mut Records) {
    use Operation::{Cure, StartMember, Vote};
    let (at, mut steps) = (now_ms(), vec![first.clone()]);
    if [Cure, StartMember, Vote].contains(&first.operation) {
        steps = page.advice();
        steps.retain(|step| step.operation == first.operation && applies(step, &records.fault));
    }
    for (position, step) in steps.into_iter().enumerate() {
        // A later vote may find the proposal decided.
        let failure = run(lab, &step).filter(|_| step.operation != Vote || position == 0);
        records.taken.push(Taken { step, at, failure });
    }
}

/// Follows the first advice while the fault lasts. Returns whether that had a command.
pub(super) fn cure(lab: &Lab, page: &Page, records: &mut Records) -> bool {
    let first = page.advice().into_iter().find(|step| applies(step, &records.fault));
    let Some(step) = first else { return false };
    // The fault's own end comes before a step that is only for the case that nothing else helps.
    let is_due = acts(&step) && !step.applies(When::Otherwise) && !step.applies(When::AfterRepair);
    if is_due {
        take(lab, page, &step, records);
    } else if step.operation == Operation::Repair {
        records.taken.push(Taken { step, at: now_ms(), failure: None });
    }
    is_due
}

/// Takes the next step for a cluster that has not recovered since the person was `called`.
pub(super) fn help(lab: &Lab, page: &Page, called: u64, records: &mut Records) {
    let mut steps = page.advice();
    steps.retain(|step| applies(step, &records.fault));
    let mut again = None;
    for step in &steps {
        let is_same =
            |it: &&Taken| it.step.command == step.command && it.step.member == step.member;
        let tried = records.taken.iter().rfind(is_same).map(|it| it.at);
        if acts(step) && tried.is_none() {
            return take(lab, page, step, records);
        }
        if page.is_busy() || now_ms() < tried.unwrap_or(0).max(called) + STEP_MS {
            return;
        }
        again = again.or(acts(step).then_some(step));
    }
    if let Some(step) = again {
        take(lab, page, step, records);
    }
}
