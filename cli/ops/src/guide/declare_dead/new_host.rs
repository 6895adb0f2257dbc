//! The steps on a new host: `join request` and `join accept`.

use std::path::{Path, PathBuf};

use quorate_attest::id::NetworkName;
use quorate_attest::shell;
use quorate_platform::file;
use quorate_platform::identity::Role;

use super::attested::Attested;
use super::online_host::NewHost;
use super::reporter::{Reporter, Turn};
use super::{Options, here};
use crate::deployment::HostPort;
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::guide::console::Console;
use crate::guide::newcomer;
use crate::guide::report::{Next, Place};
use crate::join::{self, Accepted, Grant, MemberName, Request};

/// The file that completes a new host's directory.
const AGENT_FILE: &str = "agent/agent.toml";

pub(super) fn request_file(member: &str) -> String {
    format!("{member}.request")
}

pub(super) fn grant_file(member: &str) -> String {
    format!("{member}.grant")
}

/// Makes the request unless it exists, and accepts its grant once that is here.
pub(super) async fn run(
    agent: &(MemberName, Option<HostPort>),
    args: &Options,
    reporter: &mut Reporter<'_>,
    console: &dyn Console,
) -> CommandResult {
    let member = agent.0.member.as_str();
    let directory = args.into.clone().unwrap_or_else(|| PathBuf::from(format!("quorate-{member}")));
    if let Some(pin) = args.growth.pin {
        let host = NewHost { agent, args, directory: &directory, pin, console };
        return Box::pin(host.run(reporter)).await;
    }
    let request = request(agent, args, &directory, &here().join(request_file(member)))?;
    let path = here().join(grant_file(member));
    let grant = loop {
        match path.exists().then(|| Grant::read(&path)) {
            Some(Ok(grant)) if grant.answers(&request) => break grant,
            Some(Ok(_)) => reporter.note(format!("{} answers another request", path.display())),
            Some(Err(failure)) if reporter.waits() => reporter.note_damage(&failure),
            Some(Err(failure)) => return Err(failure),
            None => {}
        }
        let summary = format!(
            "{} asks for: {}. Its fingerprint is {}.\nThis host then needs {} from the operator.",
            request_file(member),
            request.roles().join(", "),
            request.fingerprint(),
            path.display()
        );
        let why = "Once the requests of all new hosts are there, this approves them. Add \
                   `--deployment DIR` if the directory from `quorate init`, with ca.key, is elsewhere:";
        let next = Next::new(Place::Operator, None, why, &reporter.line());
        // The report that led here has named that step already.
        let next =
            next.with_files([request_file(member)]).answered(reporter.answers(&Attested::NONE));
        let handed =
            reporter.hand_over(("requested", summary), vec![next.optional(true)], Exit::Ok);
        if let Turn::End(exit) = handed.await? {
            return Ok(exit);
        }
    };
    let had_joined = directory.join(AGENT_FILE).exists();
    if !had_joined && !grant.is_pinned() {
        let accept = shell::quorate("join accept").argument(directory.display());
        let accept = accept.argument(path.display());
        let message = "the operators have not signed this grant's commands in the charter";
        return Err(Failure::local(LocalReason::NotConfirmed, message).help(format!(
            "read them with `{accept} --dry-run`, accept them without that flag, and repeat this command"
        )));
    }
    let accepted = join::accept(&directory, &grant)?;
    let mut summary = vec![format!(
        "This host has joined by the grant {}.\nA grant holds the commands that the daemons run, so \
         start them only if the operator's run has printed the same fingerprint.",
        grant.fingerprint()
    )];
    if had_joined {
        summary.push(format!(
            "{} was complete before this run. If {member} has lost its host since, add --into NEW_DIR.",
            directory.display()
        ));
    }
    summary.extend(accepted.warnings.iter().map(|warning| format!("warning: {warning}")));
    summary.extend(newcomer::carry_over(&accepted.roles));
    let next = daemons(&accepted, member, &directory);
    reporter.end(("accepted", summary.join("\n")), next, Exit::Ok)?;
    Ok(Exit::Ok)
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
