//! The steps on a new host: `join request` and `join accept`.

use std::path::{Path, PathBuf};

use quorate_attest::id::NetworkName;
use quorate_attest::shell;
use quorate_platform::file;
use quorate_platform::identity::Role;

use super::Options;
use super::online_host::NewHost;
use super::reporter::Reporter;
use crate::deployment::HostPort;
use crate::failure::exit::CommandResult;
use crate::failure::{Failure, LocalReason};
use crate::guide::console::Console;
use crate::guide::newcomer;
use crate::guide::report::{Next, Place};
use crate::join::{self, Accepted, MemberName, Request};

/// The file that completes a new host's directory.
const AGENT_FILE: &str = "agent/agent.toml";

/// Makes the request unless it exists, and accepts its grant once that is here.
pub(super) async fn run(
    agent: &(MemberName, Option<HostPort>),
    args: &Options,
    reporter: &mut Reporter<'_>,
    console: &dyn Console,
) -> CommandResult {
    let member = agent.0.member.as_str();
    let directory = args.into.clone().unwrap_or_else(|| PathBuf::from(format!("quorate-{member}")));
    let pin = args.growth.pin.ok_or_else(|| Failure::usage("--join needs --pin"))?;
    let host = NewHost { agent, args, directory: &directory, pin, console };
    Box::pin(host.run(reporter)).await
}

/// Returns this host's request, which is made unless `directory` has its keys.
pub(super) fn request(
    agent: &(MemberName, Option<HostPort>),
    args: &Options,
    directory: &Path,
    path: &Path,
) -> Result<Request, Failure> {
    let (mut name, address) = agent.clone();
    name.cluster = name.cluster.or_else(|| args.cluster.clone());
    let roles = newcomer::roles((args.coordinator.clone(), None), (Some((name, address)), None))?;
    if path.exists() && directory.join("agent").exists() {
        let made = Request::read_file(path)?;
        let is_same = |network: &NetworkName| {
            made.network() == network
                && made.coordinator() == roles.coordinator.as_ref()
                && made.agent().is_some_and(|it| it.address == agent.1)
        };
        if args.network.as_ref().is_none_or(is_same) {
            return Ok(made);
        }
        let message = format!("{} asks for: {}", path.display(), made.roles().join(", "));
        return Err(Failure::usage(message).help(
            "repeat the first command to go on with it, or add --into NEW_DIR to make new keys",
        ));
    }
    let network = args.network.as_ref().ok_or_else(|| {
        Failure::usage(format!("there is no {} with its keys in {}", path.display(), directory.display()))
            .help("run this where the request was made, with the same --into; for a new one, add --network")
    })?;
    match join::request(directory, network, &roles, path) {
        Ok((request, _)) => Ok(request),
        Err(failure)
            if failure.reason == LocalReason::FileExists.word() && !join::is_other_file(path) =>
        {
            Err(failure.help("name another directory with --into"))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the steps for the daemons that get their certificates from another authority.
pub(super) fn certificates(accepted: &Accepted, member: &str) -> Vec<Next> {
    let mut steps = Vec::new();
    for joined in &accepted.roles {
        let folder = file::parent(&joined.config).display();
        if !joined.is_certified {
            let why =
                format!("Have your authority sign {folder}/tls.csr, and install the certificate:");
            let line = shell::quorate("tls install").argument(&folder).argument("CERTIFICATE");
            let install = Next::new(Place::NewHost, Some(member), &why, &line.option("--ca", "CA"));
            steps.push(install.with_placeholders(&["CERTIFICATE", "CA"]));
        }
    }
    steps
}

/// Returns whether the member has a unit. Only the installation puts the gate into that.
pub(super) fn has_unit(directory: &Path) -> bool {
    let agent = quorate_node::Config::document::<serde_json::Value>(&directory.join(AGENT_FILE));
    agent.is_ok_and(|it| it.pointer("/adapter/systemd").is_some())
}

/// Returns the steps that start the accepted daemons.
pub(super) fn daemons(accepted: &Accepted, member: &str, directory: &Path) -> Vec<Next> {
    let (mut steps, mut by_hand) = (certificates(accepted, member), Vec::new());
    for joined in &accepted.roles {
        let role = joined.identity.role();
        let line =
            shell::quorate(if role == Role::Coordinator { "coordinator run" } else { "agent run" });
        let line = line.option("--config", joined.config.display());
        by_hand.push(Next::new(Place::NewHost, Some(member), &format!("Start the {role}:"), &line));
    }
    let has_unit = has_unit(directory);
    let why = if has_unit {
        "With the member's package installed and configured, this installs and starts the services:"
    } else {
        steps.extend(by_hand);
        "Or install and start them as services instead:"
    };
    let directory = directory.display().to_string();
    let words = ["sudo", "quorate-install", "host", directory.as_str()].map(str::to_owned);
    steps.push(
        Next::of_words(Place::NewHost, Some(member), why, words.to_vec()).optional(!has_unit),
    );
    steps
}
