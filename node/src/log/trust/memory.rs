//! What an agent verified in logs that it no longer follows, and how that differs from the present
//! one (*no-forgetting*).
//!
//! The memory is stored after the pinned history, so the journal and `gate.state` both hold it.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use borsh::BorshDeserialize as _;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, Origin};
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::{Entry, Memory, Stamp, Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::number::{Epoch, FencingToken};
use serde::{Deserialize, Serialize};

use super::registers::{Registers, read_memory};
use super::{Anchor, Bans, Imposed, Isolations, Trust, TrustRefused, View};
use crate::journal::Pinned;

const HEADER: &[u8] = b"quorate-memory/v1\n";

/// The merged registers of the logs that this agent has left.
#[derive(Debug, Clone)]
pub(super) struct FormerRegisters {
    /// The newest of those logs, and its size.
    origin: Origin,
    size: u64,
    /// A bound on the tokens of each cluster in that log.
    tokens: BTreeMap<ClusterId, FencingToken>,
    registers: Memory,
}

impl FormerRegisters {
    /// Returns the memory of an agent that leaves `history`, and had `earlier` before.
    pub(super) fn of(history: &History, registers: &Registers, earlier: Option<&Self>) -> Self {
        let incarnation = history.origin().incarnation;
        let tokens = history.clusters().filter_map(|(name, cluster)| {
            Some((name.clone(), FencingToken { incarnation, number: cluster.number? }))
        });
        let mut all = Self {
            origin: history.origin().clone(),
            size: history.size().get(),
            tokens: tokens.collect(),
            registers: Memory::clone(&registers.now),
        };
        if let Some(earlier) = earlier {
            all.registers.merge(&earlier.registers);
            if earlier.stamp() > all.stamp() {
                all = Self { registers: all.registers, ..earlier.clone() };
            }
        }
        all
    }

    fn stamp(&self) -> Stamp {
        Stamp::new(self.origin.incarnation.get(), self.size)
    }

    /// Returns whether a log has all of it: the agent only had a new journal.
    pub(super) fn is_part_of(&self, history: &History, registers: &Registers) -> bool {
        self.origin == *history.origin()
            && self.stamp() <= history.stamp()
            && self.registers.ahead_of(&registers.now).next().is_none()
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        bytes.extend(HEADER);
        let registers = self.registers.to_string();
        borsh::to_writer(bytes, &(&self.origin, self.size, &self.tokens, registers))
    }

    /// Reads what [`Self::write`] appended, if anything, and advances `bytes`.
    pub(super) fn read(bytes: &mut &[u8]) -> std::io::Result<Option<Self>> {
        let Some(rest) = bytes.strip_prefix(HEADER) else { return Ok(None) };
        *bytes = rest;
        let (origin, size, tokens) = borsh::BorshDeserialize::deserialize(bytes)?;
        Ok(Some(Self { origin, size, tokens, registers: read_memory(bytes)? }))
    }
}

/// Reads stored state without verifying it. It only ever holds an agent back, or informs operators.
fn read_stored(pinned: &Pinned) -> std::io::Result<(History, Registers, Option<FormerRegisters>)> {
    let bytes = &mut pinned.history.as_slice();
    let history = History::deserialize(bytes)?;
    let (bans, isolations) = (Bans::read(bytes)?, Isolations::read(bytes)?);
    Imposed::read(bytes)?;
    let registers = Registers::read(bytes)?;
    let registers = registers.unwrap_or_else(|| Registers::of(&history, &bans, &isolations));
    Ok((history, registers, FormerRegisters::read(bytes)?))
}

impl Trust {
    /// Restores an agent's journalled state like [`Self::resume`]. If the pin has moved on to a later
    /// incarnation, that state is only [remembered](Self::remembering).
    ///
    /// # Errors
    /// [`TrustRefused`] if the state fails verification, or is of another deployment.
    pub fn restart(anchor: Anchor, stored: &Pinned) -> Result<Self, TrustRefused> {
        match Self::resume(anchor.clone(), stored) {
            Err(TrustRefused::OtherOrigin { found, pinned })
                if found.network == pinned.network && found.incarnation < pinned.incarnation =>
            {
                Ok(Self::new(anchor).remembering(stored))
            }
            resumed => resumed,
        }
    }

    /// Gives the verifier of a new journal the state that the former journal had `pinned`. State of
    /// another deployment is ignored.
    #[must_use]
    pub fn remembering(mut self, pinned: &Pinned) -> Self {
        match read_stored(pinned) {
            Ok((history, registers, earlier)) => {
                let (own, former) = (&self.anchor.origin, history.origin());
                let are_first = own.incarnation.get() == 1 && former.incarnation.get() == 1;
                let is_related = own.network == former.network && (own == former || !are_first);
                if is_related && !mutant::is("new-journal-forgets") {
                    let remembered = FormerRegisters::of(&history, &registers, earlier.as_ref());
                    self.remembered = Some(Arc::new(remembered));
                }
            }
            Err(why) => tracing::error!(%why, "cannot read what the former journal had verified"),
        }
        self
    }
}

/// A change that somebody has verified and that the log lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The register.
    pub subject: Subject,
    /// Its content in the log.
    pub log: Entry,
    /// Its later content.
    pub remembered: Entry,
}

impl Difference {
    /// Lists the differences of `memory` from `log`. Bans that have expired at `now` make none.
    pub(super) fn all(memory: &Memory, log: &Memory, now: LogTime) -> Vec<Self> {
        let of = |subject: &Subject| Self {
            subject: subject.clone(),
            log: log.get(subject),
            remembered: memory.get(subject),
        };
        let matters = |it: &Self| {
            it.subject.topic() != Topic::Ban
                || Bans::is_in_force(&it.log, now)
                || Bans::is_in_force(&it.remembered, now)
        };
        memory.ahead_of(log).map(of).filter(matters).collect()
    }

    /// Describes the content of a register for a person.
    #[must_use]
    pub fn describe(subject: &Subject, entry: &Entry) -> String {
        let until = |ms: &str| ms.parse().map_or(ms.to_owned(), |at: LogTime| at.utc().to_string());
        match (subject.topic(), entry.words().as_slice()) {
            (Topic::Life | Topic::Disk, []) => "not dead".to_owned(),
            (Topic::Life | Topic::Disk, ["dead", number]) => format!("dead by decision {number}"),
            (Topic::Life, ["readmitted", token, host, directory]) => {
                format!("readmitted by decision {token} on {host} in {directory}")
            }
            (Topic::Survivor, [member, token, state]) => {
                format!("{member} by decision {token} ({state})")
            }
            (Topic::Gate, []) => "not isolated".to_owned(),
            (Topic::Gate, ["closed", number]) => format!("isolated by decision {number}"),
            (Topic::Promotion, ["replaced"]) => "replaced as the primary".to_owned(),
            (Topic::Promotion, ["missed"]) => "absent from a failover".to_owned(),
            (Topic::Ban, ["ban", expires, token, ..]) => {
                format!("banned by decision {token} until {}", until(expires))
            }
            (Topic::Ban, ["unban", _, token, ..]) => format!("unbanned by decision {token}"),
            (_, []) => "none".to_owned(),
            (_, words) => words.join(" "),
        }
    }
}

impl Display for Difference {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let [log, later] =
            [&self.log, &self.remembered].map(|it| Self::describe(&self.subject, it));
        write!(out, "{}: {later}; in the log: {log}", self.subject)
    }
}

/// The part of a [`View`] that this module answers from.
#[derive(Debug, Clone, Default)]
pub(super) struct Recall {
    registers: Registers,
    remembered: Option<Arc<FormerRegisters>>,
    differences: Arc<[Difference]>,
}

impl Recall {
    pub(super) fn new(
        log: Option<(&Registers, LogTime)>,
        remembered: Option<Arc<FormerRegisters>>,
    ) -> Self {
        let differences = log.zip(remembered.as_ref()).map(|((registers, now), remembered)| {
            Difference::all(&remembered.registers, &registers.now, now)
        });
        Self {
            registers: log.map(|(registers, _)| registers.clone()).unwrap_or_default(),
            remembered,
            differences: differences.unwrap_or_default().into(),
        }
    }

    /// Appends the stored form to `bytes`. A log of an older version keeps the layout that its
    /// programs read, unless the stamps span a recovery; any later stamp is above the size at which
    /// it is resumed.
    pub(super) fn write(&self, history: &History, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        let incarnation = history.origin().incarnation.get();
        let is_recovered = incarnation > 1 && self.registers.now.floor.incarnation < incarnation;
        if is_recovered || history.charter().is_v3() || self.remembered.is_some() {
            self.registers.write(bytes)?;
        }
        self.remembered.iter().try_for_each(|remembered| remembered.write(bytes))
    }
}

impl View {
    /// Returns the changes that this agent verified before and that the log lacks. While there are
    /// any, the settlement is open.
    #[must_use]
    pub fn differences(&self) -> &[Difference] {
        &self.recall.differences
    }

    /// Returns the changes that another agent has verified and that the log lacks.
    pub(crate) fn differences_from(&self, testimony: &Testimony) -> Vec<Difference> {
        let (Some(history), Some(head)) = (self.history(), self.head()) else { return Vec::new() };
        let memory = testimony.beyond(history.origin());
        Difference::all(&memory, &self.recall.registers.now, head.as_of().to_log_time())
    }

    /// Returns whether the log's value of `subject` was lifted or replaced later.
    pub(crate) fn is_outdated_about(&self, subject: &Subject) -> bool {
        self.differences().iter().any(|it| it.subject == *subject)
    }

    /// Returns the highest token of a former log, unless this one's incarnation is above it.
    pub(crate) fn former_token(&self, cluster: &ClusterId) -> Option<FencingToken> {
        let (origin, former) = (self.history()?.origin(), self.recall.remembered.as_ref()?);
        former.tokens.get(cluster).copied().filter(|_| !origin.continues(&former.origin))
    }
}

/// An agent's account of all that it has verified. It has no authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Written", try_from = "Written")]
pub struct Testimony {
    /// The log that it follows, or followed last.
    pub(super) origin: Origin,
    pub(super) epoch: Epoch,
    pub(super) size: u64,
    verified: Memory,
    remembered: Memory,
}

impl Testimony {
    /// Returns the account of the agent with this view; `None` if it has verified nothing.
    #[must_use]
    pub fn of(view: &View) -> Option<Self> {
        let Recall { registers, remembered, .. } = &view.recall;
        if let Some(history) = view.history() {
            return Some(Self::new(history, registers, remembered.as_deref()));
        }
        let FormerRegisters { origin, size, registers, .. } = remembered.as_deref()?.clone();
        let verified = Memory::default();
        Some(Self { origin, epoch: Epoch::MIN, size, verified, remembered: registers })
    }

    /// Returns the account in an agent's stored state.
    pub fn of_stored(pinned: &Pinned) -> std::io::Result<Self> {
        let (history, registers, remembered) = read_stored(pinned)?;
        Ok(Self::new(&history, &registers, remembered.as_ref()))
    }

    fn new(history: &History, registers: &Registers, remembered: Option<&FormerRegisters>) -> Self {
        Self {
            origin: history.origin().clone(),
            epoch: history.epoch(),
            size: history.size().get(),
            verified: Memory::clone(&registers.now),
            remembered: remembered.map(|it| it.registers.clone()).unwrap_or_default(),
        }
    }

    /// Returns the origin of the log that the agent follows.
    #[must_use]
    pub const fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the newest leaf that the agent knows, in any log.
    #[must_use]
    pub fn newest(&self) -> Stamp {
        let head = Stamp::new(self.origin.incarnation.get(), self.size);
        head.max(self.verified.newest()).max(self.remembered.newest())
    }

    /// Returns the registers that the agent has from other logs than the live one of `origin`.
    pub(super) fn beyond(&self, origin: &Origin) -> Memory {
        if self.origin == *origin { self.remembered.clone() } else { self.all() }
    }

    pub(super) fn all(&self) -> Memory {
        let mut all = self.remembered.clone();
        all.merge(&self.verified);
        all
    }
}

/// A [`Testimony`] on the wire.
#[derive(Serialize, Deserialize)]
struct Written {
    origin: String,
    epoch: u64,
    size: u64,
    verified: String,
    remembered: String,
}

impl From<Testimony> for Written {
    fn from(Testimony { origin, epoch, size, verified, remembered }: Testimony) -> Self {
        let (verified, remembered) = (verified.to_string(), remembered.to_string());
        Self { origin: origin.to_string(), epoch: epoch.get(), size, verified, remembered }
    }
}

impl TryFrom<Written> for Testimony {
    type Error = Box<dyn std::error::Error>;

    fn try_from(written: Written) -> Result<Self, Self::Error> {
        Ok(Self {
            origin: written.origin.parse()?,
            epoch: Epoch::new(written.epoch)?,
            size: written.size,
            verified: written.verified.parse()?,
            remembered: written.remembered.parse()?,
        })
    }
}
