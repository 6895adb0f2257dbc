//! Finds the playbook step that answers a draft from an alert.
//!
//! A draft is unsigned and only names a cluster, a target and perhaps a playbook. What is proposed
//! comes from a local file whose digest the charter pins.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::ladder::Rung;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_node::playbook::{Playbook, Step};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{Draft, GetStatusRequest, ListDraftsRequest};
use quorate_proto::planner::{Declare, Operation, Reason, Renderer, plan};

use crate::advice::read;
use crate::failure::Failure;
use crate::files::{AGENT_CONFIG, playbook};
use crate::proposal::step::newest;
use crate::session::{Session, incidents};

/// Returns the open draft whose id is, or begins with, `typed`.
///
/// # Errors
/// No draft matches, or several do.
pub async fn find(session: &Session, typed: &str) -> Result<Draft, Failure> {
    let hex = typed.strip_prefix("sha256:").unwrap_or(typed);
    let help = |failure: Failure| failure.help("quorate draft list");
    if hex.len() < 4 || !hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        let why = format!("{typed:?} is not a draft's id or a prefix of at least four digits");
        return Err(help(Failure::usage(why)));
    }
    let request = ListDraftsRequest { consistency: session.consistency };
    let (drafts, prefix) =
        (session.client.list_drafts(request).await?.drafts, format!("sha256:{hex}"));
    let mut found = drafts.into_iter().filter(|draft| draft.id.starts_with(&prefix));
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only),
        (Some(_), Some(_)) => Err(help(Failure::usage(format!("several drafts begin with {hex}")))),
        (None, _) => {
            let why =
                format!("draft {hex} is not open; its alert was resolved, or it was dismissed");
            Err(help(Failure::known(ErrorCode::ExpectationFailed, why).with("field", "draft")))
        }
    }
}

/// Returns the pinned playbook that answers `draft`: the one in `file`, or else a shipped one or an
/// agent's copy on this host.
///
/// # Errors
/// None is found, or the draft names none and several fit.
pub fn playbook_of(
    draft: &Draft,
    file: Option<&Path>,
    session: &Session,
    charter: &Charter,
) -> Result<Playbook, Failure> {
    let cluster = cluster_of(draft)?;
    let is_named = |it: &Playbook| draft.playbook == it.id.as_str();
    if let Some(path) = file {
        let found = playbook::read_for(path, Some(charter))?;
        let checked = found.check_pinned(charter).and_then(|()| found.check(charter, &cluster));
        checked.map_err(|why| playbook::refused(path, &why))?;
        if !draft.playbook.is_empty() && !is_named(&found) {
            let why = format!("the draft is for playbook {}, not {}", draft.playbook, found.id);
            return Err(Failure::usage(why));
        }
        return Ok(found);
    }
    let adapter = charter.cluster(&cluster).map(|line| &line.adapter);
    let restarts = |it: &Playbook| {
        draft.playbook.is_empty()
            && adapter.is_some_and(|adapter| it.is_for(adapter))
            && draft.target.starts_with(&format!("{}:", it.target))
            && it.steps.first().is_some_and(|step| step.kind == Kind::Restart)
    };
    let copies = copies(session).filter_map(|path| playbook::read_for(&path, Some(charter)).ok());
    let mut found: Vec<Playbook> = playbook::shipped().into_iter().chain(copies).collect();
    found.retain(|it| it.check_pinned(charter).is_ok() && (is_named(it) || restarts(it)));
    found.sort_by(|one, other| one.id.cmp(&other.id));
    found.dedup_by(|one, other| one.id == other.id);
    let why = match (found.pop(), found.is_empty(), draft.playbook.as_str()) {
        (Some(only), true, _) => return Ok(only),
        (Some(_), false, _) => "several pinned playbooks restart a member".to_owned(),
        (None, _, "") => "no pinned playbook that restarts a member is on this host".to_owned(),
        (None, _, id) => format!("the pinned file of playbook {id} is not on this host"),
    };
    Err(Failure::usage(why).help(
        "add --playbook FILE, or keep the pinned files in `playbooks` beside the client's \
         configuration",
    ))
}

/// Lists the playbook files beside the client's configuration, and those of agents on this host.
fn copies(session: &Session) -> impl Iterator<Item = PathBuf> {
    let list = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let own = session.context.folder.iter().map(|folder| folder.join("."));
    let mut folders: Vec<PathBuf> = own.collect();
    let agents = folders.first().cloned().into_iter().flat_map(list);
    let agent = agents.filter(|entry| entry.file_name().to_string_lossy().starts_with("agent-"));
    folders.extend(agent.map(|entry| entry.path()).collect::<Vec<_>>());
    folders.extend(Path::new(AGENT_CONFIG).parent().map(Path::to_owned));
    let mut names = std::collections::BTreeSet::new();
    let files = folders.into_iter().flat_map(move |folder| list(folder.join("playbooks")));
    // Every agent has the same files.
    let distinct = files.filter(move |entry| {
        names.insert((entry.file_name(), entry.metadata().map(|it| it.len()).ok()))
    });
    distinct.map(|entry| entry.path())
}

/// Returns the cluster that `draft` names.
pub fn cluster_of(draft: &Draft) -> Result<ClusterId, Failure> {
    let invalid = |error| Failure::unverified(format!("the draft's cluster is invalid: {error}"));
    draft.cluster.parse().map_err(invalid)
}

/// Returns the step that is due for the draft's target.
///
/// # Errors
/// The playbook has no steps, or none is left.
pub async fn due_step<'p>(
    draft: &Draft,
    playbook: &'p Playbook,
    session: &Session,
) -> Result<&'p Step, Failure> {
    let known = incidents(session, Some(&cluster_of(draft)?)).await?.incidents;
    let incident = known.iter().find(|it| {
        it.playbook == playbook.id.as_str() && it.target == draft.target && !it.ladder_ended
    });
    let last = incident.map(newest).transpose()?;
    let mut steps = playbook.steps.iter().enumerate();
    let due = steps.find(|(at, _)| playbook.open_for_person(*at, last).is_ok());
    due.map(|(_, step)| step).ok_or_else(|| {
        let why = format!("playbook {} has no step left for {}", playbook.id, draft.target);
        let help = match incident {
            Some(it) => quorate_attest::shell::quorate("incident show").argument(&it.id),
            None => quorate_attest::shell::quorate("draft dismiss").argument(&draft.id),
        };
        Failure::known(ErrorCode::ExpectationFailed, why).with("field", "step").help(help)
    })
}

/// Checks that an open proposal is a step of `playbook` for the draft's target, before a vote on it.
pub fn check_answers(draft: &Draft, playbook: &Playbook, open: &Proposal) -> Result<(), Failure> {
    let rung = Rung::of(open).ok().flatten().filter(|rung| rung.digest == playbook.digest);
    let step = rung.and_then(|rung| playbook.step(&rung.step.to_string()).ok());
    if step.is_some_and(|at| playbook.check_step(at, open.kind, &open.param).is_ok())
        && draft.cluster == open.cluster.as_str()
        && draft.target == open.target.as_str()
    {
        return Ok(());
    }
    let why = format!("{} {} is open, but is no step of {}", open.kind, open.target, playbook.id);
    let show = quorate_attest::shell::quorate("proposal show").argument(open.id());
    Err(Failure::known(ErrorCode::ExpectationFailed, why).with("field", "proposal").help(show))
}

/// Returns the declaration that `status` recommends.
///
/// # Errors
/// The cluster has its quorum, or something must be done first; the help names it.
pub async fn declaration(draft: &Draft, session: &Session) -> Result<Declare, Failure> {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    let status = session.client.get_status(request).await?;
    let listed = session.client.cluster_readings().await?;
    let mut summary = "Its agents see no lost quorum".to_owned();
    if let Some(cluster) = status.clusters.iter().find(|cluster| cluster.name == draft.cluster)
        && let state = Box::pin(read::shown_state(session, &status, cluster, &listed)).await?
        && let Some(plan) = plan(&state)
    {
        // The operator attests that the silent hosts are off, so their return is no alternative.
        let steps = plan.steps.iter().filter(|step| step.reason != Reason::HostMayReturn);
        if let [only] = Vec::from_iter(steps)[..]
            && let Operation::Declare(declare) = &only.operation
        {
            return Ok(declare.clone());
        }
        summary = Renderer::new(&state).summary(&state, Some(&plan));
    }
    let why = format!("{} cannot be declared dead yet. {summary}", draft.cluster);
    let failure = Failure::known(ErrorCode::ExpectationFailed, why).with("field", "cluster");
    Err(failure.help("quorate status"))
}
