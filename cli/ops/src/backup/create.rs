//! Writes a backup from running coordinators.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::Digest;
use quorate_coordinator::{Config, storage::records};
use quorate_platform::file;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::GetCheckpointRequest;
use zeroize::Zeroizing;

use super::check::{Checker, Summary};
use super::format::{Kind, SECTION_BYTES_MAX, StagedFile, Writer};
use super::{OnProgress, Progress, Stage};
use crate::audit;
use crate::failure::{Failure, chain};
use crate::session::Session;

/// The size at which a piece of the log is written.
const PIECE_BYTES: usize = 256 << 10;

/// The options of a backup.
#[derive(Debug, Clone)]
pub struct Request {
    /// The file to create; `-` is standard output.
    pub out: PathBuf,
    /// The charter that the log must hold.
    pub pinned: Option<Charter>,
    /// The configuration of a coordinator on this host, whose files are added.
    pub config: Option<PathBuf>,
    /// Whether that coordinator's private TLS key is added too.
    pub with_keys: bool,
}

/// Backs up the log as of its latest certified head. The file appears only once it is verified.
///
/// # Errors
/// The file exists or cannot be written, no coordinator answers, or the log does not verify.
pub async fn create(
    session: &Session,
    request: &Request,
    progress: OnProgress<'_>,
) -> Result<Summary, Failure> {
    let path = &request.out;
    if path.as_os_str() == "-" {
        return write(session, request, io::stdout(), progress).await;
    }
    refuse_existing(path)?;
    let temporary = path.with_added_extension(format!("partial-{}", std::process::id()));
    let staged = StagedFile::create(temporary)?;
    let summary = write(session, request, &staged.file, progress).await?;
    refuse_existing(path)?;
    staged.commit(path).map_err(|error| Failure::file(path, error))?;
    Ok(summary)
}

fn refuse_existing(path: &Path) -> Result<(), Failure> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    Err(Failure::exists(path, "already exists and is not overwritten").help("name a new file"))
}

/// A backup that is being written. Every section is verified first.
struct Output<'a, W: Write> {
    path: &'a Path,
    writer: Writer<BufWriter<W>>,
    checker: Checker,
}

impl<W: Write> Output<'_, W> {
    fn add(&mut self, kind: Kind, bytes: &[u8]) -> Result<(), Failure> {
        self.checker.take(kind, bytes).map_err(|why| {
            Failure::unverified(format!("cannot back up the coordinator's state: {why}"))
                .help("name another coordinator with --endpoints")
        })?;
        self.writer.section(kind, bytes).map_err(|error| Failure::file(self.path, error))
    }
}

async fn write(
    session: &Session,
    request: &Request,
    out: impl Write,
    progress: OnProgress<'_>,
) -> Result<Summary, Failure> {
    let path = request.out.as_path();
    let config = request.config.as_deref().map(load).transpose()?;
    let files = match request.config.as_deref().zip(config.as_ref()) {
        Some((at, config)) => read_files(at, config, request.with_keys)?,
        None => Vec::new(),
    };
    let writer = Writer::start(BufWriter::new(out)).map_err(|error| Failure::file(path, error))?;
    let mut output = Output { path, writer, checker: Checker::new() };
    add_log(session, &mut output, progress).await?;
    let data_dir = config.as_ref().map(|config| config.data_dir.as_path());
    add_records(session, data_dir, &mut output, progress).await?;
    for (kind, bytes) in &files {
        output.add(*kind, bytes)?;
    }
    // Verified before the end line is written, so that a pipe never receives a complete bad backup.
    let Output { writer, checker, .. } = output;
    let verified = checker.finish(path, request.pinned.as_ref().as_slice(), writer.checksum())?;
    writer.finish().map_err(|error| Failure::file(path, error))?;
    Ok(verified.summary)
}

async fn add_log(
    session: &Session,
    output: &mut Output<'_, impl Write>,
    progress: OnProgress<'_>,
) -> Result<(), Failure> {
    let request = GetCheckpointRequest { size: 0, consistency: session.consistency };
    let total = session.client.get_checkpoint(request).await?.head.map_or(0, |head| head.size);
    let mut piece = Vec::new();
    let size = audit::export_to(session, &mut |bytes| {
        piece.extend_from_slice(bytes);
        if piece.len() >= PIECE_BYTES {
            output.add(Kind::Log, &std::mem::take(&mut piece))?;
            let done = output.checker.leaves;
            progress(Progress { stage: Stage::Leaves, done, total: total.max(done) });
        }
        Ok(())
    })
    .await?;
    output.add(Kind::Log, &piece)?;
    progress(Progress { stage: Stage::Leaves, done: size, total: size });
    Ok(())
}

async fn add_records(
    session: &Session,
    data_dir: Option<&Path>,
    output: &mut Output<'_, impl Write>,
    progress: OnProgress<'_>,
) -> Result<(), Failure> {
    let named = output.checker.named.clone();
    let total = named.len() as u64;
    let mut is_restricted = false;
    for (done, (kind, candidates)) in (1..).zip(named) {
        let local = |digest| read_local(data_dir?, kind, digest);
        let mut found = candidates.iter().find_map(local);
        if found.is_none() {
            if !std::mem::replace(&mut is_restricted, true) {
                skip_unreachable(session).await;
            }
            found = fetch(session, kind, &candidates).await?;
        }
        if let Some(bytes) = found {
            output.add(kind, &bytes)?;
        }
        progress(Progress { stage: Stage::Records, done, total });
    }
    Ok(())
}

/// Returns the path of a record or of evidence in a coordinator's data directory.
pub(super) fn stored_at(data_dir: &Path, kind: Kind, digest: &Digest) -> PathBuf {
    if kind == Kind::Evidence {
        records::evidence_path(data_dir, digest)
    } else {
        records::record_path(data_dir, digest)
    }
}

/// Reads the copy on this host, if it is readable and intact.
pub(super) fn read_local(data_dir: &Path, kind: Kind, digest: &Digest) -> Option<Vec<u8>> {
    let bytes = file::read(stored_at(data_dir, kind, digest), SECTION_BYTES_MAX).ok()?;
    (Digest::of(&bytes) == *digest).then_some(bytes)
}

/// Excludes coordinators that do not answer, since each lookup that fails would wait for them.
async fn skip_unreachable(session: &Session) {
    let answers = session.client.status_everywhere().await;
    let up: Vec<u64> = answers.iter().filter(|(_, it)| it.is_ok()).map(|(id, _)| *id).collect();
    if !up.is_empty() {
        session.client.restrict(|id| up.contains(&id));
    }
}

/// Returns the first candidate that a coordinator holds.
async fn fetch(
    session: &Session,
    kind: Kind,
    candidates: &[Digest],
) -> Result<Option<Vec<u8>>, Failure> {
    let mut failed = None;
    for digest in candidates {
        let answer = if kind == Kind::Evidence {
            session.client.get_evidence(digest).await
        } else {
            session.client.get_record(digest).await
        };
        match answer {
            Ok(bytes) => return Ok(Some(bytes)),
            Err(error)
                if error.problem().is_some_and(|it| it.code() == ErrorCode::UnknownRecord) => {}
            Err(error) => failed = Some(error),
        }
    }
    failed.map_or(Ok(None), |error| Err(error.into()))
}

pub(super) fn load(path: &Path) -> Result<Config, Failure> {
    Config::load(path).map_err(|error| Failure::config(chain(&error)))
}

/// Returns the files that a configuration names, except for the cosigning key.
pub(super) fn named_files(config: &Config) -> [(Kind, &Path); 4] {
    [
        (Kind::Charter, &config.charter),
        (Kind::Certificate, &config.tls.certificate),
        (Kind::Authority, &config.tls.ca),
        (Kind::TlsKey, &config.tls.key),
    ]
}

type HostFile = (Kind, Zeroizing<Vec<u8>>);

fn read_files(at: &Path, config: &Config, with_keys: bool) -> Result<Vec<HostFile>, Failure> {
    let all = std::iter::once((Kind::Config, at)).chain(named_files(config));
    let read = |(kind, path): (Kind, &Path)| {
        let bytes = file::read(path, SECTION_BYTES_MAX);
        let bytes = Zeroizing::new(bytes.map_err(|error| Failure::file(path, error))?);
        // A certificate and its key may share one file.
        if !with_keys && bytes.windows(11).any(|window| window == b"PRIVATE KEY") {
            return Err(Failure::usage(format!("{} holds a private key", path.display()))
                .help("move the key to a file of its own, or add --with-keys"));
        }
        Ok((kind, bytes))
    };
    all.filter(|(kind, _)| with_keys || *kind != Kind::TlsKey).map(read).collect()
}
