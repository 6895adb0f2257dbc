//! etcd's part in the [lineage](crate::remediations::declare::lineage): a start alone keeps the cluster id,
//! and a backup shares only some revisions with the members.

use quorate_attest::reading::weigh::BACKUP_HISTORY;
use quorate_attest::reading::{Fork, Reading, Role};

use crate::reading::ended;
use crate::remediations::data::Backup;
use crate::remediations::declare::lineage::Lineage;

impl Lineage {
    /// Returns the data of `backup`, as it compares with the members' data today.
    pub(super) async fn of_backup(&self, backup: &Backup) -> Reading {
        let mut forks = self.last().map(|own| own.forks).unwrap_or_default();
        if let Ok(cluster) = self.agent.cluster_readings().await {
            let notes = cluster.iter().filter_map(|(_, note)| note);
            forks.extend(notes.flat_map(|note| note.reading.forks.clone()));
        }
        let mut kept = since(backup.reading(), backup.manifest.decision, &forks, self.declared());
        kept.role = Some(Role::Writer);
        kept
    }
}

/// Relates `data`, which was copied after the decision `taken`, to the declarations since. Its revisions
/// above a later survivor's are not the cluster's. If the survivor of the decision `declared` has left
/// no fork, the data relates to nothing, so that the loss is unknown.
fn since(mut data: Reading, taken: u64, forks: &[Fork], declared: Option<u64>) -> Reading {
    let later = forks.iter().filter_map(|fork| Some((ended(fork)?, fork.position)));
    let later: Vec<_> = later.filter(|((_, number), _)| *number > taken).collect();
    let newest = later.iter().map(|((_, number), _)| *number).max().unwrap_or(taken);
    let own =
        later.into_iter().filter(|((id, _), _)| data.history.as_ref().is_none_or(|it| it == id));
    match own.min_by_key(|(_, position)| *position) {
        _ if declared.is_some_and(|number| number > newest) => data.forks.clear(),
        Some(((id, _), position)) if Some(position) < data.position => {
            data.forks.push(Fork::new(id, position));
        }
        Some(_) | None => return data,
    }
    data.history = format!("{BACKUP_HISTORY}{taken}-{}", data.position.unwrap_or(0)).parse().ok();
    data
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(history: Option<&str>, position: u64) -> Reading {
        let mut reading = Reading::at(Some(position));
        reading.history = history.map(|id| id.parse().expect("a word"));
        reading
    }

    #[test]
    fn a_backup_shares_only_the_revisions_that_later_survivors_kept() {
        let forks = ["a1-before-3 60", "a1-before-7 80"].map(|it| it.parse().expect("a fork"));
        for (id, position, taken, loss) in [
            (Some("a1"), 100, 0, "30"),
            (None, 100, 0, "30"),
            (Some("a1"), 50, 0, "40"),
            (Some("a1"), 100, 3, "10"),
            (Some("a1"), 85, 7, "5"),
        ] {
            let kept = since(data(id, position), taken, &forks, Some(7));
            assert_eq!(data(Some("a1"), 90).ahead_of(&kept).to_string(), loss, "{kept:?}");
        }
    }

    #[test]
    fn a_declaration_without_a_known_fork_makes_the_loss_unknown() {
        for (declared, is_unknown) in [(None, false), (Some(3), false), (Some(4), true)] {
            let kept = since(data(Some("a1"), 100), 3, &[], declared);
            assert_eq!(data(Some("a1"), 90).ahead_of(&kept).has_unknown, is_unknown);
        }
    }
}
