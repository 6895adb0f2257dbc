//! Draws the conclusion about a ban from successive looks at the chain. It has no clock and asks nobody.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_member::primitive::chain::{ChainState, EVERY_VOTE_SHOWS};
use quorate_member::primitive::{Measure, Witness};

use crate::execute::verdict::baseline::value;
use crate::reading::OtherNodes;

const HEIGHT: &str = "chain.height";
/// Whether the next block is [`DUE`], [`LATE`], [`OVERDUE`] or [`IDLE`].
const NEXT_BLOCK: &str = "chain.next-block";
/// The highest block for which the target has voted; absent if it is no known validator.
const VOTED: &str = "chain.voted";
const DUE: &str = "due";
/// It is not overdue yet, but the newest block is older than two block times.
const LATE: &str = "late";
const OVERDUE: &str = "overdue";
const IDLE: &str = "not-due";

/// The time that the other executors get to apply the ban. Until then they may relay for the target.
const GRACE: Duration = Duration::from_secs(10);
/// How long a state must last before anything follows from it. Readings travel for about as long.
const STILL: Duration = Duration::from_secs(2);
/// How long the target's votes must stay away. On a fast chain, a node misses some by chance.
const QUIET: Duration = Duration::from_secs(5);

/// Measures the chain, or records that the node does not answer.
pub(super) fn witness(state: Option<&ChainState>, target: Option<&MemberId>) -> Witness {
    let Some(state) = state else { return Witness::default().with(HEIGHT, Measure::Unreachable) };
    let next = match state.overdue_at {
        None => IDLE,
        Some(_) if state.is_overdue() => OVERDUE,
        Some(_) if state.age > state.block_time.saturating_mul(2) => LATE,
        Some(_) => DUE,
    };
    let validator = target.and_then(|target| state.validator(target));
    let voted =
        validator.map_or(Measure::Absent, |it| it.voted.map_or(Measure::Unreachable, value));
    Witness::default()
        .with(HEIGHT, value(state.height))
        .with(NEXT_BLOCK, value(next))
        .with(VOTED, voted)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conclusion {
    /// The own node got blocks that began after the ban.
    GoesOn { height: u64, votes: Votes },
    /// Only other members did.
    GoesOnElsewhere { height: u64 },
    /// No block is due.
    Idle,
    /// The target has voted for this block, which began after the ban.
    Relayed { voted: u64 },
    /// A block is overdue, and the chain ran before.
    Stopped { height: u64 },
    /// The same, but that block was late before the ban, which may or may not keep it from coming.
    WasLate { height: u64 },
    /// A block is overdue, and the own node has never shown the chain running.
    Stood { height: u64 },
}

/// The target's part in a chain that goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Votes {
    /// Its last vote was for this block.
    EndedAt(u64),
    /// The same, as far as its missed turn as the proposer shows.
    MissedTurn(u64),
    /// They had ended before the ban.
    EndedBefore,
    Unknown,
    NoValidator,
}

/// A value, and the time of the look that first had it.
#[derive(Debug)]
struct Lasting<T>(Option<(T, Duration)>);

impl<T: PartialEq> Lasting<T> {
    /// Records the value, and returns how long it has lasted.
    fn age(&mut self, value: T, at: Duration) -> Duration {
        let known = self.0.take().filter(|(known, _)| *known == value);
        let since = known.map_or(at, |(_, since)| since);
        self.0 = Some((value, since));
        at.saturating_sub(since)
    }
}

/// The state of one verification. Times count from its start, when the ban is in place on this host.
#[derive(Debug)]
pub(super) struct Watch {
    /// The newest [`ChainState::votes_show_within`]. Above [`EVERY_VOTE_SHOWS`], only proposals show for certain.
    pub(super) votes_show_within: u64,
    target: Option<MemberId>,
    height_before: Option<u64>,
    voted_before: Option<u64>,
    /// Whether the own node has shown the chain running, before the ban or since.
    has_run: bool,
    /// Whether the next block was [`LATE`] before the ban.
    was_late: bool,
    /// Whether no block was due when the own node last answered.
    is_idle: bool,
    /// The own height at the first look. Votes for the next block may have been under way.
    start: Option<u64>,
    /// The own height when [`GRACE`] was over.
    after_grace: Option<u64>,
    /// The other members' height since the own node has stopped keeping up.
    others_start: Option<u64>,
    tip: Lasting<(u64, bool)>,
    voted: Lasting<Option<u64>>,
}

impl Watch {
    pub(super) fn new(before: &Witness, target: Option<MemberId>) -> Self {
        let number = |name: &str| before.get(name).value()?.parse::<u64>().ok();
        let next = before.get(NEXT_BLOCK).value();
        Self {
            votes_show_within: EVERY_VOTE_SHOWS,
            target,
            height_before: number(HEIGHT),
            voted_before: number(VOTED),
            has_run: matches!(next, Some(DUE | LATE | IDLE)),
            was_late: next == Some(LATE),
            is_idle: next == Some(IDLE),
            start: None,
            after_grace: None,
            others_start: None,
            tip: Lasting(None),
            voted: Lasting(None),
        }
    }

    /// Takes a look at an own node whose next block is not overdue.
    pub(super) fn by_own(&mut self, state: &ChainState, at: Duration) -> Option<Conclusion> {
        (self.has_run, self.others_start) = (true, None);
        let is_still = self.is_still(state, at);
        let start = *self.start.get_or_insert(state.height);
        if at >= GRACE {
            self.after_grace = self.after_grace.or(Some(state.height));
        }
        let voted = self.last_vote(state, start).filter(|_| !mutant::is("verdict-ignores-votes"));
        let is_quiet = self.voted.age(voted, at) >= if voted.is_some() { QUIET } else { STILL };
        let is_resting = self.is_idle && is_still;
        let in_flight = start.saturating_add(1);
        if let Some((voted, after_grace)) = voted.zip(self.after_grace)
            && (voted > after_grace.saturating_add(1) || is_resting && voted > in_flight)
        {
            return Some(Conclusion::Relayed { voted });
        }
        let last = voted.unwrap_or(0).max(in_flight);
        // A turn as the proposer that is missed counts also for the block in flight.
        let shown_by = voted.unwrap_or(0).max(start).saturating_add(self.votes_show_within);
        if state.height >= shown_by.max(in_flight.saturating_add(2)) && is_quiet {
            let votes = self.votes(state, voted);
            return Some(Conclusion::GoesOn { height: state.height, votes });
        }
        (is_resting && last == in_flight).then_some(Conclusion::Idle)
    }

    /// Takes a look while the own node's next block is overdue, or that node does not answer.
    pub(super) fn by_others(
        &mut self,
        (own, others): (Option<&ChainState>, Option<OtherNodes>),
        at: Duration,
    ) -> Option<Conclusion> {
        // The blocks that the own node gets next may be older than the ban.
        (self.start, self.after_grace) = (None, None);
        let stuck = own.filter(|own| self.is_still(own, at));
        if at < STILL {
            return None;
        }
        let stands_at = if let Some(OtherNodes { height, is_stalled }) = others {
            if height >= self.others_start.get_or_insert(height).saturating_add(2) {
                return Some(Conclusion::GoesOnElsewhere { height });
            }
            (is_stalled || stuck.is_some_and(|own| height <= own.height)).then_some(height)
        } else {
            // Without peers, a node cannot tell whether the chain stands.
            let has_peers = |own: &&ChainState| {
                own.peers.iter().any(|it| it.member.is_none() || it.member != self.target)
            };
            stuck.filter(has_peers).map(|own| own.height)
        };
        match stands_at {
            Some(height) if self.was_late && Some(height) <= self.height_before => {
                Some(Conclusion::WasLate { height })
            }
            Some(height) if self.has_run => Some(Conclusion::Stopped { height }),
            Some(height) => Some(Conclusion::Stood { height }),
            None => (self.is_idle && others.is_some()).then_some(Conclusion::Idle),
        }
    }

    /// Takes the last look of a window that was too short for this chain's blocks. On such a chain, at
    /// most one block came between the witness and the ban, so those of earlier windows count too.
    pub(super) fn at_end(&mut self, state: &ChainState, at: Duration) -> Option<Conclusion> {
        let start = self.start.filter(|start| state.height > *start && !state.is_overdue())?;
        self.start = Some(start.min(self.height_before?.saturating_add(1)));
        self.after_grace = self.start.filter(|_| at >= GRACE);
        self.by_own(state, at)
    }

    fn is_still(&mut self, state: &ChainState, at: Duration) -> bool {
        self.is_idle = state.overdue_at.is_none();
        self.tip.age((state.height, self.is_idle), at) >= STILL
    }

    /// Returns the target's last vote, unless the node has stopped showing anybody's.
    fn last_vote(&self, state: &ChainState, start: u64) -> Option<u64> {
        let shows_votes = state.validators.iter().any(|it| it.voted > Some(start));
        let voted = state.validator(self.target.as_ref()?)?.voted?;
        // A vote for a block far ahead says nothing about the present.
        (shows_votes && voted <= state.height.saturating_add(2)).then_some(voted)
    }

    fn votes(&self, state: &ChainState, voted: Option<u64>) -> Votes {
        let is_validator = self.target.as_ref().is_some_and(|it| state.validator(it).is_some());
        let was_absent = |voted: u64| {
            let shown_by = voted.saturating_add(self.votes_show_within);
            self.voted_before == Some(voted) && self.height_before > Some(shown_by)
        };
        match voted {
            Some(voted) if was_absent(voted) => Votes::EndedBefore,
            Some(voted) if self.votes_show_within > EVERY_VOTE_SHOWS => Votes::MissedTurn(voted),
            Some(voted) => Votes::EndedAt(voted),
            None if is_validator || state.validators.is_empty() => Votes::Unknown,
            None => Votes::NoValidator,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::primitive::chain::{Peer, Validator, ValidatorName};

    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn n4() -> MemberId {
        "n4".parse().unwrap()
    }

    /// A FAKE chain whose newest block is fresh and has n1's vote. The target's last one was for `voted`.
    fn running(height: u64, voted: Option<u64>) -> ChainState {
        let validator = |name: &str, voted| Validator {
            name: ValidatorName::Member(name.parse().unwrap()),
            power: 1,
            voted,
        };
        ChainState {
            height,
            age: Duration::ZERO,
            block_time: seconds(1),
            overdue_at: Some(seconds(8)),
            validators: vec![validator("n1", Some(height)), validator("n4", voted)],
            votes_show_within: 2,
            peers: vec![Peer { address: [192, 0, 2, 2].into(), member: None }],
            peer_minimum: None,
        }
    }

    fn overdue(height: u64) -> ChainState {
        ChainState { age: seconds(8), ..running(height, Some(height)) }
    }

    fn watch(before: &ChainState) -> Watch {
        Watch::new(&witness(Some(before), Some(&n4())), Some(n4()))
    }

    /// Looks once a second at a chain that was at height 100, and returns the first conclusion.
    fn conclude(voted_before: u64, look: impl Fn(u64) -> ChainState) -> (u64, Conclusion) {
        let mut watch = watch(&running(100, Some(voted_before)));
        (0..120).find_map(|at| Some((at, watch.by_own(&look(at), seconds(at))?))).unwrap()
    }

    fn goes_on(height: u64, votes: Votes) -> Conclusion {
        Conclusion::GoesOn { height, votes }
    }

    #[test]
    fn votes_in_flight_and_a_late_executor_only_delay_the_conclusion() {
        for (last, at, height) in [(100, 6, 106), (101, 6, 106), (108, 13, 113)] {
            let found = conclude(100, |at| running(100 + at, Some(last.min(100 + at))));
            assert_eq!(found, (at, goes_on(height, Votes::EndedAt(last))), "last vote {last}");
        }
    }

    #[test]
    fn a_target_that_votes_after_the_grace_is_relayed_even_if_its_votes_trail() {
        let relayed = Conclusion::Relayed { voted: 112 };
        assert_eq!(conclude(100, |at| running(100 + at, Some(100 + at))), (12, relayed));
        assert_eq!(conclude(100, |at| running(100 + at, Some(98 + at))), (14, relayed));
    }

    #[test]
    fn blocks_of_fifteen_seconds_are_judged_within_a_minute() {
        let silent = conclude(100, |at| running(100 + at / 15, Some(100)));
        assert_eq!(silent, (45, goes_on(103, Votes::EndedAt(100))));
        let relayed = conclude(100, |at| running(100 + at / 15, Some(100 + at / 15)));
        assert_eq!(relayed, (30, Conclusion::Relayed { voted: 102 }));
    }

    #[test]
    fn a_target_that_shows_only_as_the_proposer_gets_its_turn() {
        let mut watch = watch(&running(100, Some(98)));
        watch.votes_show_within = 7;
        let state = |at: u64| running(100 + at, Some((100 + at) / 7 * 7));
        let found = (0..120).find_map(|at| watch.by_own(&state(at), seconds(at)));
        assert_eq!(found, Some(Conclusion::Relayed { voted: 112 }));
    }

    #[test]
    fn one_missed_turn_after_the_ban_is_enough() {
        let mut watch = watch(&running(100, Some(97)));
        watch.votes_show_within = 4;
        let found =
            (0..120).find_map(|at| watch.by_own(&running(100 + at * 2, Some(97)), seconds(at * 6)));
        assert_eq!(found, Some(goes_on(104, Votes::MissedTurn(97))));
    }

    #[test]
    fn votes_that_say_nothing_about_the_ban_are_told_apart() {
        let votes = |voted_before: u64, change: fn(&mut ChainState)| {
            let look = |at: u64| {
                let mut state = running(100 + at, Some(voted_before));
                change(&mut state);
                state
            };
            conclude(voted_before, look).1
        };
        assert_eq!(votes(40, |_| {}), goes_on(106, Votes::EndedBefore));
        let unknown = goes_on(103, Votes::Unknown);
        assert_eq!(votes(100, |it| it.validators[1].voted = None), unknown);
        assert_eq!(votes(100, |it| it.validators[0].voted = Some(100)), unknown);
        assert_eq!(votes(100, |it| it.validators[1].voted = Some(u64::MAX)), unknown);
        assert_eq!(votes(100, |it| it.validators.clear()), unknown);
        assert_eq!(votes(100, |it| it.validators.truncate(1)), goes_on(103, Votes::NoValidator));
    }

    #[test]
    fn an_idle_chain_is_not_waited_for_unless_the_target_has_voted_since() {
        let idle = |height| ChainState { overdue_at: None, ..running(height, Some(height)) };
        assert_eq!(conclude(100, |_| idle(100)), (2, Conclusion::Idle));
        let voted = conclude(100, |at| idle(100 + at.min(2)));
        assert_eq!(voted, (10, Conclusion::Relayed { voted: 102 }));
    }

    #[test]
    fn only_a_chain_that_ran_and_now_stands_for_the_others_too_has_stopped() {
        let (ran, stuck) = (running(100, Some(100)), overdue(100));
        let alone = ChainState { peers: Vec::new(), ..overdue(100) };
        let (stopped, stood) =
            (Conclusion::Stopped { height: 100 }, Conclusion::Stood { height: 100 });
        let elsewhere = Conclusion::GoesOnElsewhere { height: 105 };
        let level: fn(u64) -> Option<OtherNodes> =
            |_| Some(OtherNodes { height: 100, is_stalled: false });
        let stalled: fn(u64) -> Option<OtherNodes> =
            |_| Some(OtherNodes { height: 100, is_stalled: true });
        let ahead: fn(u64) -> Option<OtherNodes> =
            |at| Some(OtherNodes { height: 101 + at, is_stalled: false });
        let nobody: fn(u64) -> Option<OtherNodes> = |_| None;
        for (case, before, own, others, wanted) in [
            ("all stand", &ran, Some(&stuck), level, Some(stopped)),
            ("it stood before", &stuck, Some(&stuck), level, Some(stood)),
            ("the own node lost its peers", &ran, Some(&alone), ahead, Some(elsewhere)),
            ("the own node died", &ran, None, ahead, Some(elsewhere)),
            ("it died, and the others stand", &ran, None, stalled, Some(stopped)),
            ("it died, and the others still wait", &ran, None, level, None),
            ("the only member", &ran, Some(&stuck), nobody, Some(stopped)),
            ("the only member lost its peers", &ran, Some(&alone), nobody, None),
            ("the only member died", &ran, None, nobody, None),
        ] {
            let mut watch = watch(before);
            let found = (0..60).find_map(|at| watch.by_others((own, others(at)), seconds(at)));
            assert_eq!(found, wanted, "{case}");
        }
    }

    #[test]
    fn a_block_that_was_late_before_the_ban_is_told_from_a_later_stop() {
        let late = ChainState { age: seconds(3), ..running(100, Some(100)) };
        for (height, wanted) in
            [(100, Conclusion::WasLate { height: 100 }), (101, Conclusion::Stopped { height: 101 })]
        {
            let (mut watch, stuck) = (watch(&late), overdue(height));
            let found = (0..60).find_map(|at| watch.by_others((Some(&stuck), None), seconds(at)));
            assert_eq!(found, Some(wanted));
        }
    }

    #[test]
    fn a_node_that_catches_up_has_not_stopped() {
        let mut watch = watch(&running(100, Some(100)));
        let look = |at: u64| watch.by_others((Some(&overdue(100 + at)), None), seconds(at));
        assert_eq!((0..60).find_map(look), None);
    }

    #[test]
    fn blocks_slower_than_the_window_add_up_over_several_windows() {
        let window = |first: u64, last: u64| {
            let mut watch = watch(&running(100, Some(100)));
            for (at, height) in [(0, first), (60, last)] {
                assert_eq!(watch.by_own(&running(height, Some(100)), seconds(at)), None);
            }
            watch.at_end(&running(last, Some(100)), seconds(120))
        };
        assert_eq!(window(100, 101), None);
        assert_eq!(window(104, 104), None, "it may have stopped");
        assert_eq!(window(103, 104), Some(goes_on(104, Votes::EndedAt(100))));
    }
}
