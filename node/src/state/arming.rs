//! The files `watching` and `arming` beside the agent's configuration, which give this host's mode.
//!
//! The shipped unit lets the agent only read that folder, so an agent cannot arm itself.

use std::path::Path;
use std::{fs, io};

use quorate_attest::watch::HostMode;
use quorate_platform::file::{self, Replace};

/// The modes that have a file, by precedence. A host without either file is armed.
const MARKED: [HostMode; 2] = [HostMode::Arming, HostMode::Watching];

/// The agent's answer to a request that would change its member.
pub(crate) const NOT_ARMED: &str = "this host is only watched; use the member's own service \
                                    manager, or arm the host with `quorate system arm --config FILE`";

/// Returns the mode of the host whose agent has the file `config`.
pub fn read(config: &Path) -> HostMode {
    // The second pass covers a change from one file to the other during the first.
    let mut modes = MARKED.into_iter().chain(MARKED);
    modes.find(|mode| config.with_file_name(mode.as_str()).exists()).unwrap_or(HostMode::Armed)
}

/// Returns whether the host is armed, or was armed before a change that has not ended.
pub fn was_armed(config: &Path) -> bool {
    !config.with_file_name(HostMode::Watching.as_str()).exists()
}

/// Sets the mode durably. After a crash, the host has either its old or its new mode.
///
/// # Errors
/// The operating system's error, which does not name the path.
pub fn write(config: &Path, mode: HostMode) -> io::Result<()> {
    if mode != HostMode::Armed {
        file::replace(&config.with_file_name(mode.as_str()), b"", Replace::DURABLE)?;
    }
    // `watching` stays beside `arming`, and so tells an unfinished arming from an unfinished disarming.
    if mode == HostMode::Arming {
        return Ok(());
    }
    for other in MARKED.into_iter().rev().filter(|other| *other != mode) {
        let path = config.with_file_name(other.as_str());
        if path.exists() {
            fs::remove_file(path)?;
        }
    }
    file::sync_directory(file::parent(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_armed_until_it_is_marked_and_takes_any_mode_after_any_other() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("agent.toml");
        assert_eq!(read(&config), HostMode::Armed);
        for before in HostMode::ALL {
            for after in HostMode::ALL {
                write(&config, *before).unwrap();
                write(&config, *after).unwrap();
                assert_eq!(read(&config), *after);
                if *after == HostMode::Arming && before != after {
                    assert_eq!(was_armed(&config), *before == HostMode::Armed);
                }
            }
        }
    }
}
