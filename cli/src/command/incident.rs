//! `quorate incident`: lists, inspects and closes incidents.

mod close;

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args, Subcommand};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_ops::checklist::{self, Checked, Of};
use quorate_ops::failure::Failure;
use quorate_ops::session::{Session, incidents};
use quorate_proto::pb::v1::{GetStatusRequest, Incident, ListIncidentsResponse};
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};

/// Subcommands of `incident`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List incidents with their playbook, latest attempt, severity and escalation time
    #[command(after_help = "\
Examples:
  quorate incident list
  quorate incident list --escalated -o json")]
    List(ListArgs),
    /// Show one incident, or write its evidence file: decisions, certificates, measurements and outcomes
    #[command(after_help = "\
Examples:
  quorate incident show s35-n4-7
  quorate incident show s35-n4-7 --evidence
  quorate incident show s35-n4-7 --out s35-n4-7.json --record n4-record.json

The file is verified after it is written. Anyone can repeat that with `quorate log verify FILE`.")]
    Show(ShowArgs),
    /// Close an incident and write its evidence file; its playbook can then start again
    #[command(after_help = "\
Examples:
  quorate incident close s35-n4-7 --reason 'bad disk, replaced' --sign-off height-grows
  quorate incident close s35-n4-7 --reason 'host burnt down' --sign-off all --without-record n4

Sign off, by name, each closing check that did not pass automatically. The evidence file is
written, read back and verified first. If that fails, nothing is signed and the incident stays
open.")]
    Close(close::CloseArgs),
}

/// Arguments of `incident list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Only incidents that are escalated to operators
    #[arg(long)]
    escalated: bool,
}

/// Arguments of `incident show`.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("writes").args(["evidence", "out"]).multiple(true)),
    mut_arg("records", |it| it.requires("writes")),
    mut_arg("without", |it| it.requires("writes")),
    mut_arg("key", |it| it.requires("without"))
)]
pub(crate) struct ShowArgs {
    /// Write the evidence file instead; --out implies it
    #[arg(long)]
    evidence: bool,
    #[command(flatten)]
    file: close::FileArgs,
}

impl ShowArgs {
    pub(super) const fn writes_evidence(&self) -> bool {
        self.evidence || self.file.out.is_some()
    }
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::List(args) => list(&args, env).await,
        Verb::Show(args) if args.writes_evidence() => close::evidence(&args.file, env).await,
        Verb::Show(args) => show(&args.file, env).await,
        Verb::Close(args) => close::close(args, env).await,
    }
}

/// Describes the part of the log that was not searched, if there is one.
fn horizon(answer: &ListIncidentsResponse) -> Option<String> {
    let from = answer.searched_from;
    (from > 0).then(|| {
        format!("incidents that ended before leaf {from} are only in `quorate log export`")
    })
}

async fn list(args: &ListArgs, env: &Env) -> CommandResult {
    let mut answer = incidents(&env.session()?, args.cluster.as_ref()).await?;
    answer.incidents.retain(|incident| !args.escalated || incident.escalated.is_some());
    env.printer.print(&answer)?;
    if let Some(horizon) = horizon(&answer) {
        env.printer.explain(horizon);
    }
    Ok(Exit::Ok)
}

async fn show(args: &close::FileArgs, env: &Env) -> CommandResult {
    let id = args.incident.as_str();
    let session = env.session()?;
    let known = incidents(&session, args.cluster.as_ref()).await?;
    let older = horizon(&known).map(|horizon| format!("; {horizon}")).unwrap_or_default();
    let found = known.incidents.into_iter().find(|one| one.id == id).ok_or_else(|| {
        Failure::usage(format!("no incident {id} in the log{older}")).help("quorate incident list")
    })?;
    let charter = session.charter().await?;
    let cluster = found.cluster.parse().map_err(|_| {
        Failure::unverified(format!(
            "the coordinator sent an invalid cluster name {:?}",
            found.cluster
        ))
    })?;
    let dead = tombstoned(&session, &found.cluster).await?;
    let of = Of {
        charter: &charter,
        cluster: &cluster,
        dead: &dead,
        incident: id,
        target: &found.target,
    };
    let checks = checklist::of(&session, &of, &found.closing).await?;
    let contacts = charter.rules(&cluster).into_iter().filter_map(|(name, address)| {
        Some((name.as_str().strip_prefix("contact-")?.to_owned(), address.to_string()))
    });
    env.succeed(&IncidentDetails { incident: found, checks, contacts: contacts.collect() })
}

/// Returns the tombstoned members as a coordinator reports them. This is unverified, and only for
/// display.
async fn tombstoned(session: &Session, cluster: &str) -> Result<BTreeSet<MemberId>, Failure> {
    let request =
        GetStatusRequest { consistency: session.consistency, ..GetStatusRequest::default() };
    let clusters = session.client.get_status(request).await?.clusters;
    let of = clusters.into_iter().filter(|one| one.name == cluster).flat_map(|one| one.members);
    let dead = of.filter(|member| !member.tombstoned_by.is_empty());
    Ok(dead.filter_map(|member| member.member.parse().ok()).collect())
}

/// An incident with its closing checklist.
#[derive(Serialize)]
struct IncidentDetails {
    #[serde(flatten)]
    incident: Incident,
    checks: Vec<Checked>,
    /// The charter's contacts, by role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    contacts: BTreeMap<String, String>,
}

impl View for IncidentDetails {
    fn draw(&self, paper: &mut Paper) {
        self.incident.draw(paper);
        crate::view::draw_checklist(paper, &self.checks);
        if !self.contacts.is_empty() {
            paper.heading("Contacts");
            let facts = self.contacts.iter().map(|(role, it)| (role.as_str(), it.clone()));
            paper.facts(&Vec::from_iter(facts));
        }
    }
}
