//! The options that determine a run, besides its seed.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// The default duration of the faults.
const STORM: Duration = Duration::from_secs(40);

/// The options of one run.
#[derive(Debug, Clone, Copy)]
pub struct RunOptions {
    /// For how long faults come and go.
    pub storm: Duration,
    /// Turns off Byzantine coordinators, restored disks and declarations. The rest of the seed is unchanged.
    pub is_honest: bool,
    /// The defaults are those of `init`, the voter is real, and all hosts but one are lost in the last storm.
    pub is_recovery: bool,
    /// A story of the [`lifecycle`](super::lifecycle) replaces the storms, and no other option counts.
    pub is_lifecycle: bool,
    /// Faults of the members' [`disks`](super::disks) replace the storms, and no other option counts.
    pub is_disks: bool,
    /// Faults of the [`members`](super::members) replace those of the coordinators. Only `storm` counts too.
    pub is_members: bool,
    /// The number of [`parties`](super::parties), of which f are Byzantine. Only `storm` counts too.
    pub parties: Option<u64>,
    /// The parties vote on [`runs`](super::parties::runs) while their hosts crash.
    pub is_runs: bool,
    /// The number of storms, with quiet minutes between them.
    pub storms: u32,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            storm: STORM,
            is_honest: false,
            is_recovery: false,
            is_lifecycle: false,
            is_disks: false,
            is_members: false,
            parties: None,
            is_runs: false,
            storms: 1,
        }
    }
}

impl RunOptions {
    /// Returns the interval at which the network delivers. In between, each host's clock jumps from timer to timer, so
    /// a longer step skips idle time.
    #[must_use]
    pub const fn step(&self) -> Duration {
        Duration::from_millis(if self.storms > 1 { 10 } else { 1 })
    }
}

impl Display for RunOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_lifecycle {
            return f.write_str("--lifecycle");
        }
        if self.is_disks {
            return f.write_str("--disks");
        }
        if self.is_members {
            return write!(f, "--members --storm {}", self.storm.as_secs());
        }
        if let Some(count) = self.parties {
            let runs = if self.is_runs { " --runs" } else { "" };
            return write!(f, "--parties {count}{runs} --storm {}", self.storm.as_secs());
        }
        let honest = if self.is_honest { "--honest " } else { "" };
        let recovery = if self.is_recovery { "--recovery " } else { "" };
        let storms =
            if self.storms > 1 { format!("--storms {} ", self.storms) } else { String::new() };
        write!(f, "{recovery}{honest}{storms}--storm {}", self.storm.as_secs())
    }
}
