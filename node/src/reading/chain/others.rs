//! The other members of a chain. No agent asks another's node: it goes by their signed readings, and by
//! the votes and peers that its own node shows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Source};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{ChainSight, DEADLINE, height_beyond, ticks};
use crate::action::chain::{Chain, Other, OtherState, Others};
use crate::host::patience::timeout;
use crate::probe::Reading;
use crate::reading::Readings;

/// The age from which a reading's agent counts as silent. A live one renews it within 7 s.
const SILENT_AFTER: Span = Span::from_secs(10);
/// How long the last readings stand in while the coordinators do not list them.
const KEPT: Duration = Duration::from_secs(10);
/// The blocks for which a stopped validator's votes may still arrive.
const IN_FLIGHT: u64 = 2;
/// The time within which a node drops a lost peer. The defaults are 120 s in neo-go and 105 s in CometBFT.
const LINGERS: Duration = Duration::from_secs(150);

/// Keeps the other members in `sight` and in the adapter current, for ever.
pub(super) async fn follow(
    chain: &dyn Chain,
    readings: &Readings,
    sight: &watch::Sender<ChainSight>,
) {
    let (mut tick, mut listed) = (ticks(), Instant::now());
    loop {
        tick.tick().await;
        let others = fetch(readings).await.map(Arc::new);
        if others.is_some() {
            listed = Instant::now();
        } else if listed.elapsed() < KEPT {
            continue;
        }
        chain.hear(others.clone().unwrap_or_default());
        sight.send_modify(|it| it.others = others);
    }
}

async fn fetch(readings: &Readings) -> Option<Others> {
    let all = timeout(DEADLINE, Box::pin(readings.of_chain())).await.ok()?.ok()?;
    let view = readings.view.borrow().clone();
    let charter = view.history()?.charter();
    let members = describe(&all, &charter.agent(&readings.name)?.member);
    Some(Others { height: confirmed(&members, (charter, &readings.cluster)), members })
}

fn describe(all: &ClusterReadings, own: &MemberId) -> BTreeMap<MemberId, Other> {
    let other = |note: &ReadingNote| {
        let state = match (note.source == Source::Running, note.reading.participating) {
            _ if all.now().since(note.observed) > SILENT_AFTER => OtherState::Silent,
            (true, Some(false)) => OtherState::Idle,
            (true, Some(true) | None) => OtherState::Runs,
            (false, Some(false)) => OtherState::Stopped,
            (false, Some(true) | None) => OtherState::Unreadable,
        };
        let is_related = all.of(own).is_none_or(|own| own.reading.is_related_to(&note.reading));
        Other { state, height: note.reading.position.filter(|_| is_related) }
    };
    let others = all.iter().filter(|(member, _)| *member != own);
    others.filter_map(|(member, note)| Some((member.clone(), other(note?)))).collect()
}

/// Returns the greatest height that an honest member has reached. An old reading shows that too.
fn confirmed(
    members: &BTreeMap<MemberId, Other>,
    (charter, cluster): (&Charter, &ClusterId),
) -> Option<u64> {
    let faults = if charter.has_parties() {
        usize::try_from(charter.party_faults()).unwrap_or(usize::MAX)
    } else {
        charter.quorum_members(cluster).count().saturating_sub(1) / 3
    };
    let claims = members.iter().filter_map(|(member, other)| {
        let party = charter.party_of_member(cluster, member).filter(|_| charter.has_parties());
        Some((party.map_or_else(|| member.to_string(), |it| it.to_string()), other.height?))
    });
    highest_beyond(faults, claims)
}

/// Returns the greatest height that more than `faults` owners claim.
fn highest_beyond(faults: usize, claims: impl Iterator<Item = (String, u64)>) -> Option<u64> {
    let mut highest: BTreeMap<String, u64> = BTreeMap::new();
    for (owner, height) in claims {
        let known = highest.entry(owner).or_default();
        *known = height.max(*known);
    }
    height_beyond(faults, highest.into_values().collect())
}

/// Stands in for the probe of one other member.
#[derive(Debug, Default)]
pub(crate) struct MemberWatch {
    /// Its last vote at the time when its agent stopped saying that it runs.
    voted_before: Option<u64>,
    /// That time.
    since: Option<Instant>,
    /// Whether it has ever been a peer of the own node. One behind sentries has not.
    was_peer: bool,
}

impl MemberWatch {
    /// Returns what a probe would find; `None` if nothing is known.
    pub(crate) fn look(&mut self, sight: &ChainSight, member: &MemberId) -> Option<Reading> {
        let said = sight.others.as_ref().and_then(|it| it.members.get(member)).map(|it| it.state);
        let state = sight.state.as_deref();
        let mut peers = state.into_iter().flat_map(|state| &state.peers);
        let is_peer = peers.any(|peer| peer.member.as_ref() == Some(member));
        self.was_peer |= is_peer;
        if matches!(said, Some(OtherState::Runs | OtherState::Idle)) {
            (self.voted_before, self.since) = (None, None);
            return Some(Reading::Up);
        }
        let validator = state.and_then(|state| state.validator(member));
        let signs = state.zip(validator).is_some_and(|(state, validator)| {
            state.signs(validator, state.validators.len() as u64)
        });
        let has_voted = validator.and_then(|it| it.voted).is_some_and(|voted| {
            voted > self.voted_before.get_or_insert(voted).saturating_add(IN_FLIGHT)
        });
        let goes_on = state.is_some_and(|state| !state.is_overdue());
        let has_lasted = self.since.get_or_insert_with(Instant::now).elapsed() >= LINGERS;
        let is_silent = said == Some(OtherState::Silent);
        // The connection to a lost host lingers, and a floor must not count a lost validator.
        let peer_counts = said.is_none()
            || is_silent && (validator.is_none() || signs && (has_voted || has_lasted));
        if signs && has_voted && goes_on || is_peer && peer_counts {
            return Some(Reading::Up);
        }
        // The next blocks, or the end of the connection, will tell a stopped agent from a lost host.
        let awaits_block = goes_on && state.is_some_and(|state| state.overdue_at.is_some());
        if is_silent && signs && (is_peer || awaits_block && !self.was_peer) {
            return None;
        }
        let failure =
            if said == Some(OtherState::Stopped) { Reading::Down } else { Reading::Unreachable };
        sight.others.is_some().then_some(failure)
    }
}

impl ChainSight {
    /// Returns whether the agent of `member` has ever read a block from it.
    pub(crate) fn has_had_blocks(&self, member: &MemberId) -> bool {
        let other = self.others.as_ref().and_then(|it| it.members.get(member));
        other.is_some_and(|it| it.height > Some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::chain::{ChainState, Peer, Validator, ValidatorName};

    #[test]
    fn a_liar_raises_no_height_however_many_members_it_owns() {
        let height = |claims: &[(&str, u64)]| {
            highest_beyond(1, claims.iter().map(|(owner, height)| ((*owner).to_owned(), *height)))
        };
        assert_eq!(height(&[("a", 9_999), ("b", 100), ("c", 90)]), Some(100));
        assert_eq!(height(&[("a", 9_999), ("a", 9_999), ("b", 100)]), Some(100));
        assert_eq!(height(&[("a", 9_999)]), None);
    }

    /// A FAKE chain at `height`. Its validator n2 is a peer of the own node.
    fn sight(said: Option<OtherState>, (height, voted): (u64, u64)) -> ChainSight {
        let n2: MemberId = "n2".parse().unwrap();
        let name = ValidatorName::Member(n2.clone());
        let state = ChainState {
            height,
            age: Duration::ZERO,
            block_time: Duration::from_secs(1),
            overdue_at: Some(Duration::from_secs(10)),
            validators: vec![Validator { name, power: 1, voted: Some(voted) }],
            peers: vec![Peer { address: [192, 0, 2, 2].into(), member: Some(n2.clone()) }],
            peer_minimum: None,
        };
        let members = said.map(|state| (n2, Other { state, height: Some(100) }));
        let others = Others { members: members.into_iter().collect(), height: None };
        let (state, others) = (Some(Arc::new(state)), Some(Arc::new(others)));
        ChainSight { state, others, ..ChainSight::default() }
    }

    #[test]
    fn a_member_goes_by_its_agents_word_unless_it_keeps_voting() {
        use OtherState::{Idle, Runs, Silent, Stopped, Unreadable};
        let (mut watch, n2) = (MemberWatch::default(), "n2".parse().unwrap());
        for (said, chain, wanted) in [
            (Some(Runs), (100, 100), Reading::Up),
            (Some(Stopped), (100, 100), Reading::Down),
            (Some(Stopped), (102, 102), Reading::Down),
            (Some(Stopped), (103, 103), Reading::Up),
            (Some(Silent), (104, 104), Reading::Up),
            (Some(Silent), (120, 104), Reading::Unreachable),
            (Some(Idle), (120, 104), Reading::Up),
            (Some(Unreadable), (120, 104), Reading::Unreachable),
            (None, (120, 104), Reading::Up),
        ] {
            assert_eq!(watch.look(&sight(said, chain), &n2), Some(wanted), "{said:?}, {chain:?}");
        }
        assert_eq!(watch.look(&ChainSight::default(), &n2), None, "no coordinator answers");
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_agent_makes_no_working_member_unreachable() {
        let n2: MemberId = "n2".parse().unwrap();
        let look = |watch: &mut MemberWatch, chain: (u64, u64), change: fn(&mut ChainState)| {
            let mut sight = sight(Some(OtherState::Silent), chain);
            change(Arc::make_mut(sight.state.as_mut().unwrap()));
            watch.look(&sight, &n2)
        };
        let stalls: fn(&mut ChainState) = |state| state.age = Duration::from_secs(60);
        let idles: fn(&mut ChainState) = |state| state.overdue_at = None;
        let (up, lost) = (Some(Reading::Up), Some(Reading::Unreachable));

        let watch = &mut MemberWatch::default();
        assert_eq!(look(watch, (100, 100), |state| state.peers.clear()), None, "behind a sentry");
        assert_eq!(look(watch, (101, 101), |_| ()), None, "it may be lost");
        assert_eq!(look(watch, (101, 101), |state| state.peers.clear()), lost, "it has hung up");
        assert_eq!(look(watch, (103, 103), stalls), up, "it has voted since");
        assert_eq!(look(watch, (120, 103), |_| ()), lost, "only its connection lingers");
        assert_eq!(look(watch, (120, 103), |state| state.validators.clear()), up, "a full node");

        let watch = &mut MemberWatch::default();
        assert_eq!(look(watch, (100, 100), idles), None);
        tokio::time::advance(LINGERS).await;
        assert_eq!(look(watch, (100, 100), idles), up);
        let gone: fn(&mut ChainState) =
            |state| (state.overdue_at, state.peers) = (None, Vec::new());
        assert_eq!(look(watch, (100, 100), gone), lost);
    }
}
