//! `quorate demo adapter`: the program behind `[adapter.exec]` and `[evidence]`, as a user would write
//! it for their own system. It reads one JSON request and prints one JSON answer.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use clap::Args;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_platform::file;
use quorate_platform::wait::Wait;
use serde::Deserialize;
use serde_json::{Value, json};

use super::replica::{Status, Vote, read_blocks};
use super::server::{put, status};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// The longest wait for a new block after an action.
const VERIFY: Duration = Duration::from_secs(60);

/// Arguments of `demo adapter`.
#[derive(Debug, Args)]
pub(crate) struct AdapterArgs {
    /// Address of the member on this host
    #[arg(long)]
    member: SocketAddr,
    /// Its data directory
    #[arg(long)]
    data: PathBuf,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Request {
    call: String,
    kind: String,
    target: String,
    params: Vec<(String, Vec<String>)>,
    /// The answer of `prepare`, handed back to `execute` and `verify`.
    witness: Value,
    /// The evidence, in Base64.
    content: Option<String>,
}

impl Request {
    fn witnessed(&self, name: &str) -> Result<usize, String> {
        let number = self.witness[name].as_str().and_then(|text| text.parse().ok());
        number.ok_or_else(|| format!("the witness has no {name}"))
    }
}

/// Answers the request on standard input.
pub(crate) fn run(args: &AdapterArgs, env: &Env) -> CommandResult {
    let failed = |why: String| Failure::local(LocalReason::DemoFailed, why);
    let input = file::read_from(std::io::stdin(), file::TEXT_BYTES_MAX);
    let input = input.map_err(|why| failed(format!("standard input: {why}")))?;
    let request =
        serde_json::from_slice(&input).map_err(|why| failed(format!("request: {why}")))?;
    crate::env::block_on(async {
        let answer = answer(args, &request).await.map_err(failed)?;
        env.printer.raw(answer.to_string().as_bytes())?;
        Ok(Exit::Ok)
    })
}

async fn answer(args: &AdapterArgs, request: &Request) -> Result<Value, String> {
    if request.call == "read_disk" {
        let blocks = read_blocks(&args.data).map_err(|why| why.to_string())?;
        return Ok(json!({ "role": "none", "position": blocks.len() }));
    }
    let now = status(args.member).await?;
    let primary = format!("member:{}", now.primary);
    let height = now.height.to_string();
    Ok(match (request.call.as_str(), request.kind.as_str()) {
        ("position", _) => json!({ "position": now.height }),
        // Members take turns, and with a quorum the chain may still be stalled.
        ("read", _) => json!({
            "participating": now.has_quorum,
            "serving": (!now.has_quorum).then_some(false),
            "role": "none",
            "position": now.height,
        }),
        ("probe", _) => json!({ "signals": witness(args, &now)? }),
        ("evidence", _) => match double_signed_height(request, &now) {
            Ok(height) => json!({
                "proven": true,
                "offence": format!("{}/height/{height}", request.target),
                "detail": format!("it signed two blocks at height {height}"),
            }),
            Err(why) => json!({ "proven": false, "detail": why }),
        },
        ("find", _) if now.stalled => json!({ "findings": [
            { "signal": "consensus-stalled", "target": primary, "params": { "height": height } },
        ] }),
        ("find", _) => json!({ "findings": [] }),
        ("prepare", "force-view-change") => {
            let fact = format!("{primary} is primary at height {height}");
            let is_named = request.params.contains(&("height".to_owned(), vec![height]));
            let held = now.stalled && is_named && request.target == primary;
            json!({
                "witness": witness(args, &now)?,
                "changes": ["view", "height"],
                "preconditions": [{ "name": "stalled", "held": held, "fact": fact }],
            })
        }
        ("prepare", "declare-dead") => json!({
            "witness": witness(args, &now)?,
            "changes": ["peers", "height"],
            "position": now.height,
            "preconditions": [
                { "name": "no-quorum", "held": !now.has_quorum, "fact": json!(now.peers).to_string() },
            ],
        }),
        ("execute", "force-view-change") => {
            put(args.member, &format!("/view/{}", request.witnessed("view")? + 1)).await?;
            json!({ "answer": "applied" })
        }
        ("verify", _) => verify(args, request, now).await?,
        (call, kind) => return Err(format!("{call} of {kind} is not supported")),
    })
}

fn hash_at(args: &AdapterArgs, height: usize) -> Result<Option<String>, String> {
    let blocks = read_blocks(&args.data).map_err(|why| why.to_string())?;
    Ok(blocks.into_iter().find(|block| block.height == height).map(|block| block.hash))
}

fn witness(args: &AdapterArgs, now: &Status) -> Result<Value, String> {
    Ok(json!({
        "height": now.height.to_string(),
        "hash": hash_at(args, now.height)?,
        "view": now.view.to_string(),
        "peers": now.peers.len().to_string(),
    }))
}

/// An action is effective if the chain grows again and still holds the witnessed block.
async fn verify(args: &AdapterArgs, request: &Request, mut now: Status) -> Result<Value, String> {
    let before = request.witnessed("height")?;
    let wait = Wait::at_most(VERIFY, Duration::from_millis(100));
    while now.height <= before && wait.again().await {
        now = status(args.member).await?;
    }
    let effect = if json!(hash_at(args, before)?) != request.witness["hash"] {
        "harmful"
    } else if now.height > before {
        "effective"
    } else {
        "ineffective"
    };
    let difference = format!("the height was {before} and is {}", now.height);
    Ok(json!({ "effect": effect, "witness": witness(args, &now)?, "difference": difference }))
}

/// Checks that the evidence is two conflicting votes, both signed with the target's key.
fn double_signed_height(request: &Request, now: &Status) -> Result<usize, &'static str> {
    let bytes = request.content.as_deref().and_then(|text| Base64::decode_vec(text).ok());
    let votes = bytes.and_then(|bytes| serde_json::from_slice::<[Vote; 2]>(&bytes).ok());
    let [one, other] = votes.ok_or("the evidence is not a pair of votes")?;
    let key = request.target.strip_prefix("member:").and_then(|member| now.keys.get(member));
    let key = key.ok_or("the target's key is unknown")?;
    if !one.is_signed_by(key) || !other.is_signed_by(key) {
        return Err("the target did not sign both votes");
    }
    one.conflicts_with(&other).then_some(one.height).ok_or("the votes do not conflict")
}
