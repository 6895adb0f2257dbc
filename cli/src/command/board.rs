//! `quorate board`: serves the web board on loopback, with the caller's identity.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use quorate_coordinator::api::board;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::files::read_charter;
use serde::Serialize;
use tokio::net::TcpListener;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};

/// Arguments of `board`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate board
  quorate board --listen 127.0.0.1:8080 --charter prod/charter.leaf

The board is read-only and needs no quorum. It runs until Ctrl-C. Only you and root can read it.")]
pub(crate) struct BoardArgs {
    /// The loopback address to serve on; port 0 picks a free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7780", value_parser = loopback)]
    listen: SocketAddr,
    /// The charter you trust, against which decisions are verified [default: the context's]
    #[arg(long, value_name = "FILE")]
    charter: Option<PathBuf>,
    /// Also answer for this host name, such as that of your own reverse proxy
    #[arg(long = "allow-host", value_name = "NAME", value_parser = host_name)]
    hosts: Vec<String>,
    /// Also serve this user of this host, such as that of your own reverse proxy
    #[arg(long = "allow-uid", value_name = "UID")]
    users: Vec<u32>,
}

fn loopback(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr = text.parse().map_err(|_| "write it as 127.0.0.1:PORT")?;
    if address.ip().is_loopback() {
        return Ok(address);
    }
    Err("the board knows only the users of this host, so it listens on loopback only; reach it from elsewhere through \
         `ssh -L` or a reverse proxy"
        .to_owned())
}

fn host_name(text: &str) -> Result<String, String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if !text.is_empty() && text.chars().all(is_name) {
        return Ok(text.to_owned());
    }
    Err("write only the host name, without a scheme or a port".to_owned())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BoardView {
    url: String,
    pinned_charter: Option<String>,
}

impl View for BoardView {
    fn draw(&self, paper: &mut Paper) {
        let unpinned = "none, so nothing is verified; add --charter FILE";
        paper.facts(&[
            ("board", self.url.clone()),
            ("pinned charter", self.pinned_charter.as_deref().unwrap_or(unpinned).to_owned()),
        ]);
    }
}

/// Serves the board until the process is interrupted.
pub(crate) async fn run(args: BoardArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let mut options = board::Options::default();
    if let Some(path) = args.charter.or(session.context.charter) {
        options.pin = Some(read_charter(&path)?);
    }
    (options.contexts, options.hosts) = (session.context.contexts, args.hosts);
    options.users = args.users;
    let failed = |error: std::io::Error| {
        let message = format!("cannot serve the board on {}: {error}", args.listen);
        Failure::local(LocalReason::ServerFailed, message)
            .help("choose another port, for example with --listen 127.0.0.1:0")
    };
    let listener = TcpListener::bind(args.listen).await.map_err(failed)?;
    env.printer.print(&BoardView {
        url: format!("http://{}/", listener.local_addr().map_err(failed)?),
        pinned_charter: options.pin.as_ref().map(|charter| charter.id().to_string()),
    })?;
    env.printer.say("Press Ctrl-C to stop.");
    board::serve(listener, session.client, options).await.map_err(failed)?;
    Ok(Exit::Ok)
}
