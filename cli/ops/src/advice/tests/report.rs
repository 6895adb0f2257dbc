//! Writes what each command concludes from a state. The released views show every part of a plan and an
//! agenda, so the report goes through them.

use quorate_proto::planner::plan;

use super::scene::Scene;
use crate::advice::compat::{Choice, Due, Need, Past, Survey};
use crate::advice::start::{Choices, Part, Plan};
use crate::advice::{Recovery, Step, Survivor};

pub(super) fn of(scene: &Scene) -> Vec<String> {
    let state = scene.state();
    let renderer = scene.renderer(&state);
    let recovery = plan(&state).map(|plan| Recovery::of(&state, &plan, &renderer));
    let mut lines = status(recovery.as_ref());
    lines.extend(declare_dead(&Due::of(&state, &renderer), recovery.as_ref()));
    lines.extend(system_start(&Survey::of(state), &Past { log: scene.log() }, &scene.choices));
    lines
}

/// Returns `; name: a, b`, or nothing for an empty list.
fn list(name: &str, items: impl IntoIterator<Item = impl ToString>) -> String {
    let items = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
    if items.is_empty() { String::new() } else { format!("; {name}: {}", items.join(", ")) }
}

const fn flag(is_set: bool, words: &str) -> &str {
    if is_set { words } else { "" }
}

fn outline(step: &Step) -> String {
    format!("{:?} {}", step.action, step.member.as_deref().unwrap_or("-"))
}

fn survivor(survivor: &Survivor) -> String {
    let Survivor { member, health, agent_live, recommended, .. } = survivor;
    let position = survivor.position.as_deref().unwrap_or("-");
    let marks = [flag(!agent_live, " no agent"), flag(*recommended, " (recommended)")].concat();
    format!("{member} {health} {position}{marks}")
}

/// `doctor` shows the first of these steps.
fn status(recovery: Option<&Recovery>) -> Vec<String> {
    let Some(recovery) = recovery else { return vec!["status: no advice".to_owned()] };
    let outage = flag(recovery.quorum_lost, " (outage)");
    let mut lines = vec![format!("status{outage}: {}", recovery.summary)];
    let survivors = Vec::from_iter(recovery.survivors.iter().map(survivor)).join(", ");
    lines.extend((!survivors.is_empty()).then(|| format!("  survivors: {survivors}")));
    for step in &recovery.next {
        let words = [&[step.operation, step.when], &step.cautions[..]].concat().join(" ");
        lines.push(format!("  {} [{words}] $ {}", outline(step), step.command));
        lines.extend(step.why.lines().map(|line| format!("    {line}")));
    }
    lines
}

fn declare_dead(due: &Due, recovery: Option<&Recovery>) -> Vec<String> {
    let service = if due.serves { "serves" } else { "does not serve" };
    let parts = [
        format!("declare-dead: {service}; answering: {}", due.answering),
        flag(due.is_unsure, "; unsure").to_owned(),
        flag(due.is_proposed, "; proposed").to_owned(),
        list("follows", due.proposals.iter().map(|proposal| &proposal.id)),
        list("dead", &due.dead),
        list("returned", &due.returned),
        list("joined", &due.joined),
        list("lost", &due.lost),
        list("shows", due.steps.iter().map(outline)),
    ];
    let mut lines = vec![parts.concat()];
    if recovery.is_none_or(|recovery| recovery.summary != due.summary) {
        lines.push(format!("  {}", due.summary));
    }
    lines.extend(due.choice.iter().flat_map(choice));
    lines
}

fn choice(choice: &Choice) -> Vec<String> {
    let [plain, stays_off] = [false, true].map(|stays_off| choice.options(stays_off).join(" "));
    let hosts = list("attested", &choice.attested) + &list("running", &choice.running);
    let mut lines = vec![format!("  proposes {plain}{hosts}{}", flag(choice.reseats, "; reseats"))];
    lines.extend((stays_off != plain).then(|| format!("  or {stays_off}")));
    lines.extend(choice.cautions.iter().map(|line| format!("    {line}")));
    lines
}

fn system_start(survey: &Survey, past: &Past, choices: &Choices) -> Vec<String> {
    let (answer, mut lines) = match survey.need(past) {
        Need::Nothing => ("nothing to do".to_owned(), Vec::new()),
        Need::Members(why, steps) => (why + &list("shows", steps.iter().map(outline)), Vec::new()),
        Need::Start(kind) => match survey.plan(past, kind, choices) {
            Ok(plan) => (start(&plan), plan.members.iter().map(part).collect()),
            Err(failure) => (
                format!("{kind}, refused: {}", failure.message),
                failure.help.iter().map(|help| format!("  {help}")).collect(),
            ),
        },
    };
    lines.insert(0, format!("system start: {answer}{}", list("awaits", survey.joining(past))));
    lines
}

fn start(plan: &Plan) -> String {
    let parts = [
        format!("{} from {}; loss: {}", plan.kind, plan.survivor, plan.loss),
        flag(plan.is_lossless(), "; lossless").to_owned(),
        list("runner-up", &plan.runner_up),
        list("pending", &plan.pending),
    ];
    parts.concat()
}

fn part(Part { member, part, position, from_disk, why }: &Part) -> String {
    let position = position.as_deref().unwrap_or("-");
    format!("  {member} {part} at {position}{}{}", flag(*from_disk, " on disk"), list("why", why))
}
