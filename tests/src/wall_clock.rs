//! Gives one process its own wall clock by preloading libfaketime. The monotonic clock is unchanged, as in a real jump.

use std::path::{Path, PathBuf};

use quorate_attest::log_time::Span;

use crate::binary;
use crate::process::Process;

/// The library, as Debian names it on each architecture.
pub fn library() -> Result<PathBuf, String> {
    let folders = std::fs::read_dir("/usr/lib").map_err(|error| format!("/usr/lib: {error}"))?;
    let inside = |folder: PathBuf| folder.join("faketime/libfaketimeMT.so.1");
    let mut found = folders.flatten().map(|folder| inside(folder.path()));
    found.find(|path| path.is_file()).ok_or_else(|| "Debian's package libfaketime".to_owned())
}

/// The clock of one process.
#[derive(Debug)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// Gives a process that is not running a clock, which is right for now. The process is the
    /// `quorate` of this build, whatever [`binary::VARIABLE`] names: nothing is preloaded into a static
    /// one.
    #[must_use]
    pub fn of(process: &mut Process) -> Self {
        process.runs_as(binary::of_this_build(), &[]);
        Self::of_dynamic(process)
    }

    /// The same for a process that is a dynamic program already.
    #[must_use]
    pub fn of_dynamic(process: &mut Process) -> Self {
        let clock = Self { file: process.log_path().with_extension("clock") };
        clock.right();
        let text = |path: &Path| path.to_str().expect("an UTF-8 path").to_owned();
        let variables = [
            ("LD_PRELOAD", text(&library().expect("a clock to set"))),
            ("FAKETIME_TIMESTAMP_FILE", text(&clock.file)),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("DONT_FAKE_MONOTONIC", "1".to_owned()),
        ];
        process.runs_with(&variables);
        clock
    }

    /// Sets the clock ahead of the machine's.
    pub fn ahead(&self, by: Span) {
        self.set(&format!("+{}", by.get() / 1_000));
    }

    /// Sets the clock behind the machine's.
    pub fn behind(&self, by: Span) {
        self.set(&format!("-{}", by.get() / 1_000));
    }

    /// It is the machine's again.
    pub fn right(&self) {
        self.set("+0");
    }

    /// Sets the offset atomically.
    fn set(&self, offset: &str) {
        let new = self.file.with_extension("new-clock");
        std::fs::write(&new, offset).expect("the clock is written");
        std::fs::rename(&new, &self.file).expect("the clock is set");
    }
}
