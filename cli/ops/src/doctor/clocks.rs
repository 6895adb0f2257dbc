//! Compares the clocks of all daemons, and of this host, with the charter's skew.

use quorate_attest::charter::Charter;
use quorate_attest::log_time::Span;
use quorate_proto::names::last;

use super::report::{Findings, Outcome};
use super::survey::{CoordinatorSurvey, Offset, millis};

const FIX: &str = "synchronise that host's clock with NTP";

pub(super) fn check(survey: &CoordinatorSurvey, charter: &Charter, findings: &mut Findings) {
    let mut clocks: Vec<(String, Offset)> = Vec::new();
    for (id, answers) in survey.answered() {
        clocks.extend(answers.clock.map(|offset| (format!("coordinator/{id}"), offset)));
    }
    for agent in charter.agent.iter().map(|line| line.key.name().as_str()) {
        let offset = agent_offset(survey, agent);
        clocks.extend(offset.map(|offset| (format!("agent/{}", last(agent)), offset)));
    }
    // The median is right as long as most clocks are.
    clocks.sort_by_key(|(_, offset)| offset.ms);
    let Some((_, median)) = clocks.get(clocks.len() / 2).cloned() else {
        let message = "no daemon reported its time";
        return findings.add(
            Outcome::Unknown,
            "clock",
            "deployment",
            message,
            "reach a coordinator",
        );
    };
    for (subject, offset) in &clocks {
        let (result, message) = judge(*offset, median, charter.skew);
        let fix =
            if result == Outcome::Unknown { "run this again, closer to the hosts" } else { FIX };
        findings.add(result, "clock", subject, message, fix);
    }
    // An operator's clock only dates the expiry of proposals and votes.
    let (result, message) = judge(Offset { ms: 0, error_ms: 0 }, median, charter.skew);
    let result = if result == Outcome::Failed { Outcome::Warning } else { result };
    findings.add(result, "clock", "client", message, FIX);
}

/// Returns an agent's clock minus this host's. A delay on the way makes it look behind, so the
/// highest reading is the best.
fn agent_offset(survey: &CoordinatorSurvey, agent: &str) -> Option<Offset> {
    let readings = survey.answered().filter_map(|(_, answers)| {
        let (inspection, via) = (answers.agents.get(agent)?, answers.clock?);
        let ahead = millis(inspection.sent?)? - millis(inspection.received?)?;
        Some(Offset { ms: via.ms.saturating_add(ahead), ..via })
    });
    readings.max_by_key(|offset| offset.ms)
}

fn judge(clock: Offset, median: Offset, skew: Span) -> (Outcome, String) {
    let ahead = clock.ms.saturating_sub(median.ms);
    let error = clock.error_ms.saturating_add(median.error_ms).unsigned_abs();
    let (distance, limit) = (ahead.unsigned_abs(), skew.get());
    let result = match distance.saturating_sub(error) {
        least if least > limit => Outcome::Failed,
        // Two such clocks may be further apart than the skew.
        least if least > limit / 2 => Outcome::Warning,
        _ if distance.saturating_add(error) > limit => Outcome::Unknown,
        _ => Outcome::Passed,
    };
    let message = format!(
        "the clock is {} {} the daemons' median, to within {}; the charter's skew is {}",
        Span::from_millis(distance).words(),
        if ahead < 0 { "behind" } else { "ahead of" },
        Span::from_millis(error).words(),
        skew.words()
    );
    (result, message)
}
