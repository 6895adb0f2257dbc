//! The options that determine a run, besides its seed.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use quorate_attest::charter::Version;

/// The default duration of the faults.
const STORM: Duration = Duration::from_secs(40);

/// The options of one run.
#[derive(Debug, Clone, Copy)]
pub struct Course {
    /// For how long faults come and go.
    pub storm: Duration,
    /// Turns off Byzantine coordinators, restored disks and declarations. The rest of the seed is unchanged.
    pub is_honest: bool,
    /// The version of the charter's rules.
    pub rules: Version,
    /// The charter is that of `init`, automation is on, and all hosts but one are lost.
    pub is_recovery: bool,
}

impl Default for Course {
    fn default() -> Self {
        Self { storm: STORM, is_honest: false, rules: Version::V1, is_recovery: false }
    }
}

impl Display for Course {
    /// As options of `sim`.
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let honest = if self.is_honest { "--honest " } else { "" };
        let rules = match (self.is_recovery, self.rules) {
            (true, _) => "--recovery ".to_owned(),
            (false, Version::V1) => String::new(),
            (false, rules) => format!("--rules {rules} "),
        };
        write!(f, "{rules}{honest}--storm {}", self.storm.as_secs())
    }
}
