//! The file `consent.operators` in the agent's data directory, which keeps the adopted operators
//! across restarts and amendments.

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::key::VerifierKey;
use quorate_platform::file::{self, Replace};

const FIRST_LINE: &str = "quorate-consent-operators/v1\n";

/// The file of one agent.
#[derive(Debug, Clone)]
pub(crate) struct AdoptedOperators {
    pub(crate) path: PathBuf,
}

impl AdoptedOperators {
    pub(crate) fn in_directory(data_dir: &Path) -> Self {
        Self { path: data_dir.join("consent.operators") }
    }

    /// Returns the operators, or `None` if this agent has adopted none.
    pub(crate) fn read(&self) -> io::Result<Option<Vec<VerifierKey>>> {
        let Some(bytes) = file::read_optional(&self.path, file::TEXT_BYTES_MAX)? else {
            return Ok(None);
        };
        let lines = std::str::from_utf8(&bytes).ok().and_then(|it| it.strip_prefix(FIRST_LINE));
        let keys = lines.and_then(|it| it.lines().map(|line| line.parse().ok()).collect());
        let why = "it is damaged; list this host's operators in consent.operators of the agent's \
                   configuration, and delete the file";
        keys.map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, why))
    }

    pub(crate) fn write(&self, operators: &[VerifierKey]) -> io::Result<()> {
        let lines = String::from_iter(operators.iter().map(|key| format!("{key}\n")));
        file::replace(&self.path, format!("{FIRST_LINE}{lines}").as_bytes(), Replace::DURABLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_file_opens_and_damage_is_an_error() {
        let frozen = include_str!("../../tests/fixtures/consent-operators-v1");
        let directory = tempfile::tempdir().unwrap();
        let file = AdoptedOperators::in_directory(directory.path());
        assert_eq!(file.read().unwrap(), None);
        std::fs::write(&file.path, frozen).unwrap();
        let keys = file.read().unwrap().unwrap();
        let names = Vec::from_iter(keys.iter().map(|key| key.name().as_str()));
        assert_eq!(names, ["example.org/prod/operator/org1", "example.org/prod/operator/org2"]);
        file.write(&keys).unwrap();
        assert_eq!(std::fs::read_to_string(&file.path).unwrap(), frozen);
        for damaged in ["", &frozen[..frozen.len() - 9], &frozen.replace("s/v1", "s/v2")] {
            std::fs::write(&file.path, damaged).unwrap();
            assert!(file.read().is_err(), "{damaged:?}");
        }
    }
}
