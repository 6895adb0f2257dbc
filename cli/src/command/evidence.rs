//! `quorate evidence`: submit evidence against a peer, and read it back.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::{ClusterId, Digest};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::shell;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_ops::{files, signing};
use quorate_platform::file;
use quorate_proto::evidence::EVIDENCE_BYTES_MAX;
use quorate_proto::pb::v1::{SubmitEvidenceRequest, View};
use quorate_systems as systems;

use super::{decision, proposal};
use crate::args::Wait;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::short;

/// The largest answer of a chain's RPC: a block of 100 MiB takes less in JSON.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

/// Verbs of `evidence`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Store evidence and propose a ban; the observers verify it and vote without operators
    #[command(after_help = "\
Examples:
  quorate evidence submit member:n4 commits.txt --wait
  quorate evidence submit member:n2 duplicate-vote.json --ttl 1h --reason 'seen in block 812'")]
    Submit(SubmitArgs),
    /// Print the exact evidence of a decision
    #[command(after_help = "\
Examples:
  quorate evidence get 7 > commits.txt
  quorate evidence get chain/7")]
    Get(GetArgs),
}

/// Arguments of `evidence submit`.
#[derive(Debug, Args)]
pub(crate) struct SubmitArgs {
    /// The peer to ban, such as member:n4
    pub(super) target: String,
    /// The evidence in the format of the agents' `[evidence]` table, up to 64 KiB, or a whole block that holds it; - is standard input
    pub(super) file: PathBuf,
    /// The duration of the ban [default: 24h]
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    pub(super) ttl: Option<Duration>,
    /// The guarded cluster; may be left out where there is one
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<ClusterId>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    pub(super) reason: Option<String>,
    #[command(flatten)]
    pub(super) wait: Wait,
}

/// Arguments of `evidence get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// A decision (NUMBER, CLUSTER/NUMBER or TOKEN), or the evidence's digest (sha256:…)
    #[arg(value_name = "DECISION|DIGEST")]
    name: String,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Submit(args) => Box::pin(submit(&args, env)).await,
        Verb::Get(args) => get(&args, env).await,
    }
}

pub(super) async fn submit(args: &SubmitArgs, env: &Env) -> CommandResult {
    let evidence = fit(&args.file, files::read_at_most(&args.file, ANSWER_BYTES_MAX)?)?;
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    let target = &args.target;
    if charter.members(&cluster).any(|line| line.member.as_str() == target) {
        return Err(Failure::usage(format!("{target} is a member; write member:{target}")));
    }
    let reason = args.reason.as_ref().map(|text| signing::sentence("--reason", text, &charter));
    let millis = |ttl: Duration| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let request = SubmitEvidenceRequest {
        cluster: cluster.to_string(),
        target: target.clone(),
        evidence,
        ttl: args.ttl.map(|ttl| Span::from_millis(millis(ttl)).into()),
        reason: reason.transpose()?.map(|reason| reason.to_text()).unwrap_or_default(),
    };
    let response = session.client.submit_evidence(request).await?;
    env.printer.print(&response)?;
    let id = response.proposal.map(|proposal| proposal.id).unwrap_or_default();
    let Some(limit) = args.wait.span() else {
        let show = String::from(shell::quorate("proposal show").argument(short(&id)));
        env.printer.say(format!("The observers now verify it. For their votes or reasons: {show}"));
        return Ok(Exit::Ok);
    };
    proposal::wait_for(&session, &id, limit, env).await
}

/// Returns what the coordinators are to store: the file as it is, or if that is too large, the evidence
/// in it. The `[evidence]` table need not be that of the cluster's system, so every system is asked.
fn fit(path: &Path, bytes: Vec<u8>) -> Result<Vec<u8>, Failure> {
    let (shown, size) = (path.display(), bytes.len());
    if (1..=EVIDENCE_BYTES_MAX).contains(&size) {
        return Ok(bytes);
    }
    let limit = format!("{shown} has {size} bytes; evidence has 1 to {EVIDENCE_BYTES_MAX}");
    let mut refusal = Failure::usage(&limit).help("submit only the two conflicting messages");
    let is_json = |text: &String| text.trim_start().starts_with(['{', '[']);
    let Some(text) = file::decode(&bytes).ok().filter(is_json) else { return Err(refusal) };
    for system in systems::profiles() {
        let Some(cut) = system.evidence_in(text.as_bytes()) else { continue };
        refusal = match cut {
            Ok((_, 0)) => Failure::usage(format!("{shown} is a block without a double signature"))
                .help("submit the block that has committed the evidence; it is later than the votes"),
            Ok((evidence, _)) if evidence.len() <= EVIDENCE_BYTES_MAX => return Ok(evidence),
            Ok((evidence, pieces)) => Failure::usage(format!(
                "{shown} holds {pieces} pieces of evidence in {} bytes; the limit is {EVIDENCE_BYTES_MAX}",
                evidence.len()
            ))
            .help("submit only one piece against the target"),
            Err(why) => {
                Failure::usage(format!("{limit}; read as an answer of {}, {why}", system.name))
                    .help("submit only the two conflicting messages")
            }
        };
    }
    Err(refusal)
}

async fn get(args: &GetArgs, env: &Env) -> CommandResult {
    let (session, name) = (env.session()?, &args.name);
    let digest = if name.starts_with("sha256:") {
        name.parse().map_err(|why| Failure::usage(format!("digest {name}: {why}")))?
    } else {
        evidence_of(&session, name).await?
    };
    env.printer.document(&session.client.get_evidence(&digest).await?)?;
    Ok(Exit::Ok)
}

/// Returns the digest of the one piece of evidence that a decision names.
async fn evidence_of(session: &Session, name: &str) -> Result<Digest, Failure> {
    let of = decision::named(session, name, None).await?;
    let leaf = decision::one(session, of, View::Full).await?.leaf;
    let Ok(Leaf::Decision(decision)) = Leaf::parse(&leaf) else {
        return Err(Failure::unverified(format!("the leaf of decision {name} cannot be read")));
    };
    match decision.proposal.evidence.as_slice() {
        [digest] => Ok(*digest),
        [] => Err(Failure::usage(format!("decision {name} names no evidence"))),
        several => {
            let digests: Vec<String> = several.iter().map(ToString::to_string).collect();
            let why = format!("decision {name} names several digests: {}", digests.join(" "));
            Err(Failure::usage(why).help("give one of them instead of the decision"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_oversized_json_is_refused_in_the_terms_of_a_system() {
        let refusal = |text: String| fit(Path::new("file"), text.into()).unwrap_err().to_string();
        let digits = "ab".repeat(EVIDENCE_BYTES_MAX);
        let limit =
            format!("file has {} bytes; evidence has 1 to {EVIDENCE_BYTES_MAX}", digits.len());
        let json = refusal(format!(r#"{{"result": {{"tx": "{digits}"}}}}"#));
        assert!(json.contains("; read as an answer of "), "{json}");
        assert_eq!(refusal(digits), limit);
    }
}
