//! The members' last known readings, on which a declaration without coordinators rests.

use std::cmp::Reverse;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::position::Position;
use quorate_attest::reading::data::DataNote;
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote};
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;

use crate::clock;

/// Agents' signed notes of earlier incarnations. A member may have several.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LastKnown {
    pub(crate) positions: Vec<Signed<Position>>,
    pub(crate) readings: Vec<Signed<ReadingNote>>,
    pub(crate) data: Vec<Signed<DataNote>>,
}

impl LastKnown {
    /// Returns each note with its member, or `None` if no agent of `cluster` signed it.
    fn notes<'c>(
        &self,
        charter: &'c Charter,
        cluster: &ClusterId,
    ) -> Vec<Option<(&'c MemberId, ReadingNote)>> {
        let positions =
            self.positions.iter().map(|it| genuine(it, (&it.statement).into(), charter, cluster));
        let readings =
            self.readings.iter().map(|it| genuine(it, it.statement.clone(), charter, cluster));
        positions.chain(readings).collect()
    }

    /// Returns whether an agent of `cluster` signed every note.
    pub(super) fn is_genuine(&self, charter: &Charter, cluster: &ClusterId) -> bool {
        self.notes(charter, cluster).iter().all(Option::is_some)
            && self.data.iter().all(|it| member_of(it, charter, cluster).is_some())
    }

    /// Returns each member's newest genuine reading of a position. None of them is current: any
    /// member may have acknowledged writes since.
    fn newest(&self, charter: &Charter, cluster: &ClusterId) -> ClusterReadings {
        let latest = clock::now().map_or(LogTime::MAX, |now| now.saturating_add(charter.skew));
        let mut notes: Vec<_> = self.notes(charter, cluster).into_iter().flatten().collect();
        // A note from a clock that ran ahead must not hide all later ones.
        notes.sort_by_key(|(_, note)| {
            (note.reading.position.is_some(), note.measured <= latest, note.measured)
        });
        let members = charter.members(cluster).map(|line| line.member.clone());
        let mut all = ClusterReadings::new(members, LogTime::MAX);
        notes.into_iter().for_each(|(member, note)| all.insert(member, note));
        all
    }

    /// Returns those readings with the marks. Coordinators save marks more often than readings, so
    /// after a power cut an older reading must not pass for a disk that has fallen.
    pub(super) fn of(&self, charter: &Charter, cluster: &ClusterId) -> ClusterReadings {
        let mut all = self.newest(charter, cluster);
        for signed in &self.data {
            let Some(member) = member_of(signed, charter, cluster) else { continue };
            let known = &signed.statement.known;
            all.insert_data(member, known.clone());
            if let Some(mark) = known.mark.as_ref().filter(|_| known.finding.is_none())
                && let Some(mut note) = all.of(member).cloned()
                && let Some(read) = mark.read.filter(|read| *read > note.measured)
            {
                (note.reading, note.measured) = (mark.data.clone(), read);
                all.insert(member, note);
            }
        }
        all
    }

    /// Keeps the newest note of each member. Data that an earlier vote gave up counts too, as it does for
    /// the binding preflight in the new incarnation.
    pub(super) fn reduce(&mut self, charter: &Charter, cluster: &ClusterId) {
        self.data.retain(|it| member_of(it, charter, cluster).is_some());
        self.data.sort_by_key(|it| (it.statement.agent.clone(), Reverse(it.statement.observed)));
        self.data.dedup_by_key(|it| it.statement.agent.clone());
        let all = self.newest(charter, cluster);
        let kept: Vec<&ReadingNote> = all.iter().filter_map(|(_, note)| note).collect();
        let stays = |found: Option<(_, ReadingNote)>| found.is_some_and(|it| kept.contains(&&it.1));
        self.positions.retain(|it| stays(genuine(it, (&it.statement).into(), charter, cluster)));
        self.readings.retain(|it| stays(genuine(it, it.statement.clone(), charter, cluster)));
    }
}

/// Returns the member whose agent signed this memory of its data.
fn member_of<'c>(
    signed: &Signed<DataNote>,
    charter: &'c Charter,
    cluster: &ClusterId,
) -> Option<&'c MemberId> {
    let data = &signed.statement;
    let names = (data.origin.clone(), data.cluster.clone(), data.agent.clone());
    let note = ReadingNote::new(names, data.observed, Reading::default());
    Some(genuine(signed, note, charter, cluster)?.0)
}

/// Returns `note`, the content of `signed`, with the member whose agent signed it. Its origin is that
/// of a lost incarnation, whose joins outdate no reading.
fn genuine<'c, S: Statement>(
    signed: &Signed<S>,
    mut note: ReadingNote,
    charter: &'c Charter,
    cluster: &ClusterId,
) -> Option<(&'c MemberId, ReadingNote)> {
    let line = charter.agent(&note.agent).filter(|line| line.cluster == *cluster)?;
    let own = |signature: &_| charter.agent_of_line(signature).filter(|it| *it == &line.key);
    let is_genuine = note.cluster == *cluster
        && note.origin.network == charter.origin.network
        && signed.verify_strict(Signatures::Verify, own).is_ok();
    note.joined = 0;
    is_genuine.then_some((&line.member, note))
}
