//! The checks before any action that may discard data: its loss, and that it adds no writer.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::preflight::{Extent, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::data::DiskClass;
use quorate_attest::reading::declared::is_apart;
use quorate_attest::reading::weigh::{self, Weighed};
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Role, Source};
use quorate_attest::remediation::Kind;

use super::one_writer::adds_no_writer;
use super::{Readings, discards_data};
use crate::action::{Action, Precondition, Preflight};

/// The way in which one executor's part of an action discards data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Discard {
    /// The cluster goes on from this executor's member, or from a backup there, without these members.
    Declaration(Vec<MemberId>),
    /// The cluster goes on from a standby.
    Promotion,
    /// This executor's member gets other data.
    Replacement,
}

impl Discard {
    /// Returns that of the agent beside `own`; none if its part discards nothing.
    pub(crate) fn of(charter: &Charter, proposal: &Proposal, own: &MemberId) -> Option<Self> {
        if let Ok(Some(declaration)) = Declaration::of(charter, proposal) {
            let ended = declaration.ended().cloned().collect();
            return (declaration.survivor == *own).then_some(Self::Declaration(ended));
        }
        let promotes = matches!(proposal.kind, Kind::Failover | Kind::ActivateRegion);
        discards_data(proposal.kind).then_some(if promotes {
            Self::Promotion
        } else {
            Self::Replacement
        })
    }
}

/// The result of the generic checks before an action starts.
#[derive(Debug)]
pub(crate) struct Forecast {
    /// The data that the action keeps or puts in place.
    pub(crate) kept: Reading,
    pub(crate) loss: Loss,
    pub(crate) extent: Option<Extent>,
    /// Whether the loss is that of an emptied or rolled-back survivor.
    pub(crate) has_fallen: bool,
    /// The condition that no second writer arises, if the action could make one.
    pub(crate) one_writer: Option<Precondition>,
}

impl Forecast {
    /// Judges the action that `measured` describes. The adapter's own readings are added to `all`.
    pub(crate) fn of(
        (discard, action, own): (&Discard, &Action, &MemberId),
        measured: &Preflight,
        (all, readings, history): (&mut ClusterReadings, &Readings, &History),
    ) -> Self {
        let names = (history.origin().clone(), readings.cluster.clone(), readings.name.clone());
        let now = all.now();
        let read_now = |all: &mut ClusterReadings, member: &MemberId, reading: &Reading| {
            let mut note = ReadingNote::new(names.clone(), now, reading.clone());
            (note.decided, note.joined) = (u64::MAX, all.of(member).map_or(0, |it| it.joined));
            all.insert(member, note);
        };
        measured.members.iter().for_each(|(member, reading)| read_now(all, member, reading));
        // For other actions, an adapter's default position is that of the data before them.
        let is_kept = measured.replaces_data || matches!(discard, Discard::Declaration(_));
        let position = measured.position.filter(|_| is_kept);
        let mut kept = measured.kept.clone().unwrap_or_else(|| Reading::at(position));
        let mut counted = all.clone();
        let mut one_writer = None;
        let Weighed { loss, extent, has_fallen } = match discard {
            Discard::Declaration(ended) => {
                let is_own_data = !measured.replaces_data;
                if is_own_data && kept.position.is_some() {
                    read_now(all, own, &kept);
                } else if is_own_data && !mutant::is("stopped-survivor-has-no-position") {
                    kept = all.of(own).map_or(kept, |last| last.reading.clone());
                }
                let is_behind = history.is_left_behind(&readings.cluster, own);
                weigh::declaration(
                    (&action.params, ended),
                    (own, is_own_data, is_behind),
                    &kept,
                    &counted,
                )
            }
            Discard::Promotion => {
                readings.drop_given_up(&mut counted);
                weigh::promotion(&counted, &kept, measured.keeper.as_ref())
            }
            Discard::Replacement => {
                readings.drop_given_up(&mut counted);
                one_writer = adds_no_writer(&counted, own, &kept);
                if matches!(action.kind, Kind::WipeMember | Kind::Resync) && kept.role.is_none() {
                    kept.role = Some(Role::Follower);
                }
                weigh::replacement(&counted, own, &kept, action.kind == Kind::RestoreBackup)
            }
        };
        Self { kept, loss, extent, has_fallen, one_writer }
    }

    /// Judges a rejoin that sets aside data which the cluster lacks, and which no vote has given up.
    /// Positions do not tell how much of it was acknowledged.
    pub(crate) fn of_rejoin(
        (proposal, own): (&Proposal, &MemberId),
        (all, readings, history): (&ClusterReadings, &Readings, &History),
    ) -> Option<Self> {
        if !history.rejoin_gives_up(proposal, own) {
            return None;
        }
        let mut note = all.of(own).filter(|it| it.reading.position > Some(0))?.clone();
        let mut others = all.clone();
        others.retain(|member| member != own);
        let kept = others.leading().map(|(_, it)| &it.reading);
        // Another cluster's data counts even if this member has never taken part in this one.
        let is_apart = kept.is_some_and(|it| is_apart(&note.reading, it));
        // The note of an emptied member still shows the data that it had.
        let is_unrelated = all.class(own) != DiskClass::Emptied
            && kept.is_some_and(|it| weigh::are_unrelated(&note.reading, it, &readings.cluster));
        // A member gives nothing up by missing the rejoin of another.
        if kept.is_none_or(|it| note.reading.is_related_to(it)) {
            note.decided = u64::MAX;
        }
        // Its own data must not pass for the cluster's.
        note.source = Source::Memory;
        let mut counted = all.clone();
        counted.insert(own, note);
        readings.drop_given_up(&mut counted);
        let has_more = is_apart || counted.of(own).is_some() && counted.lag(own).is_none();
        (has_more && !mutant::is("rejoin-hides-loss")).then(|| Self {
            kept: Reading::default(),
            loss: Loss::UNKNOWN,
            extent: Some(if is_unrelated { Extent::Unrelated } else { Extent::Unbounded }),
            has_fallen: false,
            one_writer: None,
        })
    }
}
