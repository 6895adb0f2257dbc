//! The loss of an action, from this host's own readings and measurements.

use std::collections::BTreeMap;

use quorate_attest::declaration::Declaration;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, MemberId, Origin};
use quorate_attest::mutant;
use quorate_attest::preflight::{Extent, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::weigh::{self, Change, Weighed};
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Role};
use quorate_attest::remediation::{Kind, Touch};
use quorate_member::primitive::{Action, Precondition, Preflight, Unsaved};

use super::Readings;
use super::one_writer::adds_no_writer;

/// The names under which this agent's measurements stand beside the signed readings.
pub(crate) type Names = (Origin, ClusterId, KeyName);

/// Returns the part that the agent beside `own` has in `proposal`.
pub(crate) fn touch_of(history: &History, proposal: &Proposal, own: &MemberId) -> Touch {
    let touch = proposal.kind.touch();
    let applies = match Declaration::of(history.charter(), proposal) {
        Ok(Some(declaration)) => declaration.survivor == *own,
        _ if touch == Touch::Rejoin => history.rejoin_gives_up(proposal, own),
        _ => touch.changes_data() || proposal.target_member().as_ref() == Some(own),
    };
    if applies { touch } else { Touch::Nothing }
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
    /// Whether the data does not exist yet. A repair's is weighed before the member starts on it.
    pub(crate) is_provisional: bool,
    /// The condition that no second writer arises, if the action could make one.
    pub(crate) one_writer: Option<Precondition>,
}

impl Forecast {
    fn new(all: &ClusterReadings, own: &MemberId, change: Change<'_>, kept: Reading) -> Self {
        let Weighed { loss, extent, has_fallen } = weigh::loss(all, own, change, &kept);
        Self { kept, loss, extent, has_fallen, is_provisional: false, one_writer: None }
    }

    /// Weighs the action that `measured` describes; `None` if it can lose nothing. The adapter's own
    /// readings are added to `all`.
    pub(crate) fn of(
        (touch, action, own): (Touch, &Action, &MemberId),
        (measured, unsaved): (&Preflight, Option<&Unsaved>),
        (all, readings, history): (&mut ClusterReadings, &Readings, &History),
    ) -> Option<Self> {
        let names = readings.names(history);
        if touch == Touch::Rejoin || touch == Touch::Start && measured.replaces_data {
            let kept = measured.kept.clone().filter(|_| touch == Touch::Start).unwrap_or_default();
            let mut rest = all.clone();
            readings.drop_given_up(&mut rest);
            let mut counted = all.clone();
            counted.retain(|member| member == own || rest.of(member).is_some());
            let forecast = Self::new(&counted, own, Change::Rejoin, kept);
            return Some(forecast).filter(|it| it.loss != Loss::NONE);
        }
        if !touch.changes_data() {
            // A halted member comes back with what its disk keeps, whatever the others hold now.
            let (unsaved, halts) = (unsaved?, action.kind == Kind::Halt);
            let touch = if halts && unsaved.is_running { Touch::Restart } else { touch };
            return Self::of_unsaved((touch, own), unsaved, (&*all, &names), |counted| {
                readings.drop_given_up(counted);
                if halts && action.target.as_str().starts_with("cluster:") {
                    drop_stopping_followers(counted, own);
                }
            });
        }
        add_readings(all, &names, &measured.members);
        let declared = action.declared();
        // For other actions, an adapter's position is that of the data before them.
        let position = measured.position.filter(|_| measured.replaces_data || declared.is_some());
        let mut kept = measured.kept.clone().unwrap_or_else(|| Reading::at(position));
        let mut counted = all.clone();
        if let Some(declared) = declared {
            let is_own_data = !measured.replaces_data;
            if is_own_data && kept.position.is_some() {
                add_readings(all, &names, &[(own.clone(), kept.clone())].into());
            } else if is_own_data && !mutant::is("stopped-survivor-has-no-position") {
                kept = all.of(own).map_or(kept, |last| last.reading.clone());
            }
            let ended = Vec::from_iter(declared.ended().filter_map(|name| name.parse().ok()));
            let is_left_behind = history.is_left_behind(&readings.cluster, own);
            let (params, ended) = (action.params.as_slice(), ended.as_slice());
            let change = Change::Declaration { params, ended, is_own_data, is_left_behind };
            return Some(Self::new(&counted, own, change, kept));
        }
        readings.drop_given_up(&mut counted);
        if touch == Touch::Promote {
            let change = Change::Promotion { keeper: measured.keeper.as_ref() };
            return Some(Self::new(&counted, own, change, kept));
        }
        let one_writer = adds_no_writer(&counted, own, &kept);
        if matches!(action.kind, Kind::WipeMember | Kind::Resync) && kept.role.is_none() {
            kept.role = Some(Role::Follower);
        }
        let change = Change::Replacement { is_backup: action.kind == Kind::RestoreBackup };
        let forecast = Self::new(&counted, own, change, kept);
        let is_provisional = action.kind == Kind::RepairData && forecast.loss == Loss::UNKNOWN;
        Some(Self { is_provisional, one_writer, ..forecast })
    }

    /// Weighs a stop or a start of `own`; `None` if it loses nothing. `drop_given_up` keeps the readings
    /// that count.
    pub(crate) fn of_unsaved(
        (touch, own): (Touch, &MemberId),
        unsaved: &Unsaved,
        (all, names): (&ClusterReadings, &Names),
        drop_given_up: impl FnOnce(&mut ClusterReadings),
    ) -> Option<Self> {
        let change = match (touch, unsaved.is_running) {
            (Touch::Stop, true) => Change::Stop,
            (Touch::Restart, true) => Change::Restart,
            (Touch::Start | Touch::Restart, false) => Change::Start,
            _ => return None,
        };
        let mut counted = all.clone();
        add_readings(&mut counted, names, &unsaved.others);
        let held = unsaved.held.iter().map(|held| (own.clone(), held.clone()));
        add_readings(&mut counted, names, &held.collect());
        drop_given_up(&mut counted);
        // A disk knows the gap that begins at its position, even if no note has it yet.
        if let Some(mut note) = counted.of(own).filter(|it| it.reading.gap.is_none()).cloned() {
            note.reading.gap.clone_from(&unsaved.kept.gap);
            counted.insert(own, note);
        }
        let kept = Reading { copies: Some(0), ..unsaved.kept.clone() };
        Some(Self::new(&counted, own, change, kept)).filter(|it| it.loss != Loss::NONE)
    }

    /// Returns the value of `--accept-loss` that lets the stop or start of this member go on. A running
    /// one that replicates has moved on by the time of the vote.
    pub(crate) fn to_accept(&self, unsaved: &Unsaved) -> String {
        let moves =
            unsaved.is_running && matches!(self.kept.role, Some(Role::Writer | Role::Follower));
        if moves { "any".to_owned() } else { self.loss.to_string() }
    }
}

/// Keeps a follower from counting on the memory of the other followers, which stop with it. The writer's own
/// host weighs what the writer holds.
fn drop_stopping_followers(all: &mut ClusterReadings, own: &MemberId) {
    let before = all.clone();
    let follows =
        |it: &MemberId| before.of(it).is_some_and(|it| it.reading.role == Some(Role::Follower));
    all.retain(|member| member == own || !follows(own) || !follows(member));
}

/// Puts readings that were taken just now in place of the agents' own.
fn add_readings(all: &mut ClusterReadings, names: &Names, read: &BTreeMap<MemberId, Reading>) {
    for (member, reading) in read {
        let mut note = ReadingNote::new(names.clone(), all.now(), reading.clone());
        (note.decided, note.joined) = (u64::MAX, all.of(member).map_or(0, |it| it.joined));
        all.insert(member, note);
    }
}
