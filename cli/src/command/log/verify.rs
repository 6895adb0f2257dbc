//! `log verify`: verifies the coordinators' log, or offline an export, a backup, a certificate or an evidence file.

mod evidence;

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::export::{self, Root, VerifiedExport};
use quorate_attest::id::CharterId;
use quorate_attest::leaf::{Leaf, LeafKind};
use quorate_attest::run::values_of;
use quorate_ops::evidence::file::{FILE_BYTES_MAX, File};
use quorate_ops::failure::Failure;
use quorate_ops::files::read_charter;
use quorate_ops::{audit, backup};
use serde::Serialize;

use super::replay::{self, ReplayArgs};
use crate::command::backup::{BackupView, progress};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};
use crate::view::act_words;

/// The start of a tlog-proof file.
const PROOF_HEADER: &[u8] = b"c2sp.org/tlog-proof@v1\n";
/// The advice for a file of no known kind.
const KNOWN_FILES: &str =
    "name an export, a backup, a certificate or an evidence file, decompressed and decrypted";

/// Arguments of `log verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// An export (`quorate log export`), a backup, a certificate (a tlog-proof file), or an evidence file; - is
    /// standard input [default: the log that the coordinators serve]
    file: Option<PathBuf>,
    /// The charter you trust [default: the context's]; without one, an export or a backup is checked only for
    /// internal consistency
    #[arg(long, value_name = "FILE")]
    charter: Option<PathBuf>,
    /// Take later charters from this export; for an evidence file, also check omissions and its close
    #[arg(long, value_name = "EXPORT", requires = "file")]
    log: Option<PathBuf>,
    #[command(flatten)]
    replay: ReplayArgs,
}

impl VerifyArgs {
    pub(in crate::command) const fn replays(&self) -> bool {
        self.replay.replay
    }
}

/// Whether the user supplied the root of trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Trust {
    Pinned,
    NotPinned,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogView {
    verified: bool,
    trust: Trust,
    origin: String,
    #[serde(serialize_with = "crate::output::value::text")]
    epoch: u64,
    charter: String,
    #[serde(serialize_with = "crate::output::value::text")]
    size: u64,
    root: String,
    cosigned_by: Vec<String>,
    #[serde(serialize_with = "crate::output::value::instant")]
    as_of: u64,
    decisions: usize,
    voids: usize,
    outcomes: usize,
    evidence: usize,
    /// The last decision of a served log.
    #[serde(skip_serializing_if = "Option::is_none")]
    newest: Option<Newest>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Newest {
    #[serde(serialize_with = "crate::output::value::text")]
    leaf_index: u64,
    kind: String,
    target: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    values: BTreeMap<String, String>,
    approved_by: Vec<String>,
}

impl Newest {
    fn words(&self) -> String {
        let Self { leaf_index, kind, target, values, approved_by } = self;
        let act = act_words(kind, target, values);
        format!("{act} at leaf {leaf_index}, approved by {}", approved_by.join(" "))
    }
}

impl View for LogView {
    fn draw(&self, paper: &mut Paper) {
        let good = match self.trust {
            Trust::Pinned => paper.tone(Tone::Good, "✔ verified against the pinned charter"),
            Trust::NotPinned => {
                paper.tone(Tone::Warn, "◐ consistent, charter not pinned: --charter FILE")
            }
        };
        paper.line(good);
        paper.facts(&[
            ("origin", self.origin.clone()),
            ("charter", format!("epoch {}, {}", self.epoch, self.charter)),
            ("leaves", self.size.to_string()),
            ("root", self.root.clone()),
            ("cosigned by", self.cosigned_by.join(" ")),
            ("as of", paper.time(self.as_of)),
            (
                "contains",
                format!(
                    "{} decisions, {} outcomes, {} voids, {} equivocations",
                    self.decisions, self.outcomes, self.voids, self.evidence
                ),
            ),
            ("newest", self.newest.as_ref().map(Newest::words).unwrap_or_default()),
        ]);
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CertificateView {
    verified: bool,
    trust: Trust,
    origin: String,
    cluster: String,
    token: String,
    kind: String,
    target: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    values: BTreeMap<String, String>,
    proposal: String,
    #[serde(serialize_with = "crate::output::value::text")]
    leaf_index: u64,
    #[serde(serialize_with = "crate::output::value::text")]
    size: u64,
    approved_by: Vec<String>,
    have: u32,
    need: u32,
    cosigned_by: Vec<String>,
    /// Steps 7 to 12 need an agent's stored state and its clock.
    not_checked: &'static str,
}

impl View for CertificateView {
    fn draw(&self, paper: &mut Paper) {
        paper.toned(Tone::Good, "✔ verified against the pinned charter");
        paper.facts(&[
            ("decision", format!("token {} of {}", self.token, self.cluster)),
            ("act", act_words(&self.kind, &self.target, &self.values)),
            ("proposal", self.proposal.clone()),
            ("votes", format!("{}/{}: {}", self.have, self.need, self.approved_by.join(" "))),
            ("leaf", format!("{} of {}", self.leaf_index, self.size)),
            ("cosigned by", self.cosigned_by.join(" ")),
            ("not checked", self.not_checked.to_owned()),
        ]);
    }
}

/// Verifies the named file or the served log. A fault is reported with exit code 3.
pub(super) async fn run(args: &VerifyArgs, env: &Env) -> CommandResult {
    match &args.file {
        Some(path) => Box::pin(saved(path, args, env)).await,
        None => Box::pin(served(args, env)).await,
    }
}

async fn served(args: &VerifyArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let root = match args.charter.as_ref().or(session.context.charter.as_ref()) {
        Some(path) => Root::Pinned(read_charter(path)?.id()),
        None => Root::OwnCharter,
    };
    let (mut counts, mut newest) = (Counts::default(), None);
    let verified = audit::verify_served(&session, root, |index, leaf| {
        counts.note(leaf.kind());
        if let Leaf::Decision(decision) = &**leaf {
            let voters = decision.votes.lines.iter().map(|line| crate::view::last(&line.name));
            newest = Some(Newest {
                leaf_index: index.get(),
                kind: decision.proposal.kind.to_string(),
                target: decision.proposal.target.to_string(),
                values: values_of(&decision.proposal.param),
                approved_by: voters.map(str::to_owned).collect(),
            });
        }
    })
    .await?;
    env.succeed(&LogView { newest, ..log_view(&verified, root, &counts) })
}

async fn saved(path: &Path, args: &VerifyArgs, env: &Env) -> CommandResult {
    let charter = match super::pinned(args.charter.as_ref(), env)? {
        Some(path) => Some(read_charter(&path)?),
        None => None,
    };
    let mut file = audit::open(path)?;
    let root = charter.as_ref().map_or(Root::OwnCharter, |charter| Root::Pinned(charter.id()));
    if args.replays() {
        return replay::run(&args.replay, (file, path), root, env).await;
    }
    let mut begin = Vec::new();
    let read = file.by_ref().take(PROOF_HEADER.len() as u64).read_to_end(&mut begin);
    read.map_err(|error| Failure::file(path, error))?;
    if begin == PROOF_HEADER {
        let charter = charter.ok_or_else(|| {
            Failure::usage(
                "a certificate can be verified only against a charter; add --charter FILE",
            )
        })?;
        let mut bytes = begin;
        let limit = quorate_attest::proof::MAX_PROOF_FILE_BYTES as u64 + 1;
        file.take(limit).read_to_end(&mut bytes).map_err(|error| Failure::file(path, error))?;
        return env.succeed(&certificate(&bytes, charter, args.log.as_deref())?);
    }
    if File::begins(&begin) {
        let charter = charter.ok_or_else(|| {
            Failure::usage(
                "an evidence file can be verified only against a charter; add --charter FILE",
            )
        })?;
        let bytes = quorate_platform::file::read_from(begin.as_slice().chain(file), FILE_BYTES_MAX)
            .map_err(|error| Failure::file(path, error))?;
        return env.succeed(&evidence::verify(&bytes, charter, args.log.as_deref())?);
    }
    if args.log.is_some() {
        return Err(Failure::usage("--log applies only to certificates and evidence files"));
    }
    if backup::begins(&begin) {
        let whole = Box::new(Cursor::new(begin).chain(file));
        let summary = backup::verify(whole, path, charter.as_ref(), &mut progress(env.printer))?;
        return env.succeed(&BackupView::of(path, summary));
    }
    let mut counts = Counts::default();
    let verified =
        audit::verify_export(file, &begin, path, root, |_, leaf| counts.note(leaf.kind()));
    let verified = verified.map_err(|failure| {
        if begin.starts_with(export::HEADER.as_bytes()) {
            failure
        } else {
            failure.help(KNOWN_FILES)
        }
    })?;
    env.succeed(&log_view(&verified, root, &counts))
}

/// The numbers of leaves in an export, by kind.
#[derive(Debug, Default)]
struct Counts {
    decisions: usize,
    voids: usize,
    outcomes: usize,
    evidence: usize,
}

impl Counts {
    fn note(&mut self, kind: LeafKind) {
        match kind {
            LeafKind::Decision => self.decisions += 1,
            LeafKind::Void => self.voids += 1,
            LeafKind::Outcome => self.outcomes += 1,
            LeafKind::Evidence => self.evidence += 1,
            LeafKind::Charter
            | LeafKind::Override
            | LeafKind::Pause
            | LeafKind::Act
            | LeafKind::Incarnation => {}
        }
    }
}

fn log_view(verified: &VerifiedExport, root: Root, counts: &Counts) -> LogView {
    let history = &verified.history;
    let charter: CharterId = history.charter_id();
    LogView {
        verified: true,
        trust: match root {
            Root::Pinned(_) => Trust::Pinned,
            Root::OwnCharter => Trust::NotPinned,
        },
        origin: history.origin().to_string(),
        epoch: history.charter().epoch.get(),
        charter: charter.to_string(),
        size: history.size().get(),
        root: crate::view::hex(history.root().as_bytes()),
        cosigned_by: verified
            .head
            .cosigned()
            .keys()
            .map(|name| crate::view::last(name.as_str()).to_owned())
            .collect(),
        as_of: verified.head.as_of().get().saturating_mul(1_000),
        decisions: counts.decisions,
        voids: counts.voids,
        outcomes: counts.outcomes,
        evidence: counts.evidence,
        newest: None,
    }
}

fn certificate(
    bytes: &[u8],
    charter: Charter,
    log: Option<&Path>,
) -> Result<CertificateView, Failure> {
    let verified = match log {
        Some(log) => audit::verify_certificate_in(bytes, &charter, log)?,
        None => audit::verify_certificate(bytes, charter)?,
    };
    let decision = &verified.decision;
    let last = |name: &quorate_attest::id::KeyName| crate::view::last(name.as_str()).to_owned();
    Ok(CertificateView {
        verified: true,
        trust: Trust::Pinned,
        origin: decision.origin.to_string(),
        cluster: decision.cluster.to_string(),
        token: verified.token.to_string(),
        kind: decision.proposal.kind.to_string(),
        target: decision.proposal.target.to_string(),
        values: values_of(&decision.proposal.param),
        proposal: decision.proposal.id().to_string(),
        leaf_index: verified.index.get(),
        size: verified.head.checkpoint.size.get(),
        approved_by: decision
            .votes
            .lines
            .iter()
            .map(|line| crate::view::last(&line.name).to_owned())
            .collect(),
        have: verified.tally.as_ref().map_or(0, |tally| tally.have),
        need: verified.tally.as_ref().map_or(0, |tally| tally.need),
        cosigned_by: verified.verified.cosigned().keys().map(last).collect(),
        not_checked: "whether it may be started now: that takes the newest log and a clock",
    })
}
