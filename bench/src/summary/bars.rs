//! The targets and floors, and whether the figures meet them. A floor catches a regression of a figure that no user
//! waits for.

use crate::failover::{Failover, Tuning};
use crate::figures::MedianRange;
use crate::growth;
use crate::report::short;
use crate::results::Results;
use crate::votes::Votes;

/// Rounds of each side, below which a median says little.
pub(super) const ROUNDS: usize = 5;
/// Failovers of one side under one tuning.
const FAILOVERS: usize = 30;
/// Decisions in the log that is asked for, and in the one that it is compared with.
const DECISIONS: (u64, u64) = (1_000_000, 1_000);

/// A target's bound.
#[derive(Debug, Clone, Copy, PartialEq)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

/// One line of the table.
#[derive(Debug, Clone)]
pub struct Bar {
    /// The figure's name, with its unit unless it is a ratio.
    pub measure: String,
    /// The target.
    pub bound: Bound,
    /// The result, or `None` if it was not measured.
    pub seen: Option<f64>,
    /// Less was measured than is asked for: a shorter log, fewer rounds or minutes. Such a figure can
    /// break the bound, and cannot show that it holds.
    pub is_less: bool,
    /// The raw numbers behind it.
    pub raw: String,
}

impl Bar {
    pub(super) fn new(measure: impl Into<String>, bound: Bound) -> Self {
        Self { measure: measure.into(), bound, seen: None, is_less: false, raw: String::new() }
    }

    pub(super) fn less(mut self, is_less: bool) -> Self {
        self.is_less = is_less;
        self
    }

    pub(super) fn seen(mut self, found: Option<(f64, String)>) -> Self {
        if let Some((seen, raw)) = found {
            (self.seen, self.raw) = (Some(seen), raw);
        }
        self
    }

    /// Whether it holds, if enough was measured to say so.
    #[must_use]
    pub fn holds(&self) -> Option<bool> {
        let is_within = match self.bound {
            Bound::AtLeast(bound) => self.seen? >= bound,
            Bound::AtMost(bound) => self.seen? <= bound,
        };
        (!is_within || !self.is_less).then_some(is_within)
    }

    /// The cells: measure, what is asked, what was seen, whether it holds, raw numbers.
    #[must_use]
    pub fn cells(&self) -> [String; 5] {
        let bound = match self.bound {
            Bound::AtLeast(bound) => format!("≥ {}", plain(bound)),
            Bound::AtMost(bound) => format!("≤ {}", plain(bound)),
        };
        let holds = match (self.holds(), self.seen) {
            (Some(true), _) => "holds",
            (Some(false), _) => "**does not hold**",
            (None, Some(_)) => "not shown yet: too little was measured",
            (None, None) => "not measured yet",
        };
        let seen = self.seen.map_or_else(|| "-".to_owned(), short);
        [self.measure.clone(), bound, seen, holds.to_owned(), self.raw.clone()]
    }
}

/// A bound as it was written down.
fn plain(bound: f64) -> String {
    if bound.fract() == 0.0 && bound >= 10.0 {
        format!("{bound:.0}")
    } else if bound.fract() != 0.0 {
        bound.to_string()
    } else {
        format!("{bound:.1}")
    }
}

/// Every line: the targets, and then the floors.
#[must_use]
pub fn bars(results: &Results) -> Vec<Bar> {
    let [restart, memory, join] = grown(results.growth.as_ref());
    vec![failover(results.failover.as_ref()), restart, memory, votes(results.votes.as_ref()), join]
}

#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
pub(super) fn count(count: u64) -> f64 {
    count as f64
}

/// The median of the ratios of neighbouring rounds.
fn votes(votes: Option<&Votes>) -> Bar {
    let row = votes.and_then(|votes| votes.rows.iter().find(|row| row.clients == 64));
    let found = row.and_then(|row| {
        let (ours, theirs) = (&row.votes.per_second, &row.puts.as_ref()?.per_second);
        let ratio = MedianRange::of_ratios(ours, theirs)?;
        let (low, high) = (short(ratio.low), short(ratio.high));
        let [ours, theirs] = [ours, theirs].map(|all| MedianRange::of(all.iter().copied()));
        Some((ratio.median, format!("{}/s ÷ {}/s; ratios {low} to {high}", ours?, theirs?)))
    });
    let bar = Bar::new("floor: votes/s ÷ etcd puts/s, 64 clients", Bound::AtLeast(0.9));
    bar.less(row.is_some_and(|row| row.votes.per_second.len() < ROUNDS)).seen(found)
}

pub(super) fn times(ours: f64, theirs: f64) -> Option<(f64, String)> {
    (theirs > 0.0).then(|| (ours / theirs, format!("{} ms ÷ {} ms", short(ours), short(theirs))))
}

fn failover(failover: Option<&Failover>) -> Bar {
    let rows = failover.iter().flat_map(|failover| &failover.rows);
    let rows = rows.filter(|row| row.tuning == Tuning::Defaults);
    let ours: Vec<f64> = rows.clone().flat_map(|row| row.ours_ms.iter().copied()).collect();
    let theirs = MedianRange::of(rows.flat_map(|row| row.theirs_ms.iter().flatten().copied()));
    let bar = Bar::new("failover p50 ÷ etcd's, own defaults", Bound::AtMost(0.5));
    let bar = bar.less(ours.len() < FAILOVERS);
    let both = MedianRange::of(ours).zip(theirs);
    bar.seen(both.and_then(|(ours, theirs)| times(ours.median, theirs.median)))
}

/// The restart, the memory and the join at the longest log, whose length is among the raw numbers.
fn grown(report: Option<&growth::Report>) -> [Bar; 3] {
    let last = report.and_then(|all| all.points.last());
    let is_less = last.is_some_and(|last| last.decisions < DECISIONS.0);
    let from_short = report.filter(|it| it.points.iter().any(|it| it.decisions <= DECISIONS.1));
    let restart = from_short.and_then(growth::Report::restart_ratio);
    let memory = last.map(|last| {
        let raw = format!("highest, at {} decisions", last.decisions);
        (count(last.served.follower.export.peak_bytes) / 1e6, raw)
    });
    let join = report.and_then(growth::Report::join_ratio);
    [
        ("restart of all to first certificate, 1 M decisions ÷ 1 k", 2.0, restart),
        ("resident memory at 1 M decisions, MB", 128.0, memory),
        ("floor: join at 1 M decisions ÷ offline verification", 2.0, join),
    ]
    .map(|(name, most, found)| Bar::new(name, Bound::AtMost(most)).less(is_less).seen(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Rounds;
    use crate::votes::Row;

    fn rounds(per_second: &[f64]) -> Rounds {
        Rounds { per_second: per_second.to_vec(), ..Rounds::default() }
    }

    #[test]
    fn an_unmeasured_target_neither_passes_nor_fails() {
        let bars = bars(&Results::default());
        assert_eq!(bars.len(), 5);
        assert!(bars.iter().all(|bar| bar.holds().is_none() && bar.raw.is_empty()));
    }

    #[test]
    fn a_ratio_is_held_against_its_bound_and_shows_its_raw_numbers() {
        let bar = |clients, per_second| {
            let rows = vec![Row {
                clients,
                votes: rounds(&[per_second; ROUNDS]),
                votes_together: Rounds::default(),
                puts: Some(rounds(&[1_000.0; ROUNDS])),
                puts_together: None,
            }];
            let all = Votes { note_bytes: 400, together: 21, etcd: None, rows, false_elections: 0 };
            votes(Some(&all))
        };
        let (fast, slow) = (bar(64, 1_200.0), bar(64, 890.0));
        assert_eq!((fast.seen, fast.holds()), (Some(1.2), Some(true)));
        assert_eq!(slow.holds(), Some(false));
        assert_eq!(slow.raw, "890 (890 to 890)/s ÷ 1000 (1000 to 1000)/s; ratios 0.890 to 0.890");
        assert_eq!(bar(8, 890.0).holds(), None, "64 clients were not measured");
    }

    #[test]
    fn a_reduced_run_can_fail_a_target_but_not_pass_it() {
        let bar = |seen| {
            let bar = Bar::new("a share", Bound::AtMost(1.0));
            bar.less(true).seen(Some((seen, String::new())))
        };
        assert_eq!(bar(0.5).holds(), None);
        assert_eq!(bar(1.5).holds(), Some(false));
        assert_eq!(bar(1.5).less(false).holds(), Some(false));
        assert_eq!(bar(0.5).less(false).holds(), Some(true));
    }
}
