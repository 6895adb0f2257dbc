//! The gate's whole rule: one pure function of what the gate has gathered.
//!
//! The order of the refusals therefore stands in one place, and a preflight can ask the same function about a start
//! that is only planned.
//!
//! * It reads no file, socket or clock, and changes nothing.
//! * The first refusal wins. Those that nothing lifts come first, so that nobody signs a permit in vain.
//! * A fact that takes time to gather is asked for only once no earlier rule refuses. The gate adds it to
//!   the same [`Facts`], and judges them again from the top.
//! * Statements replace only a fresh head. A permit also replaces a listed key and a settlement. Neither
//!   skips any other rule.

use std::io;

use quorate_attest::charter::Charter;
use quorate_attest::history::{ClusterHistory, History};
use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, FencingToken};
use quorate_attest::remediation::Kind;
use quorate_member::host::Place;

use super::decide::Start;
use super::disk::DiskFacts;
use super::forecast::Planned;
use super::judge::{Warning, Who, judge_alone, judge_start, not_dead};
use super::loss::HeldBack;
use super::offline::{Authorization, LiftableRefusal, PeerReplies};
use super::refusal::{AloneRefused, Refusal};
use super::state::{Known, NotKnown, copy_error};
use super::unsettled;
use super::wire::Answer;
use crate::log::trust::{Testimony, View};
use crate::state::held::HeldFile;
use crate::state::hold::Hold;
use crate::state::identity::KeyStanding;

/// All that the gate has gathered for one decision.
#[derive(Debug)]
pub(super) struct Facts<'a> {
    pub(super) who: &'a Who,
    /// The charter that counts while no log is known.
    pub(super) pinned: &'a Charter,
    pub(super) is_fenceable: bool,
    pub(super) now: LogTime,
    /// The start that a forecast asks about. Without one, the start is due.
    pub(super) planned: Option<Planned>,
    pub(super) program: AloneProgram,
    /// The agent's answer, or the cause of its silence.
    pub(super) answer: io::Result<Answer>,
    /// `gate.state`, of any age.
    pub(super) known: Result<Known, NotKnown>,
    pub(super) place: Place,
    /// Whether `place` has the directory that the member's readmission names.
    pub(super) is_where_readmitted: bool,
    /// A warning about the marker in `place`.
    pub(super) marker_damage: Option<String>,
    pub(super) key: io::Result<KeyStanding>,
    pub(super) isolated_by: Option<DecisionNumber>,
    pub(super) held: io::Result<HeldFile>,
    pub(super) halted: io::Result<HeldFile>,
    /// The highest token under which the member has started alone.
    pub(super) used: io::Result<Option<FencingToken>>,
    pub(super) asked: Asked,
}

/// The facts that are gathered on request. Each is `None` until its [`Need`] is met.
#[derive(Debug, Default)]
pub(super) struct Asked {
    pub(super) statements: Option<PeerReplies>,
    /// The permit if one is offered, or the reason why it is refused.
    pub(super) permit: Option<Result<Option<Authorization>, String>>,
    /// What each other agent that answers has verified.
    pub(super) testimonies: Option<Vec<(MemberId, Testimony)>>,
    pub(super) disk: Option<DiskFacts>,
    pub(super) loss: Option<Result<(), HeldBack>>,
}

/// The gate's program for a start alone.
#[derive(Debug)]
pub(super) enum AloneProgram {
    NotGiven,
    Missing(String),
    Found,
}

/// A field of [`Asked`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Statements,
    Permit,
    Testimonies,
    Disk,
    Loss,
}

/// A start that the rule allows.
#[derive(Debug)]
pub(super) struct Opening {
    /// For a start alone, the gate has yet to take the permission.
    pub(super) start: Start,
    /// What the start uses up, and the refusal that this lifts.
    pub(super) grounds: Option<(Authorization, LiftableRefusal)>,
    pub(super) warnings: Vec<String>,
}

/// Every answer other than a start.
#[derive(Debug)]
pub(super) enum Closed {
    /// Gather this too, and judge again.
    Ask(Need),
    /// Only the reader that may write can identify the disk. It needs the lock of starts.
    Wait,
    Refuse(Refusal),
}

impl From<Refusal> for Closed {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

/// Decides whether the member starts, and how.
pub(super) fn judge(facts: &Facts<'_>) -> Result<Opening, Closed> {
    let Facts { who, place, asked, .. } = facts;
    let (member, view) = (who.member.clone(), facts.view());

    // 1. The host. The way back of a dead or isolated member does not lead through its former host.
    if matches!(facts.key, Ok(KeyStanding::Replaced)) {
        return Err(Refusal::Replaced { member }.into());
    }

    // 2. The log: isolation, tombstones, readmission, membership, and the head's age.
    let (warning, outdated) = match facts.planned {
        None => by_log(facts).map_err(|why| unsettled::explain(who, &view, why))?,
        Some(planned) => not_dead_then(facts, planned).map(|()| (None, None))?,
    };
    let key = *facts.key.as_ref().map_err(unreadable)?;
    let mut warnings = Vec::from_iter(warning.iter().map(ToString::to_string));
    warnings.extend(facts.marker_damage.clone());

    // 3. A halt, and a hold. Every planned start but a restart lifts a hold first.
    not_halted(facts)?;
    if facts.planned.is_none_or(|planned| planned == Planned::Restart) {
        not_held(facts)?;
    }

    // A forecast leaves out the refusals that end by themselves. Of the rest, only this one does not.
    if facts.planned.is_some() {
        asked.disk.as_ref().map(|disk| disk.identify(place, facts.cluster())).transpose()?;
        return Ok(Opening { start: Start::Ordinary, grounds: None, warnings });
    }

    // 4. A declaration: only it starts its survivor, and nothing replaces the fresh head of that start.
    let start = match offered(facts, &mut warnings)? {
        Some(_) if let Some(outdated) = outdated => return Err(outdated.cause.into()),
        Some(certificate) => {
            Start::Alone(alone(facts, &view, certificate).map_err(Refusal::Alone)?)
        }
        None => not_left_behind(facts).map(|()| Start::Ordinary)?,
    };

    // 5. An outdated head needs statements or a permit, and a key that is not listed needs a permit.
    let mut grounds = outdated.map(|outdated| by_statements(asked, outdated)).transpose()?;
    let has_permits = |it: &Charter| it.is_v2() && it.fails_closed(&who.cluster);
    if !key.is_current() && facts.history().map(History::charter).is_some_and(has_permits) {
        grounds = Some(by_permit(asked, Refusal::Unlisted { member: member.clone() })?);
    }
    // The vote has chosen the survivor's data and accepted its loss, so the rest is only for a normal start.
    if start != Start::Ordinary {
        return Ok(Opening { start, grounds, warnings });
    }

    // 6. An open settlement needs a permit.
    if let Some(cause) = unsettled::judge(who, &view, place, asked.testimonies.as_deref())? {
        grounds = Some(by_permit(asked, cause)?);
    }

    // 7. The disk. Emptied members could outvote the last copy, and a foreign disk serves another cluster's data.
    let disk = asked.disk.as_ref().ok_or(Closed::Ask(Need::Disk))?;
    if disk.report.needs_opening {
        return Err(Closed::Wait);
    }
    if has_yet_to_survive(facts) {
        disk.not_before_its_declaration()?;
    }
    warnings.extend(disk.judge(place, facts.cluster())?);

    // 8. The loss. Even the right disk can cost data: followers copy a writer that comes back with less.
    let loss = asked.loss.clone().ok_or(Closed::Ask(Need::Loss))?;
    loss.map_err(|why| Refusal::Loss { member, why: Box::new(why) })?;
    Ok(Opening { start, grounds, warnings })
}

impl Facts<'_> {
    /// Returns the log. It is empty if none is known.
    pub(super) fn view(&self) -> View {
        self.known.as_ref().map(|known| known.view.clone()).unwrap_or_default()
    }

    pub(super) fn history(&self) -> Option<&History> {
        self.known.as_ref().ok()?.view.history()
    }

    fn cluster(&self) -> Option<&ClusterHistory> {
        self.history()?.cluster(&self.who.cluster)
    }
}

fn unreadable(why: &io::Error) -> Refusal {
    Refusal::Place { source: copy_error(why) }
}

/// Returns the warning of a gate that fails open, or the refusal that only the head's age causes.
fn by_log(facts: &Facts<'_>) -> Result<(Option<Warning>, Option<LiftableRefusal>), Refusal> {
    let Facts { who, pinned, place, .. } = facts;
    if let Some(decision) = facts.isolated_by {
        let (cluster, member) = (who.cluster.clone(), who.member.clone());
        return Err(Refusal::DeclaredDead { cluster, member, decision, dead_since: None });
    }
    // A failover does not wait for cached heads to expire, so a member that can be fenced starts
    // only on what its running agent has heard.
    let is_current =
        facts.answer.is_ok() || !facts.is_fenceable || mutant::is("fenced-gate-trusts-cache");
    let is_heard = is_current && facts.known.as_ref().is_ok_and(|known| known.is_heard);
    let known = facts.known.clone().map(|known| Known { is_heard, ..known });
    let known = known.as_ref().map_err(NotKnown::clone);
    match judge_start(who, known, pinned, place, facts.is_where_readmitted, facts.now) {
        Ok(warning) => Ok((warning, None)),
        // Statements and permits do not depend on the wall clock, which may be behind after a boot.
        Err(
            cause
            @ (Refusal::Stale { .. } | Refusal::Unheard { .. } | Refusal::NothingKnown { .. }),
        ) if facts.history().is_some_and(|log| log.charter().is_v2()) => {
            Ok((None, Some(LiftableRefusal { cause, is_heard })))
        }
        Err(refusal) => Err(refusal),
    }
}

/// Applies the tombstones that will still stand at a `planned` start. A readmission gives the member a new
/// disk, and a second choice lifts its tombstone.
fn not_dead_then(facts: &Facts<'_>, planned: Planned) -> Result<(), Refusal> {
    let (Ok(known), Some(cluster)) = (&facts.known, facts.cluster()) else { return Ok(()) };
    let is_dead = cluster.standing.dead_members.contains_key(&facts.who.member);
    if planned == Planned::Rejoin || is_dead && planned != Planned::Restart {
        return Ok(());
    }
    not_dead(facts.who, known, cluster, &facts.place, facts.is_where_readmitted)
}

fn not_halted(facts: &Facts<'_>) -> Result<(), Refusal> {
    let hold = match facts.halted.as_ref().map_err(unreadable)? {
        HeldFile::None => return Ok(()),
        HeldFile::Held(hold) => Some(Box::new(hold.clone())),
        HeldFile::Unreadable => None,
    };
    Err(Refusal::Halted { member: facts.who.member.clone(), hold })
}

/// Neither the agent nor what it left says that a person keeps the member stopped.
fn not_held(facts: &Facts<'_>) -> Result<(), Refusal> {
    let hold = match (&facts.answer, &facts.held) {
        (Ok(Answer::Held { hold }), _) => Hold::parse(hold),
        (_, Ok(HeldFile::None)) => return Ok(()),
        (_, Ok(HeldFile::Held(hold))) => Some(hold.clone()),
        (_, Ok(HeldFile::Unreadable)) => None,
        (_, Err(why)) => return Err(unreadable(why)),
    };
    Err(Refusal::Held { member: facts.who.member.clone(), hold: hold.map(Box::new) })
}

/// Returns the certificate with which the agent offers a start alone, if it does.
fn offered<'a>(
    facts: &'a Facts<'_>,
    warnings: &mut Vec<String>,
) -> Result<Option<&'a str>, Refusal> {
    let why = match &facts.answer {
        Ok(Answer::Ordinary) => return Ok(None),
        Ok(Answer::Alone { certificate, .. }) => return Ok(Some(certificate)),
        Ok(Answer::Reserved { token }) => {
            return Err(match token.parse() {
                Ok(token) => Refusal::Reserved { member: facts.who.member.clone(), token },
                Err(_) => Refusal::AgentFailed { why: "it named no token".into() },
            });
        }
        Ok(Answer::Failed { why }) => return Err(Refusal::AgentFailed { why: why.clone() }),
        Ok(_) => "the agent sent an unexpected answer".to_owned(),
        Err(silent) => format!("no agent answered ({silent})"),
    };
    warnings.push(format!("{why}; judged by gate.state"));
    Ok(None)
}

/// Returns the token under which `certificate` starts the member alone.
fn alone(facts: &Facts<'_>, view: &View, certificate: &str) -> Result<FencingToken, AloneRefused> {
    match &facts.program {
        AloneProgram::NotGiven => Err(AloneRefused::NoArgument),
        AloneProgram::Missing(program) => Err(AloneRefused::NoProgram { program: program.clone() }),
        AloneProgram::Found => {
            judge_alone(facts.who, view, certificate.as_bytes(), used(facts)?, facts.now)
        }
    }
}

/// A record that cannot be read may hold any token.
fn used(facts: &Facts<'_>) -> Result<Option<FencingToken>, AloneRefused> {
    let used = facts.used.as_ref().copied();
    used.map_err(|why| AloneRefused::Unreadable { source: copy_error(why) })
}

/// Refuses a survivor that was left behind until a declaration has started it. Its disk may hold a
/// cluster of its own, which would take writes before the other gates have closed (*one-writer*).
fn not_left_behind(facts: &Facts<'_>) -> Result<(), Refusal> {
    let Who { cluster, member, .. } = facts.who;
    let awaited = facts.history().and_then(|log| log.awaited_start(cluster, member));
    match awaited.filter(|_| !mutant::is("second-choice-starts-normally")) {
        Some(token) if used(facts)? < Some(token) => {
            Err(Refusal::Reserved { member: member.clone(), token })
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns whether the declaration in the slot names the member, and is not known to have started it.
fn has_yet_to_survive(facts: &Facts<'_>) -> bool {
    let Some(cluster) = facts.cluster() else { return false };
    let declares = cluster.slot().is_some_and(|slot| slot.kind == Kind::DeclareDead);
    let named = cluster.standing.survivor.as_ref().filter(|it| it.member == facts.who.member);
    declares && named.is_some_and(|it| used(facts).ok().flatten() < Some(it.token))
}

/// Lifts `outdated` by all peers' statements, or else by a permit. The peers are asked also when a permit is
/// there: one of them may know a tombstone.
fn by_statements(
    asked: &Asked,
    outdated: LiftableRefusal,
) -> Result<(Authorization, LiftableRefusal), Closed> {
    let mut missing = match asked.statements.clone().ok_or(Closed::Ask(Need::Statements))? {
        PeerReplies::All(statements) => return Ok((statements, outdated)),
        PeerReplies::Missing(missing) => missing,
        PeerReplies::Dead { member, peer, why } => {
            return Err(Refusal::DeadByPeer { member, peer, why }.into());
        }
    };
    match permit(asked)? {
        Ok(permit) => return Ok((permit, outdated)),
        Err(refused) => missing.extend(refused),
    }
    Err(outdated.refusal(missing).into())
}

/// Lifts `cause` by a permit.
fn by_permit(asked: &Asked, cause: Refusal) -> Result<(Authorization, LiftableRefusal), Closed> {
    let lifted = LiftableRefusal { cause, is_heard: true };
    match permit(asked)? {
        Ok(permit) => Ok((permit, lifted)),
        Err(refused) => {
            let why = refused.unwrap_or_else(|| "until then, a start needs a permit".to_owned());
            Err(lifted.refusal(vec![why]).into())
        }
    }
}

/// Returns the permit, or else the words for one that is offered and refused.
fn permit(asked: &Asked) -> Result<Result<Authorization, Option<String>>, Closed> {
    Ok(match asked.permit.clone().ok_or(Closed::Ask(Need::Permit))? {
        Ok(permit) => permit.ok_or(None),
        Err(why) => Err(Some(format!("the permit is refused: {why}"))),
    })
}

#[cfg(test)]
mod tests;
