//! The clusters' verdicts, with which the status page begins.

use std::cmp::Reverse;

use quorate_attest::reading::Cause::{ColdStart, NoWrites, PrimaryLost, QuorumLost, Stalled};
use quorate_ops::advice::{Action, Recovery, Step};
use quorate_proto::pb::v1::{
    AgentState, ClusterReading, ClusterVerdict, GetStatusResponse, ServiceState,
};
use quorate_proto::planner::{FirstStep, Renderer, in_context};

use super::{at, readings};
use crate::output::{Paper, Tone};

/// The step where there is no advice for a verdict that points to this page.
const DOCTOR: &str = "quorate doctor";

/// Returns the verdict's command, unless that only leads to the status page.
pub(crate) fn own_command(verdict: &ClusterVerdict) -> Option<&str> {
    Some(verdict.command.as_str())
        .filter(|it| !it.is_empty() && verdict.first_step() != Some(FirstStep::Status))
}

fn one_line(step: &Step) -> String {
    format!("{} {}", step.why.replace('\n', " "), step.command)
}

/// Draws the verdicts. An open settlement comes before the plan, so `settle` then replaces that.
pub(super) fn draw(
    paper: &mut Paper,
    readings: &[ClusterReading],
    settle: Option<&str>,
    context: Option<&str>,
) {
    draw_each(paper, readings, |_, verdict| {
        let is_in_plan = verdict.first_step() == Some(FirstStep::Status);
        match settle.filter(|_| is_in_plan) {
            Some(settle) => in_context(settle, context),
            None if !verdict.next.is_empty() => verdict.next.clone(),
            None => in_context(if is_in_plan { DOCTOR } else { &verdict.command }, context),
        }
    });
}

/// Draws the verdicts of a coordinator that has no quorum. The failure that follows has the other steps.
pub(crate) fn draw_without_quorum(
    paper: &mut Paper,
    readings: &[ClusterReading],
    status: &GetStatusResponse,
    recovery: &[Recovery],
    context: Option<&str>,
) {
    let mut judged = readings.to_vec();
    judged.retain(|read| !draw_minority(paper, read, status, recovery, context));
    draw_each(paper, &judged, |cluster, verdict| {
        let first = recovery.iter().find(|it| it.cluster == cluster).and_then(|it| it.next.first());
        match (own_command(verdict), first.filter(|step| step.action != Action::Collect)) {
            (None, Some(step)) => one_line(step),
            (command, _) => in_context(command.unwrap_or_default(), context),
        }
    });
}

/// Returns the verdict's command for the case that most coordinators are lost too.
fn after_loss(verdict: &ClusterVerdict, context: Option<&str>) -> Option<String> {
    let command = own_command(verdict)?;
    Some(if verdict.first_step() == Some(FirstStep::DeclareDead) {
        format!("power them off, and run {}", in_context(command, context))
    } else {
        in_context(command, context)
    })
}

/// Draws what the coordinator cannot reach in place of an outage, if those hosts could serve without the
/// rest. Returns whether they could.
fn draw_minority(
    paper: &mut Paper,
    read: &ClusterReading,
    status: &GetStatusResponse,
    recovery: &[Recovery],
    context: Option<&str>,
) -> bool {
    let cluster = status.clusters.iter().filter(|it| it.name == read.cluster);
    let members =
        cluster.flat_map(|it| &it.members).filter(|it| it.tombstoned_by.is_empty() && !it.removed);
    let (heard, silent): (Vec<_>, Vec<_>) =
        members.partition(|it| it.agent_state() == AgentState::Live);
    let outage = read.verdict.as_ref().filter(|it| {
        matches!(it.cause.parse(), Ok(QuorumLost | PrimaryLost | NoWrites | ColdStart | Stalled))
    });
    let Some(verdict) = outage.filter(|_| silent.len() > heard.len()) else { return false };
    let silent = Vec::from_iter(silent.iter().map(|it| it.member.as_str())).join(", ");
    let headline = paper.tone(Tone::Bad, format!("✖ {} may not be serving", read.cluster));
    paper.line(format_args!(
        "{headline}: coordinator {} cannot reach {silent}.",
        status.coordinator_id
    ));
    let steps = recovery.iter().filter(|it| it.cluster == read.cluster).flat_map(|it| &it.next);
    let collect = steps.clone().find(|step| step.action == Action::Collect);
    let collect = collect.map(|step| format!("on a surviving host, {}", step.command));
    let next = Renderer::reach_hosts(after_loss(verdict, context).or(collect));
    let mut facts = vec![("  since", at(paper, verdict.since.as_ref())), ("  next", next)];
    let local = steps.filter(|step| !matches!(step.action, Action::Collect | Action::RunAgent));
    facts.extend(local.map(|step| ("  also", one_line(step))));
    paper.facts(&facts);
    true
}

/// Draws each verdict, the worst first, with the step that `next` gives for its cluster.
fn draw_each(
    paper: &mut Paper,
    all: &[ClusterReading],
    next: impl Fn(&str, &ClusterVerdict) -> String,
) {
    let look = |verdict: &ClusterVerdict| match verdict.state() {
        ServiceState::Serving => (0, "✔", Tone::Good),
        ServiceState::Degraded => (1, "●", Tone::Warn),
        ServiceState::Unknown | ServiceState::Unspecified => (2, "●", Tone::Warn),
        ServiceState::NotServing => (3, "✖", Tone::Bad),
    };
    let mut judged = Vec::from_iter(all.iter().filter_map(|it| Some((it, it.verdict.as_ref()?))));
    judged.sort_by_key(|(_, verdict)| Reverse(look(verdict).0));
    for (read, verdict) in judged {
        let (_, sign, tone) = look(verdict);
        let headline = paper.tone(tone, format!("{sign} {}", verdict.headline(&read.cluster)));
        paper.line(format_args!("{headline}: {}.", verdict.summary));
        if let Some(alarm) = readings::in_verdict(read) {
            readings::draw_other_reports(paper, alarm, &verdict.summary);
        }
        let since = at(paper, verdict.since.as_ref());
        paper.facts(&[("  since", since), ("  next", next(&read.cluster, verdict))]);
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::AgentAlarm;

    use super::*;
    use crate::output::{ColorChoice, Format, Printer, TimeFormat};

    fn reading(
        cluster: &str,
        state: ServiceState,
        [cause, summary, command]: [&str; 3],
    ) -> ClusterReading {
        let verdict = ClusterVerdict {
            state: state.into(),
            cause: cause.to_owned(),
            since: "2026-01-01T00:00:00Z".parse().ok().filter(|_| !cause.is_empty()),
            summary: summary.to_owned(),
            command: command.to_owned(),
            step: command.split(' ').nth(1).unwrap_or_default().to_owned(),
            ..ClusterVerdict::default()
        };
        ClusterReading { cluster: cluster.to_owned(), verdict: Some(verdict), ..Default::default() }
    }

    fn page(readings: &[ClusterReading]) -> String {
        let printer = Printer::new(Format::Table, ColorChoice::Never, TimeFormat::Iso8601);
        let mut paper = printer.paper();
        draw(&mut paper, readings, None, Some("ben"));
        paper.into_text()
    }

    #[test]
    fn an_outage_comes_first_with_its_start_and_its_command() {
        let lost = ["quorum-lost", "it has lost quorum", "quorate declare-dead kv"];
        let all = [
            reading("db", ServiceState::Serving, ["", "3 of 3 members work", ""]),
            reading("kv", ServiceState::NotServing, lost),
        ];
        assert_eq!(
            page(&all),
            "✖ kv is not serving: it has lost quorum.\n  since  2026-01-01T00:00:00Z\n  next   \
             quorate declare-dead kv --context ben\n✔ db is serving: 3 of 3 members work.\n"
        );
    }

    #[test]
    fn the_next_step_is_that_of_the_planner() {
        let missing = ["member-missing", "n2 is stopped", "quorate status"];
        let mut read = reading("kv", ServiceState::Degraded, missing);
        read.verdict.as_mut().unwrap().next = "Start n2: quorate agent start-member".to_owned();
        assert!(page(&[read]).ends_with("  next   Start n2: quorate agent start-member\n"));
    }

    #[test]
    fn without_a_quorum_a_declaration_still_begins_on_the_operators_machine() {
        let lost = ["quorum-lost", "it has lost quorum", "quorate declare-dead kv"];
        let verdict = reading("kv", ServiceState::NotServing, lost).verdict.unwrap();
        let step = after_loss(&verdict, Some("ben")).unwrap();
        assert_eq!(step, "power them off, and run quorate declare-dead kv --context ben");
    }

    #[test]
    fn a_stall_shows_every_account_once_and_never_points_to_this_page() {
        let mut chain = reading(
            "neo",
            ServiceState::NotServing,
            ["stalled", "it is stalled: late", "quorate status"],
        );
        let reports = [("n1", "late"), ("n2", "late."), ("n4", "consensus is off")];
        chain.agent_alarms.push(AgentAlarm {
            kind: "stalled".to_owned(),
            reports: reports.map(|(member, text)| (member.to_owned(), text.to_owned())).into(),
            ..AgentAlarm::default()
        });
        let page = page(&[chain]);
        assert_eq!(page.matches("late").count(), 1, "{page}");
        assert!(page.contains("\n  according to n4: consensus is off.\n"), "{page}");
        assert!(page.contains(DOCTOR) && !page.contains("quorate status"), "{page}");
    }
}
