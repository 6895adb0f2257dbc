//! Signals and closing checks that name a measurement: `measure = "…"` or `query = "…"`.

use quorate_attest::id::{ClusterId, MemberId, Word};
use quorate_attest::log_time::Span;
use quorate_member::primitive::Measure;

use super::read::{ReadResult, SHORTEST, SourceText, condition};
use super::registry::MEMBER_SIGNAL;
use super::schema::{self, Text};
use super::{Check, Comparison, Condition, Matching, Playbook, Signal, Source, TargetKind, Why};

/// The placeholder for the member that a selector is about.
const MEMBER: &str = "<member>";
const SELECTOR_BYTES_MAX: usize = 2_000;
/// The window of the default checks that watch a value over time.
const WINDOW: Span = Span::from_secs(30);

/// The source of a value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(crate) enum Selector {
    /// A measurement of the agent's adapters, commands or host.
    #[display("measure {_0}")]
    Measure(String),
    /// An instant query to the agent's Prometheus.
    #[display("query {_0}")]
    Query(String),
}

impl Selector {
    /// Fills in the placeholders for `target`. Returns `None` if only another member's agent can
    /// measure it.
    pub(crate) fn about(
        &self,
        target: &Word,
        (cluster, own): (&ClusterId, &MemberId),
    ) -> Option<Self> {
        let member = target.as_str().strip_prefix("member:").unwrap_or(own.as_str());
        let fill = |text: &str| text.replace(MEMBER, member).replace("<cluster>", cluster.as_str());
        match self {
            Self::Measure(_) if self.is_local() && member != own.as_str() => None,
            Self::Measure(name) => Some(Self::Measure(fill(name))),
            Self::Query(query) => Some(Self::Query(fill(query))),
        }
    }

    /// Returns whether an agent can measure it only for its own member.
    fn is_local(&self) -> bool {
        matches!(self, Self::Measure(name) if !name.contains(MEMBER))
    }
}

/// The requirement on a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Test {
    /// The condition holds throughout the window.
    Is(Condition),
    /// It has increased within the window.
    Grows,
    /// It has one value throughout the window.
    Unchanged,
}

/// A value, the requirement on it, and the window.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Criterion {
    pub(crate) selector: Selector,
    pub(crate) test: Test,
    pub(crate) lasting: Span,
}

impl Condition {
    /// Evaluates it. An absent value compares as nothing, and an unreachable one gives `None`.
    pub(crate) fn holds(&self, measure: &Measure) -> Option<bool> {
        let found = match measure {
            Measure::Unreachable => return None,
            Measure::Absent => return Some(*self == Self::Absent),
            Measure::Value(found) => found,
        };
        let Self::Compares { with, value } = self else { return Some(*self == Self::Present) };
        let order = number(found).zip(number(value)).and_then(|(a, b)| a.partial_cmp(&b));
        let is_equal = order.map_or(found == value, std::cmp::Ordering::is_eq);
        match with {
            Comparison::Equals => Some(is_equal),
            Comparison::Differs => Some(!is_equal),
            Comparison::AtLeast => order.map(std::cmp::Ordering::is_ge),
            Comparison::AtMost => order.map(std::cmp::Ordering::is_le),
            Comparison::Above => order.map(std::cmp::Ordering::is_gt),
            Comparison::Below => order.map(std::cmp::Ordering::is_lt),
        }
    }
}

/// Parses a finite number.
pub(crate) fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

impl Signal {
    /// Returns its criterion, if it names a measurement.
    pub(crate) fn criterion(&self) -> Option<Criterion> {
        let selector = self.selector.clone()?;
        Some(Criterion { selector, test: Test::Is(self.is.clone()), lasting: self.lasting })
    }

    /// Returns its `measure` or `query`, for display.
    #[must_use]
    pub fn measured_by(&self) -> Option<String> {
        self.selector.as_ref().map(ToString::to_string)
    }
}

impl Playbook {
    /// Returns whether measurements can trigger it.
    pub(crate) fn is_measured(&self) -> bool {
        let mut measured = self.detect.signals.iter().map(|signal| signal.selector.is_some());
        match self.detect.matching {
            Matching::Any => measured.any(|is| is),
            Matching::All => measured.all(|is| is),
        }
    }

    /// Returns the targets for which its signals are measured.
    pub(crate) fn measured_targets<'m>(
        &self,
        members: impl Iterator<Item = &'m MemberId>,
    ) -> Vec<Word> {
        match self.measured_target.clone() {
            Some(target) => vec![target],
            None if self.target == TargetKind::Member => {
                members.filter_map(|member| format!("member:{member}").parse().ok()).collect()
            }
            None => self.target.as_str().parse().into_iter().collect(),
        }
    }

    /// Returns the criterion that the file gives a closing check.
    pub(crate) fn criterion_of(&self, check: Check) -> Option<Criterion> {
        let found = self.criteria.iter().find(|(name, _)| *name == check);
        found.map(|(_, criterion)| criterion.clone())
    }

    /// Returns the selectors of all its signals and checks.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        let signals = self.detect.signals.iter();
        let checks = self.criteria.iter().map(|(_, criterion)| &criterion.selector);
        signals.filter_map(|signal| signal.selector.as_ref()).chain(checks)
    }
}

impl Check {
    /// Returns the criterion for a file that gives none. It applies where an adapter has that
    /// measurement.
    pub(crate) fn default_criterion(self) -> Option<Criterion> {
        let is = |with, value: &str| Test::Is(Condition::Compares { with, value: value.into() });
        let defaults = [
            (Self::ProcessStable, "process", Test::Unchanged, WINDOW),
            (Self::HeightGrows, "own-height", Test::Grows, WINDOW),
            (Self::HeightEquals, "height-lag", is(Comparison::AtMost, "1"), Span::ZERO),
            (Self::PeersConnected, "peers", is(Comparison::Above, "0"), Span::ZERO),
            (Self::LeaderElected, "has-leader", is(Comparison::Equals, "yes"), Span::ZERO),
        ];
        let (_, name, test, lasting) = defaults.into_iter().find(|(check, ..)| *check == self)?;
        Some(Criterion { selector: Selector::Measure(name.to_owned()), test, lasting })
    }
}

impl SourceText<'_> {
    pub(super) fn invalid<T>(&self, key: &str, text: &Text, why: &str) -> ReadResult<T> {
        Err(self.refuse(key, text.span(), Why::Unreadable(why.to_owned())))
    }

    /// Reads the `measure` or `query` of the table `table`.
    pub(super) fn selector(
        &self,
        table: &str,
        measure: Option<&Text>,
        query: Option<&Text>,
    ) -> ReadResult<Option<Selector>> {
        let (key, text, make): (_, _, fn(String) -> Selector) = match (measure, query) {
            (None, None) => return Ok(None),
            (Some(name), None) => ("measure", name, Selector::Measure),
            (None, Some(query)) => ("query", query, Selector::Query),
            (Some(_), Some(query)) => {
                let why = "write either measure or query, not both";
                return self.invalid(&format!("{table}.query"), query, why);
            }
        };
        let written = text.get_ref().trim();
        if !(1..=SELECTOR_BYTES_MAX).contains(&written.len()) {
            let why = format!("it must have 1 to {SELECTOR_BYTES_MAX} bytes");
            return self.invalid(&format!("{table}.{key}"), text, &why);
        }
        Ok(Some(make(written.to_owned())))
    }

    /// Validates the measured signals of `playbook`, and adds its target and checks.
    pub(super) fn measuring(
        &self,
        file: &schema::File,
        playbook: Playbook,
    ) -> ReadResult<Playbook> {
        let target = file.detect.target.as_ref().map(|text| {
            let target: Word = self.parse("detect.target", text)?;
            if playbook.target.fits(&target) {
                return Ok(target);
            }
            self.invalid("detect.target", text, &format!("it must name a {}", playbook.target))
        });
        let target = target.transpose()?;
        for (at, signal) in playbook.detect.signals.iter().enumerate() {
            self.check_signal(file, &playbook, (at, signal))?;
        }
        let mut checks: Vec<(Check, Criterion)> = Vec::new();
        for (at, check) in file.check.iter().enumerate() {
            let table = format!("check.{}", at + 1);
            let key = format!("{table}.name");
            let named =
                Check::read(check.name.get_ref()).filter(|it| playbook.closing.contains(it));
            let Some(name) = named else {
                return self.invalid(&key, &check.name, "it must be one of this file's `closing`");
            };
            if checks.iter().any(|(known, _)| *known == name) {
                return Err(self.refuse(&key, check.name.span(), Why::Twice));
            }
            checks.push((name, self.criterion(&table, check)?));
        }
        Ok(Playbook { measured_target: target, criteria: checks, ..playbook })
    }

    fn check_signal(
        &self,
        file: &schema::File,
        playbook: &Playbook,
        (at, signal): (usize, &Signal),
    ) -> ReadResult<()> {
        let (Some(selector), Some(written)) = (&signal.selector, file.detect.signal.get(at)) else {
            return Ok(());
        };
        let key = |name: &str| format!("detect.signal.{}.{name}", at + 1);
        let is_of_members = playbook.target == TargetKind::Member;
        let names_target = file.detect.target.is_some();
        if playbook.detect.source != Source::Agents {
            let why = "agents take the measurements, so it must be \"agents\"";
            return self.invalid("detect.source", &file.detect.source, why);
        }
        let mut earlier = playbook.detect.signals.iter().take(at);
        if signal.name.as_str() == MEMBER_SIGNAL || earlier.any(|it| it.name == signal.name) {
            let why = "a measured signal needs a name of its own, other than `member`";
            return self.invalid(&key("name"), &written.name, why);
        }
        if matches!(signal.is, Condition::Down | Condition::Unreachable) {
            let why = "a failed measurement says nothing about the member; use the signal `member`";
            return self.invalid(&key("is"), &written.is, why);
        }
        if !is_of_members && playbook.target != TargetKind::Cluster && !names_target {
            let why = format!("add detect.target = \"{}:NAME\"", playbook.target);
            return self.invalid("target", &file.target, &why);
        }
        if is_of_members && selector.is_local() && signal.observers > 1 {
            let why = "only the member's own agent takes this measurement, so it must be 1";
            let why = Why::Unreadable(why.to_owned());
            return Err(self.refuse(&key("observers"), written.observers.span(), why));
        }
        match &written.query {
            Some(query) if is_of_members && !names_target && !query.get_ref().contains(MEMBER) => {
                let why = "it would trigger for every member; select one with <member>";
                self.invalid(&key("query"), query, why)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn criterion(&self, table: &str, check: &schema::Check) -> ReadResult<Criterion> {
        let Some(selector) = self.selector(table, check.measure.as_ref(), check.query.as_ref())?
        else {
            return self.invalid(&format!("{table}.name"), &check.name, "add measure or query");
        };
        let (test, min, default) =
            match (check.is.get_ref().as_str(), condition(check.is.get_ref())) {
                ("grows", _) => (Test::Grows, SHORTEST, WINDOW),
                ("unchanged", _) => (Test::Unchanged, SHORTEST, WINDOW),
                (
                    _,
                    Some(
                        is @ (Condition::Absent | Condition::Present | Condition::Compares { .. }),
                    ),
                ) => (Test::Is(is), Span::ZERO, Span::ZERO),
                (_, Some(Condition::Down | Condition::Unreachable) | None) => {
                    let all = Comparison::known();
                    let known =
                        format!("grows, unchanged, absent, present, or one of {all} and a value");
                    let why = Why::Unknown { what: Comparison::WHAT, known };
                    return Err(self.refuse(&format!("{table}.is"), check.is.span(), why));
                }
            };
        let lasting = check.lasting.as_ref().map(|it| self.time(&format!("{table}.for"), it, min));
        Ok(Criterion { selector, test, lasting: lasting.transpose()?.unwrap_or(default) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHIPPED: &str = include_str!("../../../deploy/playbooks/s34-descriptors-leak.toml");

    #[test]
    fn absent_zero_and_unreachable_measurements_are_distinct() {
        let value = |text: &str| Measure::Value(text.to_owned());
        for (is, measure, wanted) in [
            ("< 1", value("0"), Some(true)),
            ("< 1", Measure::Absent, Some(false)),
            ("!= 1", Measure::Absent, Some(false)),
            ("< 1", Measure::Unreachable, None),
            ("absent", Measure::Unreachable, None),
            ("absent", Measure::Absent, Some(true)),
            ("absent", value("0"), Some(false)),
            ("= 1", value("1.0"), Some(true)),
            ("= ok", value("ok"), Some(true)),
            ("> 1", value("many"), None),
        ] {
            assert_eq!(condition(is).unwrap().holds(&measure), wanted, "{is}: {measure}");
        }
    }

    #[test]
    fn a_file_keeps_its_checks_in_each_form() {
        let saved = SHIPPED.replace('\n', "\r\n");
        let (read, text) = Playbook::from_file(saved.into_bytes()).unwrap().unwrap();
        for file in [read, Playbook::normalised(&text).unwrap()] {
            let criterion = file.criterion_of(Check::read("limits-in-force").unwrap()).unwrap();
            assert_eq!(criterion.test, Test::Is(condition("< 50").unwrap()));
            assert!(file.selectors().any(|selector| *selector == criterion.selector));
        }
    }

    #[test]
    fn a_mistake_in_a_measurement_is_refused_with_its_key() {
        assert!(Playbook::parse(SHIPPED).unwrap().is_measured());
        for (from, to, key) in [
            ("source = \"agents\"", "source = \"alert\"", "detect.source"),
            ("is = \"> 80\"", "is = \"down\"", "detect.signal.1.is"),
            ("<member>", "n1", "detect.signal.1.query"),
            ("is = \"> 80\"", "is = \"> 80\"\nmeasure = \"x\"", "detect.signal.1.query"),
            ("name = \"descriptors\"", "name = \"member\"", "detect.signal.1.name"),
            ("name = \"limits-in-force\"", "name = \"space-free\"", "check.1.name"),
            ("is = \"< 50\"", "is = \"shrinks\"", "check.1.is"),
            ("target = \"member\"", "target = \"dependency\"", "target"),
        ] {
            assert!(SHIPPED.contains(from), "{from}");
            let refused = Playbook::parse(&SHIPPED.replace(from, to)).unwrap_err();
            assert_eq!(refused.at.key, key, "{refused}");
        }
    }
}
