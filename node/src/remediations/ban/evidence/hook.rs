//! `format = "exec"`: the operator's program verifies evidence, one JSON document in and one out.

use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use quorate_attest::id::{Digest, Word};
use quorate_attest::remediation::Kind;
use quorate_member::host::program::Program;
use serde::Deserialize;
use serde_json::json;

use super::Offence;

#[derive(Deserialize)]
struct Answer {
    proven: bool,
    #[serde(default)]
    offence: String,
    #[serde(default)]
    detail: String,
}

/// Runs the program once. Anything but a readable `proven` with exit code 0 proves nothing.
pub(crate) async fn ask(
    program: &Program,
    target: &Word,
    (digest, content): (&Digest, Option<&[u8]>),
    deadline: Duration,
) -> Result<Offence, String> {
    let request = json!({
        "call": "evidence",
        "kind": Kind::BanPeer.as_str(),
        "target": target.as_str(),
        "digest": digest.to_string(),
        "content": content.map(Base64::encode_string),
    });
    let output = program.with_input(request.to_string()).ask(deadline).await;
    let answer = output.and_then(|it| Ok(serde_json::from_slice::<Answer>(&it.answer()?)?));
    match answer.map_err(|why| format!("evidence.command failed: {why}"))? {
        Answer { proven: false, detail, .. } => Err(format!("the evidence is refused: {detail}")),
        Answer { offence, .. } if offence.is_empty() => {
            Err("evidence.command answered `proven` without an `offence`".to_owned())
        }
        Answer { offence, detail, .. } => Ok(Offence { id: offence, detail }),
    }
}
