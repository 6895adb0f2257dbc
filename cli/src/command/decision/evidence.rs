//! `decision show --evidence`: prints the bytes on which a ban rests.

use quorate_attest::id::Digest;
use quorate_attest::leaf::Leaf;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_proto::pb::v1::View;

use super::{named, one};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Prints the evidence of the decision `name`, or that with the digest `name`.
pub(super) async fn print(session: &Session, name: &str, env: &Env) -> CommandResult {
    let digest = if name.starts_with("sha256:") {
        name.parse().map_err(|why| Failure::usage(format!("digest {name}: {why}")))?
    } else {
        evidence_of(session, name).await?
    };
    env.printer.document(&session.client.get_evidence(&digest).await?)?;
    Ok(Exit::Ok)
}

/// Returns the digest of the one piece of evidence that a decision names.
async fn evidence_of(session: &Session, name: &str) -> Result<Digest, Failure> {
    let of = named(session, name, None).await?;
    let leaf = one(session, of, View::Full).await?.leaf;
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
