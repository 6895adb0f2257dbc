//! The checks that a member does not start as a writer beside another one (*one-writer*).

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Role, Source};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, DiskRead, MemberReader, Precondition};
use quorate_platform::resolve::timeout;

use super::Readings;
use crate::action::fencing;
use crate::log::trust::Succession;

const NAME: &str = "one-writer";

/// Returns a writer other than `own`. One that is down counts if it `may_return`, unless `own` is a
/// writer too: one of the two must be able to start.
pub(crate) fn other_writer<'a>(
    all: &'a ClusterReadings,
    own: &MemberId,
    may_return: bool,
) -> Option<&'a MemberId> {
    let is_writer = |note: &ReadingNote| note.reading.role == Some(Role::Writer);
    let runs = |note: &ReadingNote| note.source == Source::Running && note.is_fresh(all.now());
    let counts_stopped = may_return && !all.of(own).is_some_and(is_writer);
    let counts = |note: &ReadingNote| is_writer(note) && (runs(note) || counts_stopped);
    all.iter().find(|(member, note)| *member != own && note.is_some_and(counts)).map(|it| it.0)
}

fn check(
    (all, own): (&ClusterReadings, &MemberId),
    role: Option<Role>,
    refusal: impl FnOnce(&MemberId) -> String,
) -> Option<Precondition> {
    if role != Some(Role::Writer) || mutant::is("restores-a-second-writer") {
        return None;
    }
    let result = other_writer(all, own, true).map(refusal);
    Some(Precondition::of(NAME, result.map_or(Ok("no other member is a writer".to_owned()), Err)))
}

/// Checks the start of `own` on the new data `kept`; nothing if that does not start as a writer.
pub(crate) fn adds_no_writer(
    all: &ClusterReadings,
    own: &MemberId,
    kept: &Reading,
) -> Option<Precondition> {
    check((all, own), kept.role, |other| {
        format!(
            "this data would start as a writer, and {other} is one; resync {own} from {other}, \
             restore a follower's backup, or restore {other} itself"
        )
    })
}

/// Checks the start of `own` on its own data, which has the reading `disk`.
pub(crate) fn restarts_no_writer(
    all: &ClusterReadings,
    own: &MemberId,
    disk: &Reading,
) -> Option<Precondition> {
    check((all, own), disk.role, |other| {
        format!(
            "{own} would start as a writer beside {other}; save its data and make it a follower, \
             or isolate {other}"
        )
    })
}

impl Readings {
    /// Checks an action that starts the stopped member `own` on its data as it is; nothing for any other.
    pub(crate) async fn check_start(
        &self,
        (action, own): (&Action, &MemberId),
        all: &ClusterReadings,
        (reader, deadline): (Option<&dyn MemberReader>, Duration),
    ) -> Option<Precondition> {
        // Only a disk tells the role in which a member would start again.
        let disk = all.of(own).filter(|note| note.source == Source::Disk);
        if action.kind == Kind::Restart {
            return restarts_no_writer(all, own, &disk?.reading);
        }
        let view = self.view.borrow().clone();
        let isolation = |member: &MemberId| view.isolations().of(&self.cluster, member);
        // After a failover, it is made a follower first.
        let returns_unchanged = action.kind == Kind::UnisolateMember
            && fencing::target_member(action).as_ref() == Some(own)
            && isolation(own).is_some_and(|it| it.succession == Succession::None);
        if !returns_unchanged {
            return None;
        }
        let disk = match disk {
            Some(note) => note.reading.clone(),
            // Its host may have been powered on just now.
            None => {
                let read = timeout(deadline, reader?.read_disk(DiskRead::Whole, deadline)).await;
                match read {
                    Ok(Ok(disk)) => disk,
                    Ok(Err(why)) if why.is_expected() => return None,
                    // A disk that cannot be read now still has the role that it had.
                    Ok(Err(_)) | Err(_) => all.of(own)?.reading.clone(),
                }
            }
        };
        // Every writer whose gate is open counts, also one that is down.
        let mut others = all.clone();
        self.drop_given_up(&mut others);
        others.retain(|it| it != own && isolation(it).is_none_or(|it| !it.is_fenced));
        restarts_no_writer(&others, own, &disk)
    }
}
