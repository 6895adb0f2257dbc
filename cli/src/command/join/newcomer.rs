//! `join request` and `join accept`, which run on the newcomer's host.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use quorate_attest::id::{Digest, Domain, MemberId, NetworkName};
use quorate_ops::deployment::{HostPort, PORT_DEFAULT, parse_host};
use quorate_ops::failure::Failure;
use quorate_ops::guide::newcomer::{carry_over, roles};
use quorate_ops::join::{self, Grant, Joined, MemberName, Offer};
use quorate_platform::file;
use quorate_platform::identity::Role;
use quorate_proto::shell;
use serde::Serialize;

use super::consent::{self, OfferView};
use super::draw_advice;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};

/// Parties share no secrets, so a coordinator does not copy the others' sinks.
const OWN_SINKS: &str = "A new coordinator pages nobody until you add your own sinks to its \
                         coordinator.toml, which has examples.";

/// Arguments of `join request`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("roles").required(true).multiple(true)))]
pub(crate) struct RequestArgs {
    /// The directory for the folders `coordinator`, `agent` and `operator`
    dir: PathBuf,
    /// The deployment's network, such as example.org/prod
    #[arg(long, value_name = "NAME")]
    network: NetworkName,
    /// Join as a coordinator at this address; its peer port is the next one [default port: 7700]
    #[arg(long, group = "roles", value_name = "HOST[:PORT]", value_parser = parse_coordinator)]
    coordinator: Option<HostPort>,
    /// The member on the coordinator's host [default: that of --agent]
    #[arg(long, requires = "coordinator", value_name = "[CLUSTER/]MEMBER")]
    beside: Option<MemberName>,
    /// Join as this member's agent; give the member's client address if it is new or has changed
    #[arg(long, group = "roles", value_name = "[CLUSTER/]MEMBER[=HOST:PORT]",
        value_parser = parse_agent)]
    agent: Option<(MemberName, Option<HostPort>)>,
    /// The agent's port for the other agents, with a new address [default: unchanged, or the next]
    #[arg(long, requires = "agent", value_name = "PORT",
        value_parser = clap::value_parser!(u16).range(1..))]
    agent_port: Option<u16>,
    /// Join as an operator: a person, or an external validator program that votes through the API
    #[arg(long, visible_alias = "validator", group = "roles", value_name = "NAME")]
    operator: Option<MemberId>,
    /// Use this OpenSSH Ed25519 public key for the operator; ssh-agent must hold its private key
    #[arg(long, requires = "operator", value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Let the operator's key only vote: it cannot veto, pause or amend. Recommended for a program
    #[arg(long, requires = "operator")]
    vote_only: bool,
    /// The organisation that owns these keys, if organisations that do not trust each other share the
    /// deployment. It also creates the party's TLS authority in DIR/authority
    #[arg(long, value_name = "NAME")]
    party: Option<Domain>,
    /// Use the party's existing authority: a folder with its ca.pem, and with ca.key if that is on
    /// this host
    #[arg(long, requires = "party", value_name = "DIR")]
    authority: Option<PathBuf>,
    /// Rename existing folders of these roles; stop their daemons and members first
    #[arg(long)]
    move_aside: bool,
    /// The request to write [default: DIR/join.request]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Arguments of `join accept`.
#[derive(Debug, Args)]
pub(crate) struct AcceptArgs {
    /// The directory of `join request`
    dir: PathBuf,
    /// The grant
    grant: PathBuf,
    /// Refuse a grant with another fingerprint than this one, which the operator saw. An unsigned
    /// grant needs it, except at a founding
    #[arg(long, value_name = "DIGEST")]
    fingerprint: Option<Digest>,
    /// Your own settings for the agent, such as its member's start command; they replace the grant's
    #[arg(long, value_name = "FILE")]
    own: Option<PathBuf>,
    /// Show the settings and their digest, and write nothing
    #[arg(long, conflicts_with = "confirm")]
    dry_run: bool,
    /// Agree to the settings with this digest, which --dry-run prints, instead of at a prompt. Only a
    /// deployment with parties asks
    #[arg(long, value_name = "DIGEST")]
    confirm: Option<Digest>,
}

pub(in crate::command) fn parse_coordinator(text: &str) -> Result<HostPort, String> {
    let address = match parse_host(text) {
        Ok(host) => HostPort { host, port: PORT_DEFAULT },
        Err(_) => text.parse()?,
    };
    if matches!(address.host.as_str(), "0.0.0.0" | "::") {
        return Err("give the address at which the other hosts reach this one".to_owned());
    }
    Ok(address)
}

pub(in crate::command) fn parse_agent(
    text: &str,
) -> Result<(MemberName, Option<HostPort>), String> {
    let (name, address) = text.split_once('=').map_or((text, None), |(a, b)| (a, Some(b)));
    let name = name.parse::<MemberName>().map_err(|error| error.to_string())?;
    Ok((name, address.map(str::parse).transpose()?))
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RequestView {
    request: PathBuf,
    fingerprint: String,
    roles: Vec<String>,
    moved_aside: Vec<PathBuf>,
    next_steps: Vec<String>,
    #[serde(skip)]
    heading: &'static str,
}

impl View for RequestView {
    fn draw(&self, paper: &mut Paper) {
        let mut facts = vec![
            ("request", self.request.display().to_string()),
            ("fingerprint", self.fingerprint.clone()),
        ];
        facts.extend(self.roles.iter().map(|role| ("role", role.clone())));
        facts.extend(self.moved_aside.iter().map(|it| ("moved aside", it.display().to_string())));
        paper.facts(&facts);
        draw_advice(paper, &[], self.heading, &self.next_steps);
    }
}

/// Generates the keys and writes the request.
pub(super) fn request(args: RequestArgs, env: &Env) -> CommandResult {
    let mut roles = roles((args.coordinator, args.beside), (args.agent, args.agent_port))?;
    (roles.operator, roles.ssh_key, roles.move_aside) =
        (args.operator, args.ssh_key, args.move_aside);
    (roles.party, roles.authority, roles.only_votes) = (args.party, args.authority, args.vote_only);
    let out = args.out.unwrap_or_else(|| args.dir.join("join.request"));
    let (request, moved_aside) = join::request(&args.dir, &args.network, &roles, &out)?;
    let name = Path::new(out.file_name().unwrap_or_default()).display();
    let approve = shell::quorate("join approve").argument(&name);
    let (heading, next_steps) = if roles.party.is_some() {
        let found = shell::quorate("join found").argument("DIR").argument(&name);
        let steps = vec![
            format!("{found} …  # for a new deployment, with all parties' requests"),
            format!("{approve} --share  # for one that runs"),
        ];
        ("Next, send the request to the founder or an operator, who runs one of", steps)
    } else {
        let step =
            format!("{approve} --key KEY --key KEY  # and --replace ROLE/ID, if it replaces one");
        ("Next, send the request to an operator, who runs", vec![step])
    };
    env.succeed(&RequestView {
        fingerprint: request.fingerprint().to_string(),
        roles: request.roles(),
        moved_aside,
        next_steps,
        heading,
        request: out,
    })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AcceptView {
    fingerprint: String,
    charter: String,
    joined: Vec<JoinedView>,
    warnings: Vec<String>,
    next_steps: Vec<String>,
}

#[derive(Serialize)]
struct JoinedView {
    name: String,
    config: PathBuf,
}

impl View for AcceptView {
    fn draw(&self, paper: &mut Paper) {
        let mut facts =
            vec![("fingerprint", self.fingerprint.clone()), ("charter", self.charter.clone())];
        facts.extend(self.joined.iter().map(|one| ("joined as", one.name.clone())));
        paper.facts(&facts);
        draw_advice(paper, &self.warnings, "Next", &self.next_steps);
    }
}

/// Shows the settings, and completes the folders.
pub(super) fn accept(args: &AcceptArgs, env: &Env) -> CommandResult {
    let grant = Grant::read(&args.grant)?;
    let fingerprint = grant.fingerprint();
    if let Some(expected) = args.fingerprint.filter(|expected| *expected != fingerprint) {
        let path = args.grant.display();
        return Err(Failure::unverified(format!(
            "{path}: its fingerprint is {fingerprint}, not {expected}"
        ))
        .help("copy the grant again; each run of `quorate join grant` writes a new one"));
    }
    let offer = Offer::new(&args.dir, &grant, args.own.as_deref(), args.fingerprint.is_some())?;
    if args.dry_run {
        let mut accept = consent::command(&offer, &args.dir, &args.grant, args.own.as_deref());
        accept.extend(args.fingerprint.map(|it| format!(" --fingerprint={it}")));
        return env.succeed(&OfferView::of(&offer, vec![accept]));
    }
    if !offer.is_complete() {
        consent::take(&offer, args.confirm, env)?;
    }
    let accepted = offer.accept()?;
    let joined = |one: &Joined| JoinedView {
        name: one.identity.key_name().to_string(),
        config: one.config.clone(),
    };
    let mut sinks = carry_over(&accepted.roles);
    if offer.has_parties() {
        sinks = sinks.map(|_| OWN_SINKS.to_owned());
    }
    env.printer.print(&AcceptView {
        fingerprint: fingerprint.to_string(),
        charter: accepted.charter.to_string(),
        joined: accepted.roles.iter().map(joined).collect(),
        next_steps: accepted.roles.iter().flat_map(next_steps).collect(),
        warnings: accepted.warnings,
    })?;
    if let Some(sinks) = sinks {
        sinks.lines().for_each(|line| env.printer.explain(line));
    }
    Ok(Exit::Ok)
}

fn next_steps(joined: &Joined) -> Vec<String> {
    let (config, folder) = (joined.config.display(), file::parent(&joined.config));
    let mut steps = Vec::new();
    if !joined.is_certified {
        let install = shell::quorate("tls install").argument(folder.display());
        let request = folder.join("tls.csr");
        steps.push(format!("{install} CERTIFICATE --ca CA  # signed from {}", request.display()));
    }
    steps.push(match joined.identity.role() {
        Role::Coordinator => shell::quorate("coordinator run").option("--config", config).into(),
        Role::Agent => shell::quorate("agent run").option("--config", config).into(),
        Role::Operator | Role::Reader | Role::Alertmanager => {
            format!("export QUORATE_CONFIG={}", shell::command([config.to_string()]))
        }
    });
    steps
}
