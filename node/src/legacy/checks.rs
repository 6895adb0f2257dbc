//! The checks on which a release relied that confirmed none. They count until they are contradicted,
//! as confirmed ones do.

use std::io;
use std::path::Path;

use quorate_member::host::confirmations::{FILE, Standing};
use quorate_member::host::durable;

/// Returns the standing of each check of an agent that has no `checks.state`. Unless the agent is new,
/// it has been upgraded from such a release.
pub(crate) const fn standing_without_file(is_new_agent: bool) -> Standing {
    if is_new_agent { Standing::Unconfirmed } else { Standing::Confirmed }
}

/// Replaces the standing `inherited`, by which later releases marked those checks. Their file has no
/// checksum.
pub(super) fn migrate(data_dir: &Path) -> io::Result<()> {
    const OLD: &str = " inherited\n";
    let path = FILE.inside(data_dir).path().to_owned();
    let Some(text) = super::text_of(&path).filter(|text| text.contains(OLD)) else { return Ok(()) };
    durable::replace(&path, text.replace(OLD, " confirmed\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use quorate_member::host::confirmations::{Check, Confirmations};
    use quorate_world::state_file::assert_frozen;

    use super::*;

    /// Starts an agent that has one check of each kind, and returns those that do not count.
    fn unreliable(folder: &Path, setting: &str) -> Vec<Check> {
        migrate(folder).unwrap();
        let checks = Confirmations::default();
        for check in [Check::Probe, Check::Device, Check::FenceProbe, Check::HasData] {
            checks.register(check, &"n2".parse().unwrap(), &[setting.to_owned()]);
        }
        checks.open(folder, standing_without_file(false));
        checks.unreliable().iter().map(|it| it.check).collect()
    }

    #[test]
    fn an_upgrade_keeps_the_existing_checks_and_a_damaged_file_keeps_none() {
        let folder = tempfile::tempdir().unwrap();
        for (setting, count) in [("a", 0), ("a", 0), ("b", 4)] {
            assert_eq!(unreliable(folder.path(), setting).len(), count);
        }
        std::fs::write(FILE.inside(folder.path()).path(), "damaged").unwrap();
        assert_eq!(unreliable(folder.path(), "a").len(), 4);
    }

    #[test]
    fn the_frozen_checks_file_keeps_each_standing() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/checks-state-v2");
        assert_frozen(&FILE, frozen);
        let released = include_str!("../../../tests/fixtures/checks-state-1/checks.state");
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(FILE.inside(folder.path()).path(), released).unwrap();
        for _start in 0..2 {
            assert_eq!(unreliable(folder.path(), "a"), [Check::Device, Check::HasData]);
            assert_eq!(std::fs::read(FILE.inside(folder.path()).path()).unwrap(), frozen);
        }
    }
}
