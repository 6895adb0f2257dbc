//! The primitives by which one member goes on without the others.
//!
//! They change the data and ask for no permission. So only the procedure in `remediations::declare`
//! calls them: under a decision, or on a copy in the rehearsal's sandbox.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::ProposalId;
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;

use super::{Prepared, Witness};

pub(crate) const NO_STEPS: &str = "this agent's adapter has no recovery that can run on a copy";

/// The directories that a recovery writes.
#[derive(Debug, Clone, Default)]
pub struct Footprint {
    /// Those with the member's data.
    pub data: Vec<PathBuf>,
    /// Further ones, as for its logs or settings.
    pub other: Vec<PathBuf>,
    /// The one for copies of the data.
    pub copies: PathBuf,
}

/// One start alone, as a system sees it.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The request with the system's own parameters, and the witness. A rehearsal's witness is empty.
    pub prepared: Prepared,
    /// Set if it starts a cluster that is stopped.
    pub start: Option<StartKind>,
    /// The data with which the member goes on.
    pub kept: Reading,
    /// The positions that the member leaves out, because clients may have seen them.
    pub skipped: Option<Range<u64>>,
    /// The tag for child processes, by which they are ended. Only an execution has one.
    pub tag: Option<ProposalId>,
    /// What the steps have done that operators should know.
    pub notes: Vec<String>,
}

impl Attempt {
    pub(crate) fn new(prepared: Prepared, kept: Reading, tag: Option<ProposalId>) -> Self {
        let start = prepared.action.declared().and_then(|declared| declared.start);
        Self { prepared, start, kept, skipped: None, tag, notes: Vec::new() }
    }
}

/// A way in which a member falls short of serving its data by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Flaw {
    /// It does not answer.
    Silent(String),
    /// It answers, but does not serve by itself.
    Unfit(String),
    /// It lacks data that it held.
    Lost(String),
    /// A measurement has failed.
    Unknown(String),
}

impl fmt::Display for Flaw {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Silent(why) | Self::Unfit(why) | Self::Lost(why) | Self::Unknown(why)) = self;
        out.write_str(why)
    }
}

/// One measurement of the member after its start.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// The measurements, under the names that the witness has.
    pub measures: Witness,
    /// Its position and history, unless the system compares its data in another way.
    pub data: Option<Reading>,
    /// Absent if it serves by itself.
    pub flaw: Option<Flaw>,
    /// The system's own words for a member without a flaw.
    pub fact: Option<String>,
}

impl Seen {
    pub(crate) fn silent(why: String) -> Self {
        Self { flaw: Some(Flaw::Silent(why)), ..Self::default() }
    }
}

/// The way in which a system makes its member go on alone, or promotes it. Errors are messages for operators.
#[async_trait]
pub trait StartAlone: Send + Sync + fmt::Debug {
    /// Does the work that needs no stop, and leaves the member and its data as they are.
    async fn stage(&self, _attempt: &mut Attempt, _within: Duration) -> Result<(), String> {
        Ok(())
    }

    /// Prepares the stopped member's data.
    async fn before(&self, _attempt: &mut Attempt) -> Result<(), String> {
        Ok(())
    }

    /// Returns the time that the system's own settings allow for a start.
    fn start_timeout(&self) -> Option<Duration> {
        None
    }

    /// Checks once that the started member is ready for [`after`](Self::after).
    async fn is_up(&self) -> Result<(), String>;

    /// Runs the steps for a member that is up.
    async fn after(&self, _attempt: &mut Attempt, _within: Duration) -> Result<(), String> {
        Ok(())
    }

    /// Measures the member once, and writes nothing.
    async fn observe(&self, attempt: &Attempt, within: Duration) -> Seen;

    /// Makes a test write, if a reading does not show whether the member takes writes.
    async fn write(&self, _attempt: &Attempt, _seen: &Seen) -> Result<(), Flaw> {
        Ok(())
    }

    /// Asks for the directories, from which a sandbox is built. It changes nothing.
    async fn footprint(&self) -> Result<Footprint, String> {
        Err(NO_STEPS.to_owned())
    }

    /// Reads the copy in a sandbox, and fails if it has no data.
    async fn read_copy(&self) -> Result<Reading, String> {
        Err(NO_STEPS.to_owned())
    }

    /// Checks in a sandbox that other members could join the one that serves.
    async fn can_grow(&self) -> Result<(), String> {
        Ok(())
    }
}
