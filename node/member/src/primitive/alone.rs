//! The primitives by which one member goes on without the others.
//!
//! They change the data and ask for no permission. So only the procedure in `remediations::declare`
//! calls them: under a decision, or on a copy in the rehearsal's sandbox.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{ClusterId, ProposalId, Word};
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;

use super::{Action, Declared, Precondition, Preflight, PrepareRefused, Witness};
use crate::host::OtherData;
use crate::host::program::Program;
use crate::probe::{Presence, Probe};

/// The reason why a system cannot be rehearsed.
pub const NO_STEPS: &str = "this agent's adapter has no recovery that can run on a copy";

/// The method of a declaration whose survivor starts on a backup.
pub const RESTORE: &str = "restore";

/// The method of a declaration whose survivor is started by [`AloneSettings::procedure`].
pub const OWN_PROCEDURE: &str = "exec";

/// Returns whether the survivor of a declaration starts on a backup.
pub fn restores(action: &Action) -> bool {
    action.param("method") == Some(RESTORE)
}

/// The settings of a system's start alone, for the procedure.
#[derive(Debug, Clone, Default)]
pub struct AloneSettings {
    /// The probe that shows that the started member is up. Without one, it is up once it shows no [`Flaw`].
    pub probe: Option<Probe>,
    /// The time that the system's own settings allow for a start.
    pub start_timeout: Option<Duration>,
    /// The time that its steps may add to the deadline of an execution.
    pub extra_time: Duration,
    /// The time limit of one call to a member. Without one, a call gets a part of its caller's time.
    pub ask: Option<Duration>,
    /// The time that the member gets to shut down, if that is less than its manager allows.
    pub grace: Option<Duration>,
    /// The same for any member that a decision shuts out, whose cluster may still have its quorum.
    pub shut_out_grace: Option<Duration>,
    /// The pause between two measurements for the verdict; `None` if the system waits by itself.
    pub pause: Option<Duration>,
    /// The names under which its witness has the data.
    pub witness: WitnessKeys,
    /// Set if its witness and measurements have the id of the data's history.
    pub histories: Option<Histories>,
    /// The setting that tells the agent how to reach the other members.
    pub peers_setting: &'static str,
    /// The starts for which [`StartAlone::before`] changes the data. `None` stands for a declaration.
    pub changes_data: Vec<Option<StartKind>>,
    /// The agent's data directory, if an ordinary start on such data could found a cluster. The procedure
    /// notes the change there, and the system's part in the gate refuses that start.
    pub note_in: Option<PathBuf>,
    /// The agent's configuration file, for the gate, if a member that answers goes on without a restart.
    pub without_restart: Option<PathBuf>,
    /// Whether a missing data directory is created.
    pub creates_directory: bool,
    /// Set if the survivor can start on a backup: the bytes that it then allocates for its log.
    pub restored_log_bytes: Option<u64>,
    /// The operator's program for method `exec`. It gets the stopped and copied member, and starts it itself.
    pub procedure: Option<Program>,
}

impl AloneSettings {
    /// Returns the operator's program, if `action` asks for it.
    pub fn procedure_for(&self, action: &Action) -> Option<&Program> {
        self.procedure.as_ref().filter(|_| action.param("method") == Some(OWN_PROCEDURE))
    }
}

/// The names of the measurements that describe the data in a witness.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs, reason = "each names the field of a reading")]
pub struct WitnessKeys {
    pub position: Option<&'static str>,
    pub history: Option<&'static str>,
    pub forks: Option<&'static str>,
    /// Those without which the member's data could not be compared afterwards.
    pub required: &'static [&'static str],
}

impl WitnessKeys {
    /// Reads the data from `witness`.
    pub fn data_in(&self, witness: &Witness) -> Reading {
        let value = |key: Option<&str>| witness.get(key?).value();
        let mut data = Reading::at(value(self.position).and_then(|it| it.parse().ok()));
        data.history = value(self.history).and_then(|it| it.parse().ok());
        let forks = value(self.forks).unwrap_or_default().lines();
        data.forks = forks.filter_map(|fork| fork.parse().ok()).collect();
        data
    }
}

/// The way in which a system names the histories of its data.
#[derive(Debug, Clone)]
pub struct Histories {
    /// Its name stands for the id of a disk that gives none.
    pub cluster: ClusterId,
    /// Whether every start alone gives the data a new id.
    pub are_renewed: bool,
}

/// The occasion of an examination.
#[derive(Debug, Clone, Copy)]
pub enum Occasion<'a> {
    /// A vote or a claim.
    Prepare,
    /// Operators will see the result, so slow checks and warnings are worth their time.
    Preflight,
    /// The member is stopped next. These conditions held earlier, and that witness stays.
    Again(&'a [Precondition]),
}

/// A request for a system's own checks.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// The declaration, with the system's own parameters.
    pub action: &'a Action,
    /// The members that the action names.
    pub declared: &'a Declared,
    /// Whether this agent's member is the survivor.
    pub survives: bool,
    /// The reason for the request.
    pub occasion: Occasion<'a>,
    /// The caller's deadline.
    pub deadline: Duration,
    /// The time limit of one call.
    pub ask: Duration,
    /// The bytes that the forensic copy needs; 0 without one.
    pub copy_bytes: u64,
    /// The backup on which this agent's member is to start.
    pub backup: Option<Snapshot>,
}

/// A backup that the system has taken itself, as its manifest describes it.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// The system's own measurements of it.
    pub facts: BTreeMap<String, String>,
    /// Its size when it is unpacked.
    pub bytes: u64,
}

/// A snapshot that [`StartAlone::stage`] turns into a data directory.
#[derive(Debug, Clone)]
pub struct Restore {
    /// Its description.
    pub snapshot: Snapshot,
    /// The folder into which it is unpacked.
    pub unpacked: PathBuf,
    /// The new data directory, which does not exist yet.
    pub new_data: PathBuf,
    /// The further directories whose contents the system has left in it, at [`OtherData::in_backup`].
    pub others: Vec<OtherData>,
}

/// Whether another member answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// It does, and knows a leader.
    WithLeader,
    /// It accepts connections, and is not known to have a leader.
    Alone,
    /// It accepts no connection.
    No,
    /// It cannot be asked from here.
    Unknown,
}

impl Liveness {
    /// Asks by the member's `probe`, if it has one.
    pub async fn by(probe: Option<Probe>, limit: Duration) -> Self {
        let Some(probe) = probe else { return Self::Unknown };
        if probe.presence(limit).await == Presence::Somebody { Self::Alone } else { Self::No }
    }

    /// Returns a predicate for a message about the member.
    pub const fn text(self) -> &'static str {
        match self {
            Self::WithLeader => "answers and knows a leader",
            Self::Alone => "accepts connections",
            Self::No => "does not answer",
            Self::Unknown => "cannot be asked",
        }
    }
}

/// The directories that a recovery writes.
#[derive(Debug, Clone, Default)]
pub struct Footprint {
    /// Those with the member's data.
    pub data: Vec<PathBuf>,
    /// Those that a forensic copy covers beside the main one.
    pub copied: Vec<OtherData>,
    /// Further ones, as for its logs or settings.
    pub other: Vec<PathBuf>,
    /// The one for copies of the data.
    pub copies: PathBuf,
    /// The files that [`StartAlone::before`] may change, relative to the main directory. A system that names them
    /// also says that its start alone discards no data, so that no whole copy is required.
    pub rewrites: Option<Vec<PathBuf>>,
}

/// One start alone, as a system sees it.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The request, with the system's own parameters.
    pub action: Action,
    /// The measurements from before. A rehearsal's witness is empty.
    pub witness: Witness,
    /// The conditions that held then.
    pub preconditions: Vec<Precondition>,
    /// A name that is the same for every attempt at this request, as for the key of a test write.
    pub name: String,
    /// Set if it starts a cluster that is stopped.
    pub start: Option<StartKind>,
    /// Whether it runs on a copy in a sandbox, where no agent runs and no manager knows the member.
    pub is_rehearsal: bool,
    /// The data with which the member goes on.
    pub kept: Reading,
    /// Set while a backup is staged.
    pub restore: Option<Restore>,
    /// The positions that the member leaves out, because clients may have seen them.
    pub skipped: Option<Range<u64>>,
    /// The distance by which [`StartAlone::before`] has raised the commit index in the member's log.
    pub raised_commit: u64,
    /// The tag for child processes, by which they are ended. Only an execution has one.
    pub tag: Option<ProposalId>,
    /// The steps' notes for operators.
    pub notes: Vec<String>,
}

impl Attempt {
    /// Returns an attempt at `action` about which nothing is known yet.
    pub fn new(action: Action) -> Self {
        Self {
            start: action.declared().and_then(|declared| declared.start),
            action,
            witness: Witness::default(),
            preconditions: Vec::new(),
            name: "rehearsal".to_owned(),
            is_rehearsal: false,
            kept: Reading::default(),
            restore: None,
            skipped: None,
            raised_commit: 0,
            tag: None,
            notes: Vec::new(),
        }
    }
}

/// A way in which a member falls short of serving its data by itself.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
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

/// How far a measurement goes to show that the member serves its data by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Its state and position.
    Status,
    /// Also its contents, as compared with the witness. That may scan all the data.
    Contents,
    /// Whatever a status does not show, as a test write does. This is asked last, of a member that has passed
    /// all other checks, so the system also notes here what the member's later starts must know.
    Write,
}

/// One measurement of the member after its start.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// The measurements, under the names that the witness has.
    pub measures: Witness,
    /// Its position and history, unless the system compares its data in another way.
    pub data: Option<Reading>,
    /// The id of its history, if the system's witness has none.
    pub history: Option<Word>,
    /// The description of a comparison of its contents that has passed.
    pub compared: Option<String>,
    /// Absent if it serves by itself.
    pub flaw: Option<Flaw>,
    /// The system's own words for a member without a flaw.
    pub fact: Option<String>,
}

impl Seen {
    /// Returns a measurement that has only a result.
    pub fn of(result: Result<(), Flaw>) -> Self {
        Self { flaw: result.err(), ..Self::default() }
    }

    /// Returns the measurement of a member that does not answer.
    pub fn silent(why: String) -> Self {
        Self::of(Err(Flaw::Silent(why)))
    }
}

/// The way in which a system makes its member go on alone, or promotes it. Errors are messages for operators.
#[async_trait]
pub trait StartAlone: Send + Sync + fmt::Debug {
    /// Takes the witness and checks the system's own preconditions. The estimate leaves the copy out.
    ///
    /// A system that only rehearses a promotion leaves this out.
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        Err(PrepareRefused::KindUnknown { kind: request.action.kind })
    }

    /// Asks another member for a sign of life.
    async fn liveness(&self, _member: &str, _limit: Duration) -> Liveness {
        Liveness::Unknown
    }

    /// Asks for the directories, and changes nothing. It may leave [`Footprint::other`] out unless `is_whole`.
    async fn footprint(&self, _is_whole: bool) -> Result<Footprint, String> {
        Ok(Footprint::default())
    }

    /// Settles the data with which the member goes on, and leaves the member's own as it is.
    ///
    /// For a [`Restore`] it builds that data, while the member may still run. Otherwise the member is stopped.
    /// In a rehearsal it reads the copy into [`Attempt::kept`], and fails if that has no data. Returns the position
    /// on the disk, if the witness has its own only from the agent's memory.
    async fn stage(
        &self,
        _attempt: &mut Attempt,
        _within: Duration,
    ) -> Result<Option<u64>, String> {
        Ok(None)
    }

    /// Prepares the stopped member's data.
    async fn before(&self, _attempt: &mut Attempt) -> Result<(), String> {
        Ok(())
    }

    /// Undoes what [`Self::before`] has changed besides the files in [`Footprint::rewrites`]. The member is stopped.
    async fn take_back(&self, _attempt: &Attempt) -> Result<(), String> {
        Ok(())
    }

    /// Runs the steps for a member that is up.
    async fn after(&self, _attempt: &mut Attempt, _within: Duration) -> Result<(), String> {
        Ok(())
    }

    /// Measures the member once.
    async fn observe(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen;
}
