//! The files of drills in the agent's data directory.
//!
//! ```text
//! drill.request                   an operator's request; removed when its report is written
//! drills/<started>.passed         a signed report, or <started>.failed
//! drills/<time>.since             empty; the first drill's deadline counts from this time
//! drills/charter-<epoch>          the text of the charter that reports of this epoch name
//! ```

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::drill::{DrillReport, Last, Standing};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_platform::file::{self, Replace};

const PASSED: &str = "passed";
const FAILED: &str = "failed";
const SINCE: &str = "since";

/// The drills of one agent. Every method blocks.
#[derive(Debug, Clone)]
pub struct Reports {
    folder: PathBuf,
    request: PathBuf,
}

impl Reports {
    /// Refers to the drills in `data_dir`, without creating a file.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { folder: data_dir.join("drills"), request: data_dir.join("drill.request") }
    }

    /// Asks the running agent for a drill.
    pub fn request(&self) -> io::Result<()> {
        file::replace(&self.request, b"", Replace::DURABLE)
    }

    /// Returns whether a request is still unanswered.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.request.exists()
    }

    pub(super) fn end_request(&self) -> io::Result<()> {
        std::fs::remove_file(&self.request)
    }

    /// Returns the path of the newest report.
    pub fn newest(&self) -> io::Result<Option<PathBuf>> {
        Ok(self.newest_of(&[PASSED, FAILED])?.map(|(_, path)| path))
    }

    /// Reads the agent's copy of the charter that `report` names.
    pub fn charter_of(&self, report: &DrillReport) -> io::Result<Charter> {
        let path = self.folder.join(format!("charter-{}", report.epoch));
        Charter::parse(&file::read_text(path, file::PEM_BYTES_MAX)?).map_err(io::Error::other)
    }

    /// Starts the first drill's deadline, unless that was done before, and returns its start.
    pub(super) fn begin(&self, now: LogTime) -> io::Result<LogTime> {
        if let Some((since, _)) = self.newest_of(&[SINCE])? {
            return Ok(since);
        }
        self.put(&format!("{now}.{SINCE}"), b"").map(|_| now)
    }

    pub(super) fn write(
        &self,
        report: &Signed<DrillReport>,
        charter: &Charter,
    ) -> io::Result<PathBuf> {
        let DrillReport { started, epoch, .. } = &report.statement;
        let result = if report.statement.failures(charter).is_empty() { PASSED } else { FAILED };
        self.begin(*started)?;
        self.put(&format!("charter-{epoch}"), charter.text().as_bytes())?;
        self.put(&format!("{started}.{result}"), &report.to_bytes())
    }

    /// Returns the result of the newest drill, and the deadline of the next.
    pub(super) fn standing(&self, overdue: Span) -> io::Result<Standing> {
        let mut standing = Standing::default();
        let from = self.newest_of(&[PASSED, SINCE])?;
        standing.due = from.map(|(time, _)| time.saturating_add(overdue));
        if let Some(path) = self.newest()? {
            let bytes = file::read(&path, file::TEXT_BYTES_MAX)?;
            let report = Signed::<DrillReport>::parse(&bytes).ok().map(|signed| signed.statement);
            standing.last = report.map(|report| Last {
                finished: report.started.saturating_add(report.recovery_time()),
                passed: path.extension().is_some_and(|result| result == PASSED),
                recovery: report.recovery_time(),
                data_age: report.data_age().unwrap_or(Span::ZERO),
            });
        }
        Ok(standing)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<PathBuf> {
        std::fs::create_dir_all(&self.folder)?;
        let path = self.folder.join(name);
        file::replace(&path, bytes, Replace::PRIVATE).map(|()| path)
    }

    fn newest_of(&self, endings: &[&str]) -> io::Result<Option<(LogTime, PathBuf)>> {
        let entries = match std::fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            entries => entries?,
        };
        let dated = entries.flatten().filter_map(|entry| {
            let name = entry.file_name();
            let (time, _) = name.to_str()?.split_once('.').filter(|it| endings.contains(&it.1))?;
            Some((time.parse::<LogTime>().ok()?, entry.path()))
        });
        Ok(dated.max())
    }
}
