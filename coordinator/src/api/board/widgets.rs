//! The small parts of every page: times, states, commands and badges.

use askama::{Template, filters::HtmlSafe};
use quorate_attest::log_time::LogTime;
use quorate_proto::names::last;
use quorate_proto::pb::v1 as pb;
use quorate_proto::wkt::{Duration, Timestamp};

use super::verifier::Finding;

/// A time, shown relative to now and in UTC. The script keeps the relative part running.
#[derive(Debug, Clone, Template)]
#[template(path = "parts/time.html")]
pub(super) struct Time {
    pub(super) ms: u64,
    relative: String,
    utc: String,
}

impl HtmlSafe for Time {}

impl Time {
    pub(super) fn at(ms: u64, now_ms: u64) -> Self {
        let distance = span(ms.abs_diff(now_ms));
        let relative =
            if ms > now_ms { format!("in {distance}") } else { format!("{distance} ago") };
        let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
        Self { ms, relative, utc: Timestamp { seconds, nanos: 0 }.to_string() }
    }

    pub(super) fn of(time: Option<Timestamp>, now_ms: u64) -> Option<Self> {
        let time = LogTime::try_from(time?).ok()?;
        Some(Self::at(time.get(), now_ms))
    }
}

/// Formats milliseconds in at most two units, such as `4m 12s`.
pub(super) fn span(ms: u64) -> String {
    match units(ms) {
        (first, Some((count, unit))) => format!("{first} {count}{unit}"),
        (first, None) => first,
    }
}

/// Like [`span`], but without a second unit of zero, as in `1h 0m`.
pub(super) fn short_span(ms: u64) -> String {
    if let (first, Some((0, _))) = units(ms) { first } else { span(ms) }
}

/// Splits a duration into its largest unit, as text, and the count and letter of the next one.
fn units(ms: u64) -> (String, Option<(u64, char)>) {
    let seconds = ms / 1_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => (format!("{seconds}s"), None),
        (0, 0, _) => (format!("{minutes}m"), Some((seconds % 60, 's'))),
        (0, _, _) => (format!("{hours}h"), Some((minutes % 60, 'm'))),
        _ => (format!("{days}d"), Some((hours % 24, 'h'))),
    }
}

/// Converts a duration; `None` if it is unset, negative or stands for "never".
pub(super) fn millis(duration: Option<Duration>) -> Option<u64> {
    let Duration { seconds, nanos } = duration?;
    let whole = u64::try_from(seconds).ok()?.checked_mul(1_000)?;
    whole.checked_add(u64::try_from(nanos).ok()? / 1_000_000)
}

/// The urgency of a state, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Bad,
    Warn,
    Busy,
    Quiet,
    Good,
}

impl Tone {
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Busy => "busy",
            Self::Quiet => "quiet",
            Self::Good => "good",
        }
    }

    /// Returns the sign, so that colour never carries the meaning alone.
    pub(super) const fn sign(self) -> &'static str {
        match self {
            Self::Bad => "✖",
            Self::Warn => "▲",
            Self::Busy => "●",
            Self::Quiet => "○",
            Self::Good => "✔",
        }
    }
}

/// A state as a sign, a word and a colour.
#[derive(Debug, Clone, Template)]
#[template(path = "parts/chip.html")]
pub(super) struct Chip {
    pub(super) tone: Tone,
    pub(super) text: String,
}

impl HtmlSafe for Chip {}

impl Chip {
    pub(super) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { tone, text: text.into() }
    }
}

/// A command to paste, with a button that copies it. Advice in words gets no button.
#[derive(Debug, Clone, Template)]
#[template(path = "parts/command.html")]
pub(super) struct Command {
    label: String,
    line: String,
    is_command: bool,
}

impl HtmlSafe for Command {}

impl Command {
    pub(super) fn new(label: impl Into<String>, line: impl Into<String>) -> Self {
        Self { label: label.into(), is_command: true, line: line.into() }
    }

    /// Returns the way past a refusal, if it names one.
    pub(super) fn of_refusal(refusal: &pb::Refusal) -> Option<Self> {
        let is_command =
            matches!(refusal.remedy(), pb::RemedyKind::Command | pb::RemedyKind::Override);
        Some(Self { is_command, ..Self::unless_empty("To go ahead", &refusal.command)? })
    }

    /// Returns `None` for the empty line that the API sends where there is no command.
    pub(super) fn unless_empty(label: &str, line: &str) -> Option<Self> {
        (!line.is_empty()).then(|| Self::new(label, line))
    }
}

/// Says whether this host has verified a decision.
#[derive(Debug, Clone, Template)]
#[template(path = "parts/badge.html")]
pub(super) struct Badge {
    cluster: String,
    token: String,
    state: &'static str,
    text: String,
}

impl Badge {
    pub(super) fn new(decision: &pb::Decision, finding: Finding) -> Self {
        let (state, text) = match finding {
            Finding::Unverified => ("unverified", "not verified".to_owned()),
            Finding::Uncertified => ("uncertified", "not certified yet".to_owned()),
            Finding::Checking(None) => ("checking", "… checking".to_owned()),
            Finding::Checking(Some(why)) => ("checking", format!("– cannot verify now: {why}")),
            Finding::Verified => ("verified", "✔ verified on this host".to_owned()),
            Finding::Voided => ("voided", "◐ void, as verified on this host".to_owned()),
            Finding::Invalid(why) => ("invalid", format!("✖ INVALID: {why}")),
        };
        Self { cluster: decision.cluster.clone(), token: decision.token.clone(), state, text }
    }
}

impl HtmlSafe for Badge {}

/// Joins the last parts of key names.
pub(super) fn lasts<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(|name| last(name)).collect::<Vec<_>>().join(", ")
}

/// Turns the name of a protobuf value, such as `PROPOSAL_STATE_EPOCH_ENDED`, into `epoch ended`.
pub(super) fn word(name: &str) -> String {
    match name.splitn(3, '_').nth(2) {
        None | Some("UNSPECIFIED") => "unknown".to_owned(),
        Some(word) => word.to_lowercase().replace('_', " "),
    }
}

/// A `<dl>` of a card. Empty values are left out.
#[derive(Debug, Default, Template)]
#[template(path = "parts/facts.html")]
pub(super) struct Facts {
    rows: Vec<Fact>,
}

#[derive(Debug)]
struct Fact {
    name: &'static str,
    text: String,
    time: Option<Time>,
}

impl HtmlSafe for Facts {}

impl Facts {
    pub(super) fn text(mut self, name: &'static str, text: impl Into<String>) -> Self {
        let text = text.into();
        self.rows.extend((!text.is_empty()).then_some(Fact { name, text, time: None }));
        self
    }

    pub(super) fn time(mut self, name: &'static str, time: Option<Timestamp>, now_ms: u64) -> Self {
        let time = Time::of(time, now_ms);
        self.rows.extend(time.map(|time| Fact { name, text: String::new(), time: Some(time) }));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_span_omits_only_a_second_unit_of_zero() {
        let spans = [0, 61_000, 3_600_000, 90_000_000];
        assert_eq!(spans.map(span), ["0s", "1m 1s", "1h 0m", "1d 1h"]);
        assert_eq!(spans.map(short_span), ["0s", "1m 1s", "1h", "1d 1h"]);
    }

    #[test]
    fn only_a_whole_command_can_be_copied() {
        use pb::RemedyKind::{Advice, Command as Line, Override, Unspecified};
        for (kind, has_button) in
            [(Line, true), (Override, true), (Advice, false), (Unspecified, false)]
        {
            let command = "quorate agent release".to_owned();
            let refusal = pb::Refusal { command, remedy: kind.into(), ..Default::default() };
            let shown = Command::of_refusal(&refusal).unwrap().render().unwrap();
            assert_eq!(shown.contains("data-copy"), has_button, "{kind:?}");
        }
    }
}
