//! `host.state`: the durable record that `recover` has suspended or retired a data directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::failpoint::Failpoint::{FileRenamed, FileToRename};
use quorate_attest::id::{Nonce, Origin};
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::Signed;
use quorate_attest::text::{TextError, TextReader, TextWriter};
use quorate_attest::words;

use quorate_platform::file::{self, Replace};

const FIRST_LINE: &str = "quorate-host-state/v1";
const BYTES_MAX: u64 = 128 << 10;

words! {
    /// The last step of a recovery that reached a data directory.
    pub enum HostState {
        /// Collected: it confirms nothing, cosigns nothing and starts no member.
        Suspended => "suspended",
        /// The suspension was aborted.
        Resumed => "resumed",
        /// A newer incarnation was applied, here or elsewhere. This is permanent.
        Retired => "retired",
    }
}

/// The content of a [`HostFile`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostRecord {
    /// The incarnation that `state` is about.
    pub origin: Origin,
    /// Its state.
    pub state: HostState,
    /// The newest suspension of `origin`, if there was one.
    pub suspension: Option<Nonce>,
    /// The newest applied incarnation known here. It retires every older one.
    pub incarnation: Option<Signed<IncarnationStatement>>,
}

impl HostRecord {
    /// Returns the applied incarnation that retires `origin`, if there is one.
    #[must_use]
    pub fn successor_of(&self, origin: &Origin) -> Option<&Signed<IncarnationStatement>> {
        self.incarnation.as_ref().filter(|it| it.statement.origin.incarnation > origin.incarnation)
    }

    /// Returns whether a process that follows `origin` is suspended.
    #[must_use]
    pub fn suspends(&self, origin: &Origin) -> bool {
        self.state == HostState::Suspended && self.origin.incarnation >= origin.incarnation
    }

    /// Returns the nonce of the suspension, while it lasts.
    #[must_use]
    pub fn open_suspension(&self) -> Option<Nonce> {
        self.suspension.filter(|_| self.state == HostState::Suspended)
    }

    /// Returns the record that suspends `origin` after `before`.
    pub(super) fn suspended(
        before: Option<Self>,
        origin: &Origin,
        nonce: Nonce,
    ) -> io::Result<Self> {
        refuse_retired(before.as_ref(), origin)?;
        let incarnation = before.and_then(|record| record.incarnation);
        let (origin, state) = (origin.clone(), HostState::Suspended);
        Ok(Self { origin, state, suspension: Some(nonce), incarnation })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut writer = TextWriter::start(FIRST_LINE);
        let suspension = self.suspension.map_or_else(|| "-".to_owned(), |it| it.to_string());
        writer
            .line("origin", &self.origin)
            .line("state", self.state)
            .line("suspension", suspension);
        let mut bytes = writer.finish().into_bytes();
        if let Some(incarnation) = &self.incarnation {
            bytes.push(b'\n');
            bytes.extend(incarnation.to_bytes());
        }
        bytes
    }

    fn parse(bytes: &[u8]) -> io::Result<Self> {
        let text = std::str::from_utf8(bytes).map_err(io::Error::other)?;
        let (header, note) =
            text.find("\n\n").map_or((text, None), |at| (&text[..=at], Some(&text[at + 2..])));
        let incarnation = note.map(|note| Signed::parse(note.as_bytes())).transpose();
        let incarnation = incarnation.map_err(io::Error::other)?;
        let record = Self { incarnation, ..Self::parse_header(header).map_err(io::Error::other)? };
        if record.state == HostState::Retired && record.successor_of(&record.origin).is_none() {
            return Err(io::Error::other("it says `retired` and lacks the newer incarnation"));
        }
        Ok(record)
    }

    fn parse_header(header: &str) -> Result<Self, TextError> {
        let mut reader = TextReader::start(header, FIRST_LINE)?;
        let origin = reader.value("origin")?;
        let state = reader.value("state")?;
        let suspension = reader.value_with("suspension", |word| match word {
            "-" => Some(None),
            nonce => nonce.parse().ok().map(Some),
        })?;
        reader.finish()?;
        Ok(Self { origin, state, suspension, incarnation: None })
    }
}

/// The file `host.state` in the data directory of a coordinator or agent.
///
/// Running processes read it before every confirmation, cosignature and start. Every change is
/// durable on return and can be repeated. Errors name the file.
#[derive(Debug, Clone)]
pub struct HostFile {
    path: PathBuf,
}

impl HostFile {
    /// Opens the file of `data_dir`. It need not exist.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join("host.state") }
    }

    /// Returns the file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the record. There is none until a recovery has reached this directory.
    pub fn read(&self) -> io::Result<Option<HostRecord>> {
        self.load().map_err(|why| self.named(&why))
    }

    /// Suspends the processes that follow `origin`.
    ///
    /// # Errors
    /// `origin` is retired, or the file cannot be read or written.
    pub fn suspend(&self, origin: &Origin, suspension: Nonce) -> io::Result<()> {
        self.update(|before| HostRecord::suspended(before, origin, suspension).map(Some))
    }

    /// Ends the suspension of `origin`, if there is one. For running processes this is a break.
    ///
    /// # Errors
    /// `origin` is retired, or the file cannot be read or written.
    pub fn resume(&self, origin: &Origin) -> io::Result<()> {
        self.update(|before| {
            refuse_retired(before.as_ref(), origin)?;
            let before = before.filter(|record| record.origin == *origin);
            Ok(before.map(|record| HostRecord { state: HostState::Resumed, ..record }))
        })
    }

    /// Retires `origin` for good. `note` is the signed statement of an applied, newer incarnation;
    /// the caller has verified it.
    ///
    /// # Errors
    /// `note` is no such statement, or the file cannot be read or written.
    pub fn retire(&self, origin: &Origin, note: &[u8]) -> io::Result<()> {
        self.update(|before| {
            let signed = Signed::<IncarnationStatement>::parse(note).map_err(io::Error::other)?;
            let new = &signed.statement.origin;
            if new.incarnation <= origin.incarnation {
                return Err(io::Error::other(format!("{new} is not newer than {origin}")));
            }
            // The record of a later recovery stays.
            let is_later = |record: &HostRecord| {
                record.successor_of(new).is_some() || record.origin.incarnation >= new.incarnation
            };
            if before.as_ref().is_some_and(is_later) {
                return Ok(None);
            }
            let suspension = before.filter(|it| it.origin == *origin).and_then(|it| it.suspension);
            let (origin, state) = (origin.clone(), HostState::Retired);
            Ok(Some(HostRecord { origin, state, suspension, incarnation: Some(signed) }))
        })
    }

    fn load(&self) -> io::Result<Option<HostRecord>> {
        let bytes = file::read_optional(&self.path, BYTES_MAX)?;
        bytes.map(|bytes| HostRecord::parse(&bytes)).transpose()
    }

    /// Writes the record that `change` returns, if any. The lock `host.lock` keeps an abort from
    /// overwriting a retirement.
    pub(super) fn update(
        &self,
        change: impl FnOnce(Option<HostRecord>) -> io::Result<Option<HostRecord>>,
    ) -> io::Result<()> {
        let update = || {
            let path = self.path.with_extension("lock");
            let lock =
                file::create_private(&path).or_else(|why| File::open(&path).map_err(|_| why))?;
            lock.lock()?;
            let Some(record) = change(self.load()?)? else { return Ok(()) };
            let options = Replace::PRIVATE.failpoints(FileToRename, FileRenamed);
            file::replace(&self.path, &record.to_bytes(), options)?;
            // A gate may run as another user. The record is no secret.
            fs::set_permissions(&self.path, fs::Permissions::from_mode(0o644))
        };
        update().map_err(|why| self.named(&why))
    }

    fn named(&self, why: &io::Error) -> io::Error {
        io::Error::new(why.kind(), format!("{}: {why}", self.path.display()))
    }
}

fn refuse_retired(record: Option<&HostRecord>, origin: &Origin) -> io::Result<()> {
    match record.and_then(|record| record.successor_of(origin)) {
        None => Ok(()),
        Some(successor) => Err(io::Error::other(format!(
            "{origin} is retired for good, because {} was applied",
            successor.statement.origin
        ))),
    }
}
