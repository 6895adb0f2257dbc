//! The one question before a member starts, stops or gets other data: [`loss`] (*last-copy*).
//!
//! * Every such change is weighed, and not a list of dangerous kinds, because a list misses the ones that look
//!   harmless. A Redis primary that restarts without its data empties its replicas.
//! * Executors, preflights, voters and gates share this function, so they mean the same by a loss. Each gathers its
//!   own readings, so that one wrong input does not pass them all.
//! * A loss is counted up to the remembered marks, and not only from the present readings. An emptied disk no
//!   longer shows what it held, and would seem to have nothing to lose.
//! * The part that cannot be counted is stated as unknown, with its extent. As zero it would need nobody's
//!   approval.
//! * Positions of unrelated histories are not compared, because a higher number there holds none of this cluster's
//!   writes.
//!
//! This module only measures. `Charter::accepted_loss` says how much a proposal may lose.
//!
//! The rules are those of the signed loss in `tests/model/src/data`. Data beyond a known fork still has a history
//! in common with the cluster's, so it is counted from that fork and is not called unrelated.

use super::damage::Damage;
use super::data::{DiskClass, RUN_HISTORY};
use super::declared::{declared_loss, is_apart, is_foreign};
use super::{ClusterReadings, Reading, Role, Source, unsaved};
use crate::id::{ClusterId, MemberId};
use crate::log_time::LogTime;
use crate::mutant;
use crate::preflight::{Extent, Loss};
use crate::proposal::Param;
use crate::start::{START_PARAM, StartKind};

/// The prefix of a history that stands in for that of a backup from before a declaration. Such a backup
/// is the cluster's own, even if no reading shows its fork.
pub const BACKUP_HISTORY: &str = "backup-";

/// The loss of one action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Weighed {
    /// The count, and whether more may be lost.
    pub loss: Loss,
    /// The extent of the unknown part, if there is one.
    pub extent: Option<Extent>,
    /// Whether the count is that of an emptied or rolled-back survivor.
    pub has_fallen: bool,
}

impl Weighed {
    /// The loss of going on from unrelated data, which has no number.
    pub const UNRELATED: Self =
        Self { loss: Loss::UNKNOWN, extent: Some(Extent::Unrelated), has_fallen: false };

    /// Returns `loss`, whose unknown part is the writes since `moment`, or unbounded without one.
    pub fn new(loss: Loss, moment: Option<LogTime>) -> Self {
        let extent = loss.has_unknown.then(|| moment.map_or(Extent::Unbounded, Extent::Since));
        Self { loss, extent, has_fallen: false }
    }
}

/// The way in which a member, or its cluster, comes to go on from the data that is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<'a> {
    /// The running member stops, and its disk keeps that data.
    Stop,
    /// The stopped member starts on it.
    Start,
    /// The running member stops, and starts on it.
    Restart,
    /// The member gives up its own data to follow the cluster. The kept data is the writer's, if it has
    /// a position.
    Rejoin,
    /// It replaces the member's data.
    Replacement {
        /// Whether it is a backup.
        is_backup: bool,
    },
    /// The standby that holds it becomes the writer.
    Promotion {
        /// That standby, if it is known.
        keeper: Option<&'a MemberId>,
    },
    /// The member goes on from it as the survivor.
    Declaration {
        /// The parameters of the voted text.
        params: &'a [Param],
        /// The dead and the fenced members.
        ended: &'a [MemberId],
        /// Whether the kept data is the member's own, and no backup.
        is_own_data: bool,
        /// Whether the cluster has gone on without the member before.
        is_left_behind: bool,
    },
}

/// Returns the acknowledged data that `change` destroys or makes the system discard, if `member` goes on
/// from `kept`. Outside a declaration, `all` omits the other members whose data a vote has given up.
pub fn loss(
    all: &ClusterReadings,
    member: &MemberId,
    change: Change<'_>,
    kept: &Reading,
) -> Weighed {
    match change {
        Change::Stop => Weighed::new(unsaved::of_stop(all, member, kept), None),
        Change::Start => Weighed::new(unsaved::of_start(all, member, kept, false), None),
        Change::Restart => Weighed::new(unsaved::of_start(all, member, kept, true), None),
        Change::Rejoin if kept.position.is_some() => rewind(all, member, kept),
        Change::Rejoin => rejoin(all, member),
        Change::Replacement { is_backup } => replacement(all, member, kept, is_backup),
        Change::Promotion { keeper } => promotion(all, kept, keeper),
        Change::Declaration { params, ended, is_own_data, is_left_behind } => {
            declaration((params, ended), (member, is_own_data, is_left_behind), kept, all)
        }
    }
}

/// Weighs going on from the last reading of `survivor`, without all other members.
pub fn surviving(all: &ClusterReadings, survivor: &MemberId, is_left_behind: bool) -> Weighed {
    let kept = all.of(survivor).map(|note| note.reading.clone()).unwrap_or_default();
    let others: Vec<MemberId> = members(all).filter(|it| *it != survivor).cloned().collect();
    declaration((&[], &others), (survivor, true, is_left_behind), &kept, all)
}

/// Weighs a declaration whose `survivor` goes on from `kept`, which may be its own data.
fn declaration(
    (params, ended): (&[Param], &[MemberId]),
    (survivor, is_own_data, is_left_behind): (&MemberId, bool, bool),
    kept: &Reading,
    all: &ClusterReadings,
) -> Weighed {
    let mut counted = all.clone();
    counted.drop_outdated();
    counted.retain(|member| ended.contains(member) || member == survivor);
    // The fork at which a member was left behind may be in no reading.
    if is_replaced(all, survivor, kept) || !is_left_behind && is_alone(&counted, survivor, kept) {
        return Weighed::UNRELATED;
    }
    let class = is_own_data.then(|| all.class(survivor));
    let mut kept = kept.clone();
    // An emptied member that was started has counted anew, perhaps under the old id.
    if class == Some(DiskClass::Emptied) {
        kept.position = Some(0);
    }
    let roles = (survivor, is_own_data, is_left_behind);
    let mut loss = declared_loss((params, ended), roles, &kept, comparable(all, &kept));
    let named = |key: &str| params.iter().find(|param| param.key.as_str() == key);
    let start = named(START_PARAM).and_then(|it| it.value.as_str().parse::<StartKind>().ok());
    // Before a first start, only one that failed can have left a mark.
    if start != Some(StartKind::First) {
        loss = loss.or(below_marks(&counted, &kept));
    }
    // A new incarnation has no readings of the dead. Their positions and the moment are in its plan.
    let planned = match Extent::accepted(params) {
        Extent::Since(time) if named("height").is_some() && time <= all.now() => Some(time),
        Extent::Since(_) | Extent::Unbounded | Extent::Unrelated => None,
    };
    let moment = counted.complete_until().max(planned);
    let is_bounded = !is_left_behind && counts_all(&counted, &kept, loss);
    let has_fallen =
        loss.known > 0 && matches!(class, Some(DiskClass::Emptied | DiskClass::RolledBack));
    Weighed { has_fallen, ..Weighed::new(loss, moment.filter(|_| is_bounded)) }
}

/// Weighs the promotion of the standby `keeper`, which holds `kept`.
fn promotion(all: &ClusterReadings, kept: &Reading, keeper: Option<&MemberId>) -> Weighed {
    if keeper.is_some_and(|keeper| is_replaced(all, keeper, kept)) {
        return Weighed::UNRELATED;
    }
    let loss = comparable(all, kept).loss(kept, keeper).or(by_damage(all, kept));
    bounded(all, kept, loss)
}

/// Weighs replacing the data of `member` by `source`, which may be a backup.
fn replacement(
    all: &ClusterReadings,
    member: &MemberId,
    source: &Reading,
    is_backup: bool,
) -> Weighed {
    let mut loss = all.loss_of_replacing(member, source);
    if is_backup && source.role != Some(Role::Follower) {
        if is_replaced(all, member, source) || is_alone(all, member, source) {
            return Weighed::UNRELATED;
        }
        loss = loss.or(below_marks(all, source));
    }
    bounded(all, source, loss)
}

/// Weighs cutting the data of `member` back to what it shares with the writer's, which is `kept`.
fn rewind(all: &ClusterReadings, member: &MemberId, kept: &Reading) -> Weighed {
    let Some(own) = all.of(member) else { return Weighed::new(Loss::UNKNOWN, None) };
    let Reading { role, copies, .. } = own.reading;
    // A writer that waits for copies has acknowledged nothing that it alone holds.
    if role == Some(Role::Writer) && copies > Some(1) || mutant::is("rewind-loses-nothing") {
        return Weighed::new(Loss::NONE, None);
    }
    // A former writer may have taken writes after it was last read. Only a reading of its disk rules that out.
    let has_moved_on = role != Some(Role::Follower) && own.source != Source::Disk;
    let unread = if has_moved_on { Loss::UNKNOWN } else { Loss::NONE };
    Weighed::new(all.without_gap(&own.reading).ahead_of(kept).or(unread), None)
}

/// Weighs setting the data of `member` aside. Positions do not tell how much of what the cluster lacks
/// was acknowledged.
fn rejoin(all: &ClusterReadings, member: &MemberId) -> Weighed {
    let none = Weighed::new(Loss::NONE, None);
    let Some(mut note) = all.of(member).filter(|it| it.reading.position > Some(0)).cloned() else {
        return none;
    };
    let mut others = all.clone();
    others.retain(|other| other != member);
    let kept = others.leading().map(|(_, it)| &it.reading);
    // Another cluster's data counts even if this member has never taken part in this one.
    let is_apart = kept.is_some_and(|it| is_apart(&note.reading, it));
    // The note of an emptied member still shows the data that it had.
    let is_unrelated = all.class(member) != DiskClass::Emptied
        && kept.is_some_and(|it| are_unrelated(&note.reading, it, &note.cluster));
    // A member gives nothing up by missing the rejoin of another.
    if kept.is_none_or(|it| note.reading.is_related_to(it)) {
        note.decided = u64::MAX;
    }
    // Its own data must not pass for the cluster's.
    note.source = Source::Memory;
    let mut counted = all.clone();
    counted.insert(member, note);
    counted.drop_outdated();
    // A member whose lag can be measured holds nothing that the cluster lacks.
    let has_more = is_apart || counted.of(member).is_some() && counted.lag(member).is_none();
    if !has_more || mutant::is("rejoin-hides-loss") {
        none
    } else if is_unrelated {
        Weighed::UNRELATED
    } else {
        Weighed::new(Loss::UNKNOWN, None)
    }
}

/// Returns the loss of a cold start from `survivor` that only the marks show.
pub fn by_marks(all: &ClusterReadings, survivor: &MemberId) -> Loss {
    let mut counted = all.clone();
    counted.drop_outdated();
    all.of(survivor).map_or(Loss::NONE, |own| below_marks(&counted, &own.reading))
}

/// Returns the loss of a promotion that only the marks of damaged members show. An intact primary may
/// stop below its mark, in the middle of a record that it never acknowledged.
pub fn by_damage(all: &ClusterReadings, kept: &Reading) -> Loss {
    let mut damaged = all.clone();
    // Older data is not classed as rolled back while it follows, but a promotion would make it lead.
    let is_older = |member: &MemberId| {
        let position = all.of(member).and_then(|note| note.reading.position);
        position.is_some() && all.mark(member).is_some_and(|mark| mark.flushed > position)
    };
    damaged.retain(|member| is_damaged(all, member) || is_older(member));
    // A writer that waits for copies has acknowledged nothing that fewer members held.
    let notes = all.iter().filter_map(|(_, note)| note);
    let writers = notes.filter(|note| note.reading.role == Some(Role::Writer));
    // A writer that does not tell is taken to wait for no other copy, so that its loss is counted.
    let copies = writers.map(|note| note.reading.copies.unwrap_or(1)).min().unwrap_or(1);
    let are_few = u32::try_from(damaged.iter().count()).is_ok_and(|count| count < copies);
    if are_few { Loss::NONE } else { below_marks(&damaged, kept) }
}

/// Returns `all` without the positions of the members whose data is unrelated to `kept`.
pub fn comparable(all: &ClusterReadings, kept: &Reading) -> ClusterReadings {
    let mut rest = all.clone();
    for (member, note) in all.iter() {
        let Some(note) = note else { continue };
        let is_unrelated = if all.class(member) == DiskClass::Foreign {
            are_unrelated(&note.reading, kept, &note.cluster)
        } else {
            // Emptied members may have founded a new history under the old id.
            Damage::of(all, member).is_some_and(|damage| damage.is_unrelated)
        };
        if is_unrelated {
            let mut note = note.clone();
            note.reading.position = None;
            rest.insert(member, note);
        }
    }
    rest
}

/// Returns whether both hold data, and are known to have no history in common.
pub fn are_unrelated(one: &Reading, other: &Reading, cluster: &ClusterId) -> bool {
    [(one, other), (other, one)]
        .into_iter()
        .all(|(data, rest)| is_identified(data) && is_foreign(data, rest, cluster.as_str()))
        && !mutant::is("unrelated-is-unknown")
}

/// Returns whether there is data, and its history tells which cluster it is of.
fn is_identified(data: &Reading) -> bool {
    let is_name = |it: &str| !it.starts_with(RUN_HISTORY) && !it.starts_with(BACKUP_HISTORY);
    data.position > Some(0) && data.history.as_ref().is_some_and(|it| is_name(it.as_str()))
}

/// Returns whether `data` is unrelated to the history that the agent of `member` remembers.
fn is_replaced(all: &ClusterReadings, member: &MemberId, data: &Reading) -> bool {
    all.known_data(member).zip(all.of(member)).is_some_and(|(known, note)| {
        let mark = known.mark.as_ref().or(known.others.as_ref());
        known.classify(&note.cluster, Some(data)) == DiskClass::Foreign
            && mark.is_some_and(|mark| are_unrelated(&mark.data, data, &note.cluster))
    })
}

/// Returns whether `data` is unrelated to that of every undamaged member but `member`. This needs no marks.
fn is_alone(all: &ClusterReadings, member: &MemberId, data: &Reading) -> bool {
    let others = members(all).filter(|other| *other != member && !is_damaged(all, other));
    let notes = others.filter_map(|other| all.of(other));
    let mut notes = notes.filter(|note| is_identified(&note.reading)).peekable();
    notes.peek().is_some() && notes.all(|note| are_unrelated(&note.reading, data, &note.cluster))
}

fn members(all: &ClusterReadings) -> impl Iterator<Item = &MemberId> {
    all.iter().map(|(member, _)| member)
}

fn is_damaged(all: &ClusterReadings, member: &MemberId) -> bool {
    matches!(all.class(member), DiskClass::Emptied | DiskClass::RolledBack | DiskClass::Foreign)
}

/// Returns how far `kept` is below the marks that the members' readings no longer show, with any
/// unflushed writes beyond them.
fn below_marks(all: &ClusterReadings, kept: &Reading) -> Loss {
    let losses = members(all).filter_map(|member| {
        let mark = all.without_gap(&all.mark(member)?);
        let is_hidden = is_damaged(all, member)
            || all.fall(member) > 0
            || all.of(member).is_none_or(|note| note.reading.position.is_none());
        let compares = mark.is_related_to(kept) || kept.position == Some(0);
        let counts = is_hidden && compares && !mutant::is("loss-ignores-marks");
        let known = if counts { mark.ahead_of(kept).known } else { 0 };
        // A mark lags, so the member may have held more.
        let has_unknown = known > 0 || is_damaged(all, member) && mark.position > Some(0);
        Some(Loss { known, has_unknown: has_unknown && !mutant::is("damage-leaves-loss-exact") })
    });
    losses.fold(unflushed(all), Loss::or)
}

/// Returns the loss of the writes that a crashed member may have acknowledged without flushing them.
/// Those of a single writer are counted at its followers.
fn unflushed(all: &ClusterReadings) -> Loss {
    let notes = all.iter().filter_map(|(_, note)| note);
    let mut notes = notes.filter(|note| note.reading.role != Some(Role::Writer));
    let may_lack = notes.any(|note| note.source == Source::Disk && note.reading.copies == Some(0));
    if may_lack && !mutant::is("unflushed-disk-is-complete") { Loss::UNKNOWN } else { Loss::NONE }
}

/// Returns whether `loss` counts everything by which a mark or a reading is ahead of `kept`. Only then
/// does the moment of those marks bound the rest.
fn counts_all(all: &ClusterReadings, kept: &Reading, loss: Loss) -> bool {
    let read = all.iter().filter_map(|(_, note)| Some(note?.reading.clone()));
    let marks = members(all).filter_map(|member| all.mark(member));
    let is_counted = |data: Reading| {
        let ahead = all.without_gap(&data).ahead_of(kept);
        data.position.is_none() || !ahead.has_unknown && ahead.known <= loss.known
    };
    kept.position.is_some() && read.chain(marks).all(is_counted)
        || mutant::is("moment-bounds-uncounted-data")
}

fn bounded(all: &ClusterReadings, kept: &Reading, loss: Loss) -> Weighed {
    Weighed::new(loss, all.complete_until().filter(|_| counts_all(all, kept, loss)))
}
