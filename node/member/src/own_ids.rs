//! The ids under which the member has run on this host, kept in the file `member.ids`.
//!
//! Some systems have no id for the cluster, but keep one for each member in its data. Data with an id
//! that has never run here is then foreign.

use std::path::{Path, PathBuf};

use quorate_attest::id::Word;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{STRANGER_HISTORY, Start, stranger};
use quorate_platform::state_file::{Body, Forget, Format, Header};

use crate::agent::AgentLink;

/// Damage gives no ids, so that it never keeps an intact member from starting.
const FILE: Format<Vec<String>, Forget> = Format::new(
    "member.ids",
    Header::Checked("quorate-member-ids", 2..=2),
    Body::Text(
        |ids| ids.iter().map(|id| format!("{id}\n")).collect(),
        |text| {
            (text.is_empty() || text.ends_with('\n'))
                .then(|| text.lines().map(Into::into).collect())
        },
    ),
    "data with any member id counts as this member's until it has run again",
);
/// Each wipe adds an id. A disk from before this many wipes counts as foreign.
const IDS_MAX: usize = 16;
/// The id of data that has none. Any cluster's data may lack one, so it never becomes the member's own.
const NO_ID: &str = "none";

/// Returns the history of data with the member id `id`, until [`OwnIds`] recognises it.
pub fn history_of(id: &str) -> Option<Word> {
    format!("{STRANGER_HISTORY}{id}").parse().ok().filter(|_| (1..=128).contains(&id.len()))
}

/// The record of those ids.
#[derive(Debug, Clone)]
pub struct OwnIds {
    data_dir: PathBuf,
    agent: AgentLink,
}

impl OwnIds {
    /// Keeps the record in the agent's `data_dir`.
    pub fn new(data_dir: &Path, agent: AgentLink) -> Self {
        Self { data_dir: data_dir.to_owned(), agent }
    }

    /// Removes the history that a member id has given `disk`, unless that id is known to be another's.
    pub fn recognise(&self, disk: &mut Reading) {
        let Some(id) = stranger(disk) else { return };
        let ids = self.load();
        if ids.is_empty() || ids.iter().any(|own| own == id) {
            disk.history = None;
        }
    }

    /// Does the same for the running member. A new id becomes its own, unless its data was refused.
    pub fn learn(&self, running: &mut Reading) {
        let Some(id) = stranger(running).map(str::to_owned) else { return };
        let start = self.agent.remembered().map(|readings| readings.known.start());
        if start.is_none_or(|start| start == Start::Refused) {
            return self.recognise(running);
        }
        running.history = None;
        self.add(id);
    }

    fn add(&self, id: String) {
        let mut ids = self.load();
        if ids.contains(&id) || id == NO_ID && ids.is_empty() {
            return;
        }
        if id == NO_ID {
            ids.clear();
        } else {
            ids.insert(0, id);
            ids.truncate(IDS_MAX);
        }
        if let Err(why) = FILE.inside(&self.data_dir).write(&ids) {
            tracing::warn!(%why, "cannot store the member's id, so its next start may be refused");
        }
    }

    fn load(&self) -> Vec<String> {
        FILE.inside(&self.data_dir).read().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn an_id_is_foreign_only_if_other_ids_are_known() {
        let folder = tempfile::tempdir().unwrap();
        let ids = OwnIds::new(folder.path(), AgentLink::default());
        let is_foreign = |id| {
            let mut disk = Reading::at(Some(7));
            disk.history = history_of(id);
            ids.recognise(&mut disk);
            disk.history.is_some()
        };
        assert!(!is_foreign("a1"));
        ids.add("a1".to_owned());
        ids.add("b2".to_owned());
        assert_eq!(["a1", "b2", "c3", ""].map(is_foreign), [false, false, true, false]);
        let frozen = include_bytes!("../../tests/fixtures/state-files/member-ids-v2");
        assert_eq!(assert_frozen(&FILE, frozen), ids.load());
        let released = b"quorate-member-ids/v1\nb2\na1\n";
        assert_upgrades(&FILE, released, frozen);
        for length in 0..released.len() {
            std::fs::write(FILE.inside(folder.path()).path(), &released[..length]).unwrap();
            assert!(!is_foreign("b2"), "{length}");
        }
        ids.add(NO_ID.to_owned());
        ids.add("a1".to_owned());
        assert!(is_foreign(NO_ID));
        ids.add(NO_ID.to_owned());
        assert!(!is_foreign(NO_ID));
    }
}
