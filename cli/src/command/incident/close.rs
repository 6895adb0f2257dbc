//! `incident show --evidence` and `incident close`. The evidence file is written and verified before the
//! close is signed, because a recovery without evidence is not complete.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::id::{ClusterId, IncidentId};
use quorate_attest::operator_statement::ActKind;
use quorate_attest::shell;
use quorate_ops::checklist::{self, Of};
use quorate_ops::clock;
use quorate_ops::evidence::check::{Checked, Trust, check};
use quorate_ops::evidence::file::File;
use quorate_ops::evidence::gather::{Wanted, gather};
use quorate_ops::evidence::loss::OutcomeLoss;
use quorate_ops::evidence::write::{default_path, write};
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_ops::signing::Signer;
use quorate_proto::pb::v1::SubmitActResponse;
use serde::Serialize;

use crate::args::Mutation;
use crate::command::agent::{ActOf, send_act};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

/// The inputs and the path of the evidence file.
#[derive(Debug, Args)]
pub(crate) struct FileArgs {
    /// The incident
    pub(super) incident: IncidentId,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<ClusterId>,
    /// Path of the evidence file [default: evidence/CLUSTER/INCIDENT.json]
    #[arg(long, value_name = "FILE")]
    pub(super) out: Option<PathBuf>,
    /// Execution record copied from an agent's host, if no coordinator has it; repeatable
    #[arg(long = "record", value_name = "FILE")]
    records: Vec<PathBuf>,
    /// Sign off the missing record of an agent whose host is permanently lost; repeatable
    #[arg(long = "without-record", value_name = "AGENT")]
    without: Vec<String>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

/// Arguments of `incident close`.
#[derive(Debug, Args)]
pub(crate) struct CloseArgs {
    #[command(flatten)]
    file: FileArgs,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// Sign off a closing check that did not pass automatically; `all` for every such check
    #[arg(long = "sign-off", value_name = "CHECK")]
    sign_off: Vec<String>,
    #[command(flatten)]
    mutation: Mutation,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EvidenceFileView {
    incident: String,
    file: PathBuf,
    digest: String,
    decisions: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<OutcomeLoss>,
    without_records: Vec<String>,
    /// The leaf of the close, or `None` if the incident was not closed.
    leaf_index: Option<String>,
    next_steps: Vec<String>,
}

impl View for EvidenceFileView {
    fn draw(&self, paper: &mut Paper) {
        let said = match &self.leaf_index {
            Some(leaf) => format!("✔ {} is closed, leaf {leaf}", self.incident),
            None => format!("✔ the evidence of {} is written and verified", self.incident),
        };
        paper.toned(Tone::Good, said);
        paper.facts(&[
            ("file", self.file.display().to_string()),
            ("digest", self.digest.clone()),
            ("decisions", self.decisions.to_string()),
            ("without the record of", self.without_records.join(" ")),
        ]);
        crate::view::draw_losses(paper, &self.losses);
        paper.steps("Next", &self.next_steps);
    }
}

/// The verified evidence of one incident, not yet written.
struct IncidentEvidence {
    file: File,
    trust: Trust,
    cluster: ClusterId,
    path: PathBuf,
}

async fn gathered(
    session: &Session,
    args: &FileArgs,
    signer: Option<&Signer>,
) -> Result<IncidentEvidence, Failure> {
    let charter = session.charter().await?;
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    let wanted = Wanted {
        cluster: cluster.clone(),
        incident: args.incident.clone(),
        records: args.records.clone(),
        without: args.without.clone(),
        signed_off: signer.map(|signer| signer.name().clone()),
    };
    let (file, known) = gather(session, &wanted).await?;
    let place = || default_path(cluster.as_str(), args.incident.as_str());
    let path = args.out.clone().unwrap_or_else(place);
    Ok(IncidentEvidence { file, trust: Trust::Log(Box::new(known)), cluster, path })
}

fn written(checked: &Checked, path: &Path, leaf_index: Option<u64>) -> EvidenceFileView {
    let missing = checked.file.outcomes().filter(|one| one.signed_off.is_some());
    EvidenceFileView {
        incident: checked.file.incident.clone(),
        file: path.to_owned(),
        digest: checked.digest.to_string(),
        decisions: checked.file.decisions.len(),
        losses: OutcomeLoss::in_file(&checked.file),
        without_records: missing.map(|one| one.agent.clone()).collect(),
        leaf_index: leaf_index.map(|leaf| leaf.to_string()),
        next_steps: vec![
            shell::quorate("log verify")
                .argument(path.display())
                .option("--charter", "charter.leaf")
                .into(),
        ],
    }
}

/// Runs `incident show --evidence`.
pub(super) async fn evidence(args: &FileArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    // A signer is needed only to sign off a missing record.
    let signer = (!args.without.is_empty())
        .then(|| Signer::of(args.key.as_deref(), &session.context))
        .transpose()?;
    let found = gathered(&session, args, signer.as_ref()).await?;
    let checked = write(&found.path, &found.file, &found.trust, clock::now()?)?;
    let mut view = written(&checked, &found.path, None);
    let close = shell::quorate("incident close").argument(&args.incident);
    view.next_steps.push(close.option("--reason", "…").into());
    env.succeed(&view)
}

/// Returns the reason with the signed-off checks. The list of checks comes from the verified log,
/// so a coordinator cannot omit one.
async fn signed_reason(
    session: &Session,
    args: &CloseArgs,
    cluster: &ClusterId,
    trust: &Trust,
) -> Result<String, Failure> {
    let checks = match trust {
        Trust::Log(known) => {
            let (target, closing) = known.checklist();
            let dead = known.history.tombstoned(cluster);
            let charter = known.history.charter();
            let incident = args.file.incident.as_str();
            let of = Of { charter, cluster, dead: &dead, incident, target: &target };
            checklist::of(session, &of, &closing).await?
        }
        Trust::Charter(_) => Vec::new(),
    };
    let bytes_max = session.charter().await?.reason_bytes_max();
    checklist::sign_off(&args.reason, &checks, &args.sign_off, bytes_max)
}

/// Runs `incident close`. After a crash before the act is sent, the file exists and the incident is
/// open; repeating the command completes it.
pub(super) async fn close(args: CloseArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let signer = Signer::of(args.file.key.as_deref(), &session.context)?;
    let IncidentEvidence { file, trust, cluster, path } =
        gathered(&session, &args.file, Some(&signer)).await?;
    // Check the sign-offs before anything is written.
    let reason = signed_reason(&session, &args, &cluster, &trust).await?;
    let now = clock::now()?;
    let checked = if args.mutation.dry_run {
        check(&file.to_bytes()?, &trust, now)?
    } else {
        write(&path, &file, &trust, now)?
    };
    let act = ActOf {
        cluster: Some(cluster.to_string()),
        act: ActKind::Close,
        subject: args.file.incident.to_string(),
        evidence: vec![checked.digest],
        reason,
        key: args.file.key,
    };
    let answer: SubmitActResponse = send_act(&session, act, &args.mutation).await?;
    if args.mutation.dry_run {
        return env.succeed(&answer);
    }
    env.succeed(&written(&checked, &path, answer.leaf_index))
}
