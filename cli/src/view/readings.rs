//! The members' readings on the status page.

use quorate_proto::pb::v1::{ClusterReading, MemberReading};

use super::{ms, span_ms};
use crate::output::time::{now_ms, span};
use crate::output::{Paper, Tone};

/// The columns of [`cells`].
pub(super) const HEADER: [&str; 4] = ["role", "position", "lag", "age"];

pub(super) fn cells(reading: &MemberReading) -> [String; 4] {
    let number = |value: Option<u64>| value.map_or("unknown".to_owned(), |it| it.to_string());
    // A coordinator of an older version gives only the time.
    let by_own_clock = || Some(now_ms().saturating_sub(ms(reading.measured.as_ref())?));
    let age = span_ms(reading.age.as_ref()).or_else(by_own_clock);
    let age = age.map_or("-".to_owned(), |ms| if ms < 1_000 { "0s".to_owned() } else { span(ms) });
    [reading.role_text(), number(reading.position), number(reading.lag), age]
}

/// Draws a cluster's alarms, and what automation may not propose.
pub(super) fn draw_attention(paper: &mut Paper, cluster: &ClusterReading) {
    for alarm in &cluster.alarms {
        let (tone, sign) =
            if alarm.name == "two-writers" { (Tone::Bad, "✖") } else { (Tone::Warn, "●") };
        let text = paper.tone(tone, format!("{sign} {}", alarm.message));
        paper.line(text);
    }
    for bar in &cluster.bars {
        let unless = if bar.has_recovered { ", unless it fails again" } else { "" };
        let text = format!(
            "automation may not propose {} {}{unless}. To lift that:",
            bar.kind, bar.target
        );
        let text =
            if bar.has_recovered { text } else { paper.tone(Tone::Warn, format!("● {text}")) };
        paper.line(text);
        paper.line(format_args!("  {}", bar.command));
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::{MemberRole, MemberStatus, ReadingSource};

    use super::*;

    #[test]
    fn unknown_values_are_never_zero_and_an_old_role_is_marked() {
        assert_eq!(cells(&MemberReading::default()), ["unknown", "unknown", "unknown", "-"]);
        let mut reading = MemberReading {
            role: MemberRole::Writer.into(),
            source: ReadingSource::Disk.into(),
            position: Some(0),
            age: Some(std::time::Duration::from_secs(61).into()),
            ..MemberReading::default()
        };
        assert_eq!(cells(&reading), ["was writer", "0", "unknown", "1m 1s"]);
        reading.current = true;
        assert_eq!(cells(&reading)[0], "writer (on disk)");
    }

    #[test]
    fn an_older_coordinators_position_is_shown_with_its_age() {
        let position_observed = "2020-01-01T00:00:00Z".parse().ok();
        let status = MemberStatus { position: Some(7), position_observed, ..Default::default() };
        let [role, position, lag, age] = cells(&MemberReading::of(&status, None));
        assert_eq!([role, position, lag], ["unknown", "7", "unknown"]);
        assert!(age.contains('d'), "{age}");
    }
}
