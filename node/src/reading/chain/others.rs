//! The other members of a chain. No agent asks another's node: it goes by their signed readings, and by
//! the votes and peers that its own node shows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId, Word};
use quorate_attest::log_time::Span;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Source};
use quorate_member::host::patience::timeout;
use quorate_member::primitive::chain::{ChainState, Other, OtherState, Others};
use quorate_member::probe::Reading;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{ChainSight, DEADLINE, Tell, height_beyond, ticks};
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
pub(super) async fn follow(tell: Tell<'_>, readings: &Readings, sight: &watch::Sender<ChainSight>) {
    let (mut tick, mut listed) = (ticks(), Instant::now());
    loop {
        tick.tick().await;
        let (others, networks) = fetch(readings).await.unzip();
        let others = others.map(Arc::new);
        let are_old = others.is_none();
        if others.is_some() {
            listed = Instant::now();
        } else if listed.elapsed() < KEPT {
            sight.send_modify(|it| it.are_others_old = true);
            continue;
        }
        tell(others.clone().unwrap_or_default());
        sight.send_modify(|it| {
            (it.others, it.are_others_old) = (others, are_old);
            it.networks = networks.unwrap_or_default();
        });
    }
}

/// Returns the other members, and the networks that most of them are on.
async fn fetch(readings: &Readings) -> Option<(Others, Vec<Word>)> {
    let all = timeout(DEADLINE, Box::pin(readings.of_chain())).await.ok()?.ok()?;
    let view = readings.view.borrow().clone();
    let charter = view.history()?.charter();
    let (own, cluster) = (&charter.agent(&readings.name)?.member, &readings.cluster);
    let (members, faults) = (describe(&all, own), faults(charter, cluster));
    let owner = |member: &MemberId| {
        let party = charter.party_of_member(cluster, member).filter(|_| charter.has_parties());
        party.map_or_else(|| member.to_string(), |it| it.to_string())
    };
    // An old reading still shows a height that an honest member has reached.
    let heights = members.iter().filter_map(|(member, it)| Some((owner(member), it.height?)));
    let height = highest_beyond(faults, heights);
    let others = all.iter().filter(|(member, _)| *member != own);
    let networks =
        others.filter_map(|(member, note)| Some((owner(member), note?.reading.history.clone()?)));
    Some((Others { members, height }, commonest_beyond(faults, networks)))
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

/// Returns the number of parties, or else of members, that may lie.
fn faults(charter: &Charter, cluster: &ClusterId) -> usize {
    if charter.has_parties() {
        usize::try_from(charter.party_faults()).unwrap_or(usize::MAX)
    } else {
        charter.quorum_members(cluster).count().saturating_sub(1) / 3
    }
}

/// Returns the networks that the most owners claim, if those are more than `faults`.
fn commonest_beyond(faults: usize, claims: impl Iterator<Item = (String, Word)>) -> Vec<Word> {
    let mut owners: BTreeMap<Word, BTreeSet<String>> = BTreeMap::new();
    for (owner, network) in claims {
        owners.entry(network).or_default().insert(owner);
    }
    let most = owners.values().map(BTreeSet::len).max().filter(|most| *most > faults);
    owners.retain(|_, owners| Some(owners.len()) == most);
    owners.into_keys().collect()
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
    /// The height up to which its votes are no sign of life.
    voted_before: Option<u64>,
    /// The time at which its agent stopped saying that it runs.
    since: Option<Instant>,
    /// Whether it has ever been a peer of the own node. One behind sentries has not.
    was_peer: bool,
}

impl MemberWatch {
    /// Returns what a probe would find; `None` if nothing is known.
    pub(crate) fn look(&mut self, sight: &ChainSight, member: &MemberId) -> Option<Reading> {
        let other = sight.others.as_ref().and_then(|it| it.members.get(member));
        let said = other.map(|it| it.state);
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
        let is_silent = said == Some(OtherState::Silent);
        let last_read = other.and_then(|it| it.height);
        let was_elsewhere = is_silent && last_read.is_none_or(|it| Some(it) > self.voted_before);
        // A height from another network does not compare, and no vote ages in a stall.
        if was_elsewhere || !is_peer && state.is_some_and(ChainState::is_overdue) {
            self.voted_before = None;
        }
        let has_voted = validator.and_then(|it| it.voted).is_some_and(|voted| {
            // An own node that catches up shows old votes for the first time.
            let reached = sight.others.as_ref().and_then(|it| it.height).max(last_read);
            let before = self.voted_before.get_or_insert(voted.max(reached.unwrap_or(0)));
            voted > before.saturating_add(IN_FLIGHT)
        });
        let goes_on = state.is_some_and(|state| !state.is_overdue());
        let has_lasted = self.since.get_or_insert_with(Instant::now).elapsed() >= LINGERS;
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
    /// Returns the validator that `target` names as `peer:ID`, if the chain has it and the charter does not.
    fn expelled(
        &self,
        (charter, cluster): (&Charter, &ClusterId),
        target: &Word,
    ) -> Option<MemberId> {
        let name: MemberId = target.as_str().strip_prefix("peer:")?.parse().ok()?;
        self.state.as_ref()?.validator(&name)?;
        charter.member(cluster, &name).is_none().then_some(name)
    }

    /// Returns `target` as `[evidence]` knows it, where an expelled validator is still a member.
    pub(crate) fn signer(&self, place: (&Charter, &ClusterId), target: &Word) -> Word {
        let former =
            self.expelled(place, target).and_then(|it| format!("member:{it}").parse().ok());
        former.unwrap_or_else(|| target.clone())
    }

    /// Returns the member or the expelled validator that a ban of `target` cuts off.
    pub(crate) fn banned(&self, place: (&Charter, &ClusterId), target: &Word) -> Option<MemberId> {
        place.0.member_named(place.1, target).or_else(|| self.expelled(place, target))
    }

    /// Returns whether the agent of `member` has ever read a block from it.
    pub(crate) fn has_had_blocks(&self, member: &MemberId) -> bool {
        let other = self.others.as_ref().and_then(|it| it.members.get(member));
        other.is_some_and(|it| it.height > Some(0))
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::primitive::chain::{Peer, Validator, ValidatorName};

    use super::*;

    #[test]
    fn a_liar_raises_no_height_however_many_members_it_owns() {
        let height = |claims: &[(&str, u64)]| {
            highest_beyond(1, claims.iter().map(|(owner, height)| ((*owner).to_owned(), *height)))
        };
        assert_eq!(height(&[("a", 9_999), ("b", 100), ("c", 90)]), Some(100));
        assert_eq!(height(&[("a", 9_999), ("a", 9_999), ("b", 100)]), Some(100));
        assert_eq!(height(&[("a", 9_999)]), None);
    }

    #[test]
    fn a_network_counts_if_more_than_the_liars_claim_it_and_no_other_has_more() {
        let networks = |claims: &[(&str, &str)]| {
            let claims =
                claims.iter().map(|(owner, it)| ((*owner).to_owned(), it.parse().unwrap()));
            commonest_beyond(1, claims).iter().map(Word::as_str).collect::<String>()
        };
        assert_eq!(networks(&[("a", "7"), ("b", "7"), ("c", "8")]), "7");
        assert_eq!(networks(&[("a", "8"), ("a", "8"), ("b", "7")]), "");
        assert_eq!(networks(&[("a", "7"), ("b", "7"), ("c", "8"), ("d", "8")]), "78");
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
            votes_show_within: 2,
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

    #[test]
    fn a_vote_from_before_a_silence_or_a_stall_is_no_sign_of_life() {
        let n2: MemberId = "n2".parse().unwrap();
        let look = |watch: &mut MemberWatch, chain: (u64, u64), age: u64| {
            let mut sight = sight(Some(OtherState::Silent), chain);
            let state = Arc::make_mut(sight.state.as_mut().unwrap());
            (state.peers, state.age) = (Vec::new(), Duration::from_secs(age));
            watch.look(&sight, &n2) == Some(Reading::Up)
        };
        let watch = &mut MemberWatch::default();
        assert!(!look(watch, (0, 0), 0) && !look(watch, (101, 100), 0), "the own node catches up");
        assert!(look(watch, (110, 110), 0));
        assert!(!look(watch, (110, 110), 60) && !look(watch, (111, 110), 0), "a stall has ended");
        assert!(look(watch, (113, 113), 0));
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
