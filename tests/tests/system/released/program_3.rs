//! A program written against the Rust API of commit 0e8b01c2. It must keep compiling unchanged.
//!
//! Its literals and patterns name every field and variant of the exhaustive types, so one that grows
//! breaks it.

#![allow(deprecated, reason = "a released program cannot follow later advice")]

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::key::{ExternalKey, NoteSigner, StatementText, VerifierKey};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::{Cause, ClusterReport, MemberReport, Seat, ServiceState, Verdict};
use quorate_attest::signed::Signed;
use quorate_node::gate::Refusal;
use quorate_node::systems::system_file::SystemFile;
use quorate_ops::advice::start::{Need, Past, Survey};
use quorate_ops::advice::{self, Action, Recovery, Restriction, Step, Survivor};
use quorate_ops::declare_dead::{Choice, Due, Quorum};
use quorate_ops::session::Options;
use quorate_ops::signing::{Signer, catch_refusal};
use quorate_ops::{Failure, Session};
use quorate_proto::pb::v1::{GetStatusRequest, GetStatusResponse};

/// Connects as the operator `context` of a client configuration.
pub(crate) fn connect(config: &Path, context: &str) -> Result<Session, Failure> {
    let mut options = Options::new(Duration::from_secs(60));
    options.client_config = Some(config.to_owned());
    options.context = Some(context.to_owned());
    Session::open(&options)
}

async fn status(session: &Session) -> Result<GetStatusResponse, Failure> {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    Ok(session.client.get_status(request).await?)
}

/// Returns the halts and isolations in force.
pub(crate) async fn restrictions(session: &Session) -> Result<Vec<String>, Failure> {
    let found = Box::pin(advice::restrictions(session, &status(session).await?, None)).await?;
    let line = |Restriction { cluster, state, target, .. }| format!("{cluster} {target} {state}");
    Ok(found.into_iter().map(line).collect())
}

/// Returns the recommended survivor of the first cluster and the arguments that declare it, if that
/// cluster has lost its quorum.
pub(crate) async fn advised_declaration(
    session: &Session,
) -> Result<Option<(String, Vec<String>)>, Failure> {
    let status = status(session).await?;
    let advice = Box::pin(advice::advise(session, &status, &status.clusters[0], None)).await?;
    let Some(Recovery { quorum_lost: true, survivors, next, .. }) = advice else { return Ok(None) };
    let survivor = survivors
        .into_iter()
        .find_map(|Survivor { member, recommended, .. }| recommended.then_some(member));
    let arguments = next.into_iter().find_map(|Step { action, arguments, .. }| {
        (action == Action::Declare).then_some(arguments)
    });
    Ok(survivor.zip(arguments))
}

/// Returns the options of the declaration that is due, for hosts that stay off.
pub(crate) async fn due_declaration(session: &Session) -> Result<Option<Vec<String>>, Failure> {
    if let Quorum { refusal: Some(refusal), .. } = Box::pin(Quorum::ask(session, false)).await? {
        return Err(refusal);
    }
    let charter = session.charter().await?;
    let cluster = session.cluster(None, &charter)?;
    let Due { serves, is_proposed, choice, .. } =
        Box::pin(Due::read(session, &charter, &cluster, None)).await?;
    Ok(choice.filter(|_| !serves && !is_proposed).map(|choice| Choice::options(&choice, true)))
}

/// Returns whether a cluster serves, and needs no start.
pub(crate) async fn is_started(session: &Session, cluster: &ClusterId) -> Result<bool, Failure> {
    let past = Box::pin(Past::read(session, cluster)).await?;
    let survey = Box::pin(Survey::take(session, cluster)).await?;
    let is_idle = survey.open_starts().is_empty() && survey.under_way().is_none();
    Ok(survey.serves() && is_idle && matches!(survey.need(&past), Need::Nothing))
}

/// Judges a cluster `kv` by whether each of its members answers. Also returns the next command.
pub(crate) fn verdict(
    answers: &[bool],
) -> Result<(ServiceState, Option<Cause>, String), Box<dyn Error>> {
    let mut members = Vec::new();
    for (number, answers) in (1..).zip(answers) {
        let mut member = MemberReport::new(format!("n{number}").parse()?);
        member.seat = Seat::Voter;
        member.has_agent = Some(*answers);
        member.answers = Some(*answers);
        member.has_answered = true;
        members.push(member);
    }
    let mut report = ClusterReport::new("kv".parse()?, members, LogTime::MIN);
    report.declares = true;
    report.has_run = true;
    let Verdict { state, cause, command, .. } = report.verdict();
    Ok((state, cause, command.unwrap_or_default()))
}

/// Builds the refusal that a member's own agent gives in these words.
pub(crate) fn refusal(member: &MemberId, why: &str) -> Refusal {
    Refusal::DeadByPeer { member: member.clone(), peer: member.clone(), why: why.to_owned() }
}

/// Sorts a gate's refusal for a dashboard.
pub(crate) fn label(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::DeadByPeer { .. } if refusal.is_replaced() => "replaced",
        Refusal::DeadByPeer { .. } if refusal.is_unlisted() => "unlisted",
        Refusal::DeadByPeer { .. } if refusal.is_unsettled() => "unsettled",
        Refusal::DeadByPeer { member: _, peer: _, why: _ }
        | Refusal::DeclaredDead { cluster: _, member: _, decision: _, dead_since: _ }
        | Refusal::DeadIdentity { cluster: _, identity: _, decision: _ } => "dead",
        Refusal::NotReadmittedHere { member: _, what: _, wanted: _, found: _ }
        | Refusal::NotMember { cluster: _, member: _ }
        | Refusal::WouldBootstrap { member: _, why: _ }
        | Refusal::Place { source: _ } => "misplaced",
        Refusal::NothingKnown { cluster: _, source: _ }
        | Refusal::Stale { cluster: _, as_of: _, max_age: _ }
        | Refusal::Unheard { cluster: _ }
        | Refusal::Alarm { alarm: _ }
        | Refusal::AgentFailed { why: _ } => "uninformed",
        Refusal::Held { member: _, hold: _ }
        | Refusal::Reserved { member: _, token: _ }
        | Refusal::Unclaimed { member: _, token: _ } => "waiting",
        Refusal::Alone(refused) => refused.why(),
        Refusal::NoFreshHead { cause, missing: _, is_heard: _ } => label(cause),
    }
}

/// Signs with a key file, which may name a key in `ssh-agent`. A refusal of the agent is an error.
pub(crate) fn sign(key: &Path, charter: Charter) -> Result<Signed<Charter>, Failure> {
    let signer = Signer::open(key)?;
    catch_refusal(|| Ok(signer.sign(charter)))
}

/// A hardware key that refuses in the way of `ssh-agent`.
struct LockedKey;

impl ExternalKey for LockedKey {
    fn sign(&self, text: StatementText<'_>) -> [u8; 64] {
        let message = format!("the key is locked, and signs no {} bytes", text.as_bytes().len());
        std::panic::resume_unwind(Box::new(Failure::usage(message)))
    }
}

/// Tries to sign with a locked hardware key.
pub(crate) fn sign_locked(key: &VerifierKey, charter: Charter) -> Result<Signed<Charter>, Failure> {
    let signer =
        NoteSigner::external(key.name().clone(), key.public().clone(), Box::new(LockedKey));
    catch_refusal(|| Ok(signer.signed(charter)))
}

/// Checks a system file, and returns its port and whether `system test` can run it.
pub(crate) fn system_file(path: &str) -> Result<(Option<u16>, bool), Box<dyn Error>> {
    let file = SystemFile::load(path)?;
    Ok((file.port, file.test.is_some() && file.for_test().is_some()))
}
