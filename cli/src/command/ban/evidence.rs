//! `ban --evidence`: stores evidence against a peer, for the observers to verify.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::Span;
use quorate_attest::shell;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_ops::{files, signing};
use quorate_platform::file;
use quorate_proto::evidence::EVIDENCE_BYTES_MAX;
use quorate_proto::pb::v1::SubmitEvidenceRequest;
use quorate_systems as systems;

use super::BanArgs;
use crate::command::proposal;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::ms_of;
use crate::view::short;

/// The largest answer of a chain's RPC: a block of 100 MiB takes less in JSON.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

/// Reads the evidence in `path`.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fit(path, files::read_at_most(path, ANSWER_BYTES_MAX)?)
}

/// Stores `evidence`, which proposes the ban of `target`, and follows that proposal.
pub(super) async fn submit(
    args: &BanArgs,
    evidence: Vec<u8>,
    session: &Session,
    (charter, cluster, target): (&Charter, &ClusterId, &str),
    env: &Env,
) -> CommandResult {
    let reason = args.reason.as_ref().map(|text| signing::sentence("--reason", text, charter));
    let request = SubmitEvidenceRequest {
        cluster: cluster.to_string(),
        target: target.to_owned(),
        evidence,
        ttl: args.ttl.map(|ttl| Span::from_millis(ms_of(ttl)).into()),
        reason: reason.transpose()?.map(|reason| reason.to_text()).unwrap_or_default(),
    };
    let response = session.client.submit_evidence(request).await?;
    env.printer.print(&response)?;
    let id = response.proposal.map(|proposal| proposal.id).unwrap_or_default();
    let Some(limit) = args.guiding.limit() else {
        let show = String::from(shell::quorate("proposal show").argument(short(&id)));
        env.printer.say(format!("The observers now verify it. For their votes or reasons: {show}"));
        return Ok(Exit::Ok);
    };
    proposal::wait_for(session, &id, limit, env).await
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
