//! Whether a running chain depends on a member. One that fails its probe may still sign.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::charter::{Charter, QuorumKind};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::reading::{ClusterReadings, Reading, Source};
use quorate_member::primitive::chain::ChainState;
use quorate_platform::resolve::timeout;
use quorate_platform::wait::Wait;

use super::{LIVE, OtherNodes, agreed_height};
use crate::reading::Readings;

/// The time that the coordinators get to list the readings.
const DEADLINE: Duration = Duration::from_secs(3);
/// The time within which a new block shows in the readings of all members that have it.
const SPREAD: Duration = Duration::from_millis(2_500);
const POLL: Duration = Duration::from_millis(200);
const UNLISTED: &str = "most coordinators do not list the validators' heights, so a lag cannot be \
                        ruled out; run `quorate doctor`";

/// Returns whether the validators that work are short of a quorum without `target`. `state` is the
/// own node's last answer; without one, the charter's members are counted.
pub(crate) fn is_needed(
    (charter, cluster): (&Charter, &ClusterId),
    state: Option<&ChainState>,
    target: &MemberId,
    works: impl Fn(&MemberId) -> bool,
) -> bool {
    let members: Vec<&MemberId> = charter.quorum_members(cluster).map(|it| &it.member).collect();
    if !members.contains(&target) {
        return false;
    }
    let mut out = members.clone();
    out.retain(|member| *member == target || !works(member));
    match state.filter(|it| !it.validators.is_empty()) {
        Some(state) => lacks_power(state, (target, &out)),
        None => members.len() - out.len() < QuorumKind::Bft.of(members.len()),
    }
}

/// Returns whether `target` has power, and the signers without the members in `out` have too little.
fn lacks_power(state: &ChainState, (target, out): (&MemberId, &[&MemberId])) -> bool {
    let within = state.votes_show_within;
    let all = || state.validators.iter();
    // A member that is not in the set could be any validator that the adapter cannot name.
    let largest = all().filter(|it| it.name.member().is_none()).map(|it| it.power).max();
    let unnamed = out.iter().filter(|member| state.validator(member).is_none()).count();
    let working = all().filter(|it| match it.name.member() {
        Some(member) => !out.contains(&member) && state.signs(it, within),
        // The missing votes may be those of the unnamed, who are subtracted below.
        None => unnamed > 0 || state.signs(it, within),
    });
    let working: u128 = working.map(|it| u128::from(it.power)).sum();
    let left = working.saturating_sub(u128::from(largest.unwrap_or(0)) * unnamed as u128);
    let total: u128 = all().map(|it| u128::from(it.power)).sum();
    (state.validator(target).is_some() || largest.is_some()) && left * 3 <= total * 2
}

/// The chain around one member, as the agents' readings show it. Voters and the executor get the same.
#[derive(Debug, Default)]
pub(crate) struct ChainAround {
    /// Whether the member's own agent says that it is stopped.
    is_stopped: bool,
    /// The other members that run and participate.
    pub(crate) working: Vec<MemberId>,
    /// The chain as those see it.
    pub(crate) others: Option<OtherNodes>,
}

impl ChainAround {
    fn of(all: &ClusterReadings, target: &MemberId) -> Self {
        let (mut around, mut readings) = (Self::default(), Vec::<&Reading>::new());
        for (member, note) in all.current() {
            let (runs, is_out) =
                (note.source == Source::Running, note.reading.participating == Some(false));
            if member != target && runs && !is_out {
                around.working.push(member.clone());
                readings.push(&note.reading);
            }
        }
        around.is_stopped = all.of(target).is_some_and(|note| {
            note.is_fresh(all.now())
                && note.source != Source::Running
                && note.reading.participating == Some(false)
        });
        Self { others: OtherNodes::of(&readings), ..around }
    }

    /// Returns whether the member is not known to be stopped, and the chain is seen and has not stalled.
    pub(crate) fn may_sign(&self) -> bool {
        !self.is_stopped && self.others.is_some_and(|it| !it.is_stalled)
    }
}

impl Readings {
    /// Asks the coordinators about `target` and all other members; `None` if they do not answer.
    pub(crate) async fn chain_around(&self, target: &MemberId) -> Option<ChainAround> {
        Some(ChainAround::of(&self.live().await?, target))
    }

    async fn live(&self) -> Option<ClusterReadings> {
        let mut all = timeout(DEADLINE, self.of_chain()).await.ok()?.ok()?;
        all.current_since(all.now().saturating_sub(LIVE));
        Some(all)
    }

    /// Returns the newest block of now and the `validators` but `target` that do not get it in time, if
    /// they `matter`. A lag that was seen stands if the coordinators then stop answering.
    pub(crate) async fn behind_newest_block(
        &self,
        (target, validators): (&MemberId, &[&MemberId]),
        matter: impl Fn(&[MemberId]) -> bool,
    ) -> Result<Option<(u64, Vec<MemberId>)>, String> {
        let mut known = heights(&self.live().await.ok_or(UNLISTED)?, validators);
        let Some(newest) = newest_block(&known, target) else { return Ok(None) };
        let wait = Wait::at_most(SPREAD, POLL);
        loop {
            let behind = known.iter().filter(|(member, at)| *member != target && **at < newest);
            let behind = Vec::from_iter(behind.map(|(member, _)| member.clone()));
            if !matter(&behind) {
                return Ok(None);
            }
            if !wait.again().await {
                return Ok(Some((newest, behind)));
            }
            if let Some(all) = self.live().await {
                known.extend(heights(&all, validators));
            }
        }
    }
}

/// Returns the heights in the fresh readings of `validators`. Those are trusted for longer than
/// [`LIVE`], because the overload that makes a validator lag also delays its agent.
fn heights(all: &ClusterReadings, validators: &[&MemberId]) -> BTreeMap<MemberId, u64> {
    let height = |member: &MemberId| {
        let note = all.of(member).filter(|note| note.is_fresh(all.now()))?;
        Some((member.clone(), note.reading.position?))
    };
    validators.iter().copied().filter_map(height).collect()
}

/// Returns the chain's height. The `offender` can confirm another validator's, but not exceed them all.
fn newest_block(heights: &BTreeMap<MemberId, u64>, offender: &MemberId) -> Option<u64> {
    let others = heights.iter().filter(|(member, _)| *member != offender);
    let limit = others.map(|(_, height)| *height).max()?;
    agreed_height(heights.values().map(|height| limit.min(*height)).collect())
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::LogTime;
    use quorate_attest::reading::{Alarm, AlarmKind, AlarmSubject, ReadingNote};
    use quorate_member::primitive::chain::{Validator, ValidatorName};

    use super::*;

    fn member(at: usize) -> MemberId {
        format!("n{}", at + 1).parse().unwrap()
    }

    /// Asks about n1, with a letter for each validator: `w` works, `s` does not sign, `d` is down and
    /// `P` has the power of three. The keys of `u`, which works, and `x`, which is down, are unknown.
    fn needs_n1(letters: &str) -> bool {
        let validator = |(at, letter): (usize, char)| Validator {
            name: match letter {
                'u' | 'x' => ValidatorName::Foreign(format!("key{at}").parse().unwrap()),
                _ => ValidatorName::Member(member(at)),
            },
            power: if letter == 'P' { 3 } else { 1 },
            voted: Some(if matches!(letter, 's' | 'x') { 50 } else { 99 }),
        };
        let state = ChainState {
            height: 100,
            age: Duration::ZERO,
            block_time: Duration::from_secs(1),
            overdue_at: None,
            validators: letters.chars().enumerate().map(validator).collect(),
            votes_show_within: 4,
            peers: Vec::new(),
            peer_minimum: None,
        };
        let out = letters.char_indices().filter(|(at, it)| *at == 0 || matches!(it, 'd' | 'x'));
        let out: Vec<MemberId> = out.map(|(at, _)| member(at)).collect();
        lacks_power(&state, (&member(0), &Vec::from_iter(&out)))
    }

    #[test]
    fn a_validator_is_needed_if_the_other_signers_are_no_quorum() {
        for letters in ["wwwd", "wwws", "Pwww", "uuux", "wwwwwds"] {
            assert!(needs_n1(letters), "{letters}");
        }
        for letters in ["wwww", "swww", "wPPd", "uuuu", "xuuuuux", "wuuu"] {
            assert!(!needs_n1(letters), "{letters}");
        }
    }

    /// Asks about n1, with a letter for each reading: `r` runs, `s` reports a stall, `l` lags, `o` is
    /// stopped and `u` cannot be read.
    fn n1_may_sign(letters: &str) -> bool {
        let now = LogTime::new(1_790_000_000_000).unwrap();
        let mut all = ClusterReadings::new((0..letters.len()).map(member), now);
        for (at, letter) in letters.char_indices() {
            let origin = "example.org/prod/1-9b47cdd44c6b21e63f764a44f8899f53".parse().unwrap();
            let agent = format!("example.org/prod/agent/{}", member(at)).parse().unwrap();
            let names = (origin, "chain".parse().unwrap(), agent);
            let mut note = ReadingNote::new(names, now, Reading::at(Some(100)));
            note.source = if "ou".contains(letter) { Source::Memory } else { Source::Running };
            note.reading.participating = (letter != 'u').then_some(!"lo".contains(letter));
            let stall = Alarm::new(AlarmKind::Stalled, AlarmSubject::Cluster, "no block");
            note.reading.alarms.extend((letter == 's').then_some(stall));
            all.insert(&member(at), note);
        }
        ChainAround::of(&all, &member(0)).may_sign()
    }

    #[test]
    fn a_late_reading_counts_but_no_stale_one_enforcer_or_offender_sets_the_newest_block() {
        let now = LogTime::new(1_790_000_000_000).unwrap();
        let mut all = ClusterReadings::new((0..7).map(member), now);
        let reports = [(900, 0), (10, 0), (10, 0), (9, 15), (3, 16), (900, 0), (900, 0)];
        for (at, (height, age)) in reports.into_iter().enumerate() {
            let origin = "example.org/prod/1-9b47cdd44c6b21e63f764a44f8899f53".parse().unwrap();
            let agent = format!("example.org/prod/agent/{}", member(at)).parse().unwrap();
            let observed = LogTime::new(now.get() - age * 1_000).unwrap();
            let names = (origin, "chain".parse().unwrap(), agent);
            all.insert(&member(at), ReadingNote::new(names, observed, Reading::at(Some(height))));
        }
        all.current_since(now.saturating_sub(LIVE));
        let members = Vec::from_iter((0..5).map(member));
        let among = |count: usize| heights(&all, &Vec::from_iter(&members[..count]));
        assert_eq!(Vec::from_iter(among(5).into_values()), [900, 10, 10, 9]);
        assert_eq!(newest_block(&among(5), &member(1)), Some(10), "one liar is outvoted");
        assert_eq!(
            newest_block(&among(2), &member(0)),
            Some(10),
            "the offender needs no outvoting"
        );
        assert_eq!(newest_block(&among(1), &member(0)), None);
    }

    #[test]
    fn a_member_may_sign_until_it_is_stopped_or_the_chain_stalls() {
        for letters in ["urro", "urru", "rrro", "urrs"] {
            assert!(n1_may_sign(letters), "{letters}");
        }
        for letters in ["orro", "usso", "usll", "uuuu"] {
            assert!(!n1_may_sign(letters), "{letters}");
        }
    }
}
