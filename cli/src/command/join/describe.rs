//! `join cluster` and `join found`, which take the description of a guarded cluster.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::text::Statement as _;
use quorate_ops::amendment::describe_parties;
use quorate_ops::deployment::{PORT_DEFAULT, warning_lines};
use quorate_ops::failure::Failure;
use quorate_ops::join::{Draft, Query};
use quorate_ops::{files, tls};
use quorate_proto::shell;
use serde::Serialize;

use super::approve::{DeploymentArg, FIRST_CHARTER, read_requests};
use super::draw_advice;
use crate::command::init::cluster::ClusterArgs;
use crate::command::init::record::Record;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};

/// The first agent's port after a coordinator's two default ports.
const AGENT_PORT_DEFAULT: u16 = PORT_DEFAULT + 2;

const NO_PINS: &str = "no party has a TLS authority of its own in the charter, so whoever issues \
                       certificates can connect under any name, although not vote. Requests made \
                       with --party NAME avoid that";

/// Arguments of `join cluster`.
#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    deployment: DeploymentArg,
    /// The agents' port for each other; agents on one host count up from it [default: after those of
    /// the other clusters, or 7702]
    #[arg(long, value_name = "PORT")]
    agent_port: Option<u16>,
    #[command(flatten)]
    guarded: ClusterArgs,
}

/// Arguments of `join found`.
#[derive(Debug, Args)]
pub(crate) struct FoundArgs {
    /// The directory to create, for the cluster's description, the draft and, unless the requests name parties, the authority
    dir: PathBuf,
    /// The requests of all coordinators, agents and operators; coordinators get ids in this order
    #[arg(required = true, value_name = "REQUEST")]
    requests: Vec<PathBuf>,
    /// Number of Byzantine coordinators to tolerate [default: 0 of 3, 1 of 4, 0 of 5, 2 of 7; with
    /// parties, as many as possible]
    #[arg(long, value_name = "F")]
    faults: Option<u32>,
    /// The requests are all one team's, so create no parties [default: if each request has an
    /// operator, each becomes a party with one vote]
    #[arg(long)]
    one_team: bool,
    /// The agents' port for each other; agents on one host count up from it
    #[arg(long, default_value_t = AGENT_PORT_DEFAULT, value_name = "PORT")]
    agent_port: u16,
    #[command(flatten)]
    guarded: ClusterArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WrittenView {
    file: PathBuf,
    #[serde(skip_serializing_if = "Option::is_none")]
    charter: Option<String>,
    /// Whether a new deployment has parties, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    choice: Option<String>,
    /// Each party's keys, and the number of dishonest parties that are tolerated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parties: Vec<String>,
    warnings: Vec<String>,
    next_steps: Vec<String>,
}

impl View for WrittenView {
    fn draw(&self, paper: &mut Paper) {
        let mut facts = vec![("file", self.file.display().to_string())];
        facts.extend(self.charter.clone().map(|id| ("charter", id)));
        paper.facts(&facts);
        self.choice.iter().chain(&self.parties).for_each(|line| paper.line(line));
        draw_advice(paper, &self.warnings, "Next", &self.next_steps);
    }
}

/// Writes the description of a cluster.
pub(super) fn cluster(mut args: DescribeArgs, env: &Env) -> CommandResult {
    let directory = args.deployment.directory(env)?;
    let pinned = env.context().ok().and_then(|context| context.charter);
    let mut charters = [directory.join("charter.leaf")].into_iter().chain(pinned);
    let charter = charters.find_map(|path| files::read_charter(&path).ok());
    let is_new = charter.as_ref().is_none_or(|it| it.cluster(&args.guarded.cluster).is_none());
    let authority = tls::members::folder(&directory, &args.guarded.cluster);
    // A new member must speak plain HTTP if the running ones do.
    if is_new || authority.exists() {
        args.guarded.secure_by_default();
    }
    let port = args.agent_port.unwrap_or_else(|| next_agent_port(&directory));
    let (record, warnings) = Record::checked(&args.guarded, port)?;
    let cluster = &args.guarded.cluster;
    let next_steps = vec![
        format!(
            "quorate join request DIR --network NAME --agent {cluster}/MEMBER  # on each new agent's host"
        ),
        "quorate join approve REQUEST... --key KEY --key KEY".to_owned(),
    ];
    let file = record.write(&directory)?;
    let needs_authority = is_new && args.guarded.makes_certificates() && !authority.exists();
    if let Some(charter) = charter.filter(|_| needs_authority) {
        tls::members::create(&authority, &charter.origin.network)?;
    }
    env.succeed(&WrittenView {
        file,
        charter: None,
        choice: None,
        parties: Vec::new(),
        warnings,
        next_steps,
    })
}

/// Returns the port after those of the described clusters, whose agents may share hosts.
fn next_agent_port(directory: &Path) -> u16 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let ports = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let cluster = name.strip_circumfix("cluster-", ".toml")?.parse().ok()?;
        Record::read(directory, &cluster).ok()?.last_agent_port()?.checked_add(1)
    });
    ports.max().unwrap_or(AGENT_PORT_DEFAULT)
}

/// Drafts the first charter, and creates the deployment's directory.
pub(super) fn found(mut args: FoundArgs, env: &Env) -> CommandResult {
    args.guarded.secure_by_default();
    if args.dir.exists() {
        return Err(Failure::exists(&args.dir, "already exists and is left unchanged")
            .help("choose another directory"));
    }
    let requests = read_requests(&args.requests, env)?;
    let network = requests.first().ok_or_else(|| Failure::usage("no request"))?.network();
    let (record, mut warnings) = Record::checked(&args.guarded, args.agent_port)?;
    let cluster = &args.guarded.cluster;
    let describe = |query: &Query| {
        if query.cluster == *cluster {
            return record.describe(query);
        }
        Err(Failure::usage(format!("a request names the cluster {}, not {cluster}", query.cluster))
            .help("add further clusters later, with `quorate join cluster`"))
    };
    let (draft, choice) =
        Draft::founding(network, cluster, &requests, args.faults, args.one_team, &describe)?;
    warnings.extend(warning_lines(&draft.charter.warnings()));
    warnings.extend(draft.charter.party_warnings());
    warnings.extend(draft.warnings);
    let parties = describe_parties(&draft.charter);
    if tls::has_pins(&draft.charter) {
        fs::create_dir_all(&args.dir).map_err(|error| Failure::file(&args.dir, error))?;
    } else {
        tls::create_authority(&args.dir, network)?;
        warnings.extend(draft.charter.has_parties().then(|| NO_PINS.to_owned()));
    }
    if args.guarded.makes_certificates() {
        tls::members::create(&tls::members::folder(&args.dir, cluster), network)?;
    }
    record.write(&args.dir)?;
    let file = args.dir.join(FIRST_CHARTER);
    files::create(&file, draft.charter.text().as_bytes())?;
    let sign = shell::quorate("charter sign").argument(file.display());
    let grant = args
        .requests
        .iter()
        .fold(shell::quorate("join grant"), |it, one| it.argument(one.display()));
    let signers = if parties.is_empty() { "each other operator" } else { "each other party" };
    let grant = grant.option("--deployment", args.dir.display());
    let next_steps = vec![
        format!("{sign} --key DIR/operator/key.pem > NAME.note  # {signers}"),
        format!("{grant} --note NOTE --note NOTE --key DIR/operator/key.pem"),
    ];
    let charter = Some(draft.charter.id().to_string());
    env.succeed(&WrittenView { file, charter, choice: Some(choice), parties, warnings, next_steps })
}
