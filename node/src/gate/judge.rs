//! The parts of the gate's [rule](super::rule) that are pure functions of the verified log, the data directory and the time.

use quorate_attest::certificate::{
    CertificateRefused, Trusted, judge_freshness, judge_window, verify_certificate,
};
use quorate_attest::charter::{Charter, Gate};
use quorate_attest::declaration::Declaration;
use quorate_attest::head::HeadRefused;
use quorate_attest::history::{ClusterHistory, History, Readmitted};
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::mutant;
use quorate_attest::number::FencingToken;
use quorate_attest::proof::ProofRefused;
use quorate_attest::reading::data::Era;
use quorate_member::host::{Contents, Place};

use super::refusal::{AloneRefused, Refusal};
use super::state::{Known, NotKnown};
use crate::log::trust::{DecisionStatus, View};

/// The member that wants to start, and its agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Who {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member.
    pub member: MemberId,
    /// Key name of its agent.
    pub agent: KeyName,
}

/// A refusal that a fail-open gate reports only as a warning.
pub type Warning = Refusal;

/// Decides whether the log lets the member start. `pinned` has the settings if no state is known.
/// `is_where_readmitted` says whether `place` has the directory that its readmission names.
///
/// # Errors
/// [`Refusal`]. Every gate refuses a member that is known to be dead. If the state is unknown, a
/// fail-closed gate refuses and a fail-open gate warns.
pub fn judge_start(
    who: &Who,
    known: Result<&Known, NotKnown>,
    pinned: &Charter,
    place: &Place,
    is_where_readmitted: bool,
    now: LogTime,
) -> Result<Option<Warning>, Refusal> {
    let cluster = who.cluster.clone();
    let known = match known {
        Ok(known) => known,
        Err(source) => return by_charter(pinned, who, Refusal::NothingKnown { cluster, source }),
    };
    let Some(history) = known.view.history() else {
        return Err(Refusal::NotMember { cluster, member: who.member.clone() });
    };
    if let Some(cluster) = history.cluster(&who.cluster) {
        not_dead(who, known, cluster, place, is_where_readmitted)?;
    }
    if history.charter().member(&who.cluster, &who.member).is_none() {
        return Err(Refusal::NotMember { cluster, member: who.member.clone() });
    }
    if let Some(alarm) = known.view.alarm() {
        let alarm = alarm.to_string();
        return by_charter(history.charter(), who, Refusal::Alarm { alarm });
    }
    // A head that is dated ahead counts as outdated. Its log still says who is dead, and whether the gate
    // fails open.
    if let Err(source) = known.check_dates(now) {
        return by_charter(history.charter(), who, Refusal::NothingKnown { cluster, source });
    }
    if !known.view.is_fresh(now) {
        let max_age = history.charter().max_age.words().to_string();
        let stale = Refusal::Stale { cluster, as_of: as_of(&known.view), max_age };
        return by_charter(history.charter(), who, stale);
    }
    // By the clock of a machine that has just been started, an old head may look fresh.
    if !known.is_heard {
        return by_charter(history.charter(), who, Refusal::Unheard { cluster });
    }
    Ok(None)
}

/// Closes the gate if the state is unknown, unless the charter says that it fails open.
fn by_charter(charter: &Charter, who: &Who, why: Refusal) -> Result<Option<Warning>, Refusal> {
    match charter.cluster(&who.cluster).map(|line| line.gate) {
        Some(Gate::Open) => Ok(Some(why)),
        Some(Gate::Closed) if mutant::is("gate-opens-when-offline") => Ok(Some(why)),
        Some(Gate::Closed) | None => Err(why),
    }
}

/// Neither the name nor the disk is dead, and a re-admitted member begins where it was re-admitted.
pub(super) fn not_dead(
    who: &Who,
    known: &Known,
    cluster: &ClusterHistory,
    place: &Place,
    is_where_readmitted: bool,
) -> Result<(), Refusal> {
    let standing = &cluster.standing;
    let tombstone = standing.dead_members.get(&who.member);
    if let Some(decision) = tombstone.filter(|_| !mutant::is("tombstone-not-asked")) {
        return Err(Refusal::DeclaredDead {
            cluster: who.cluster.clone(),
            member: who.member.clone(),
            decision: *decision,
            dead_since: known.dead_since,
        });
    }
    let dead = place.identities().find_map(|identity| {
        standing.dead_identities.get(&identity).map(|decision| (identity, *decision))
    });
    if let Some((identity, decision)) = dead {
        let cluster = who.cluster.clone();
        return Err(Refusal::DeadIdentity { cluster, identity, decision });
    }
    let Some(readmitted) = standing.readmitted.get(&who.member) else { return Ok(()) };
    // Once the member has rejoined, its data may move, and a reading identifies a copy without the marker.
    // Another marker is that of a disk from before the readmission.
    let is_marked = place.is_marked_under(readmitted);
    if known.era >= Era::from(readmitted.token) && !mutant::is("rejoined-copy-refused") {
        let is_old = place.identity().is_some() && !is_marked;
        return if is_old { Err(not_readmitted_disk(&who.member, readmitted)) } else { Ok(()) };
    }
    let readmission = &readmitted.place;
    let elsewhere = |what, wanted: &str, found: &str| Refusal::NotReadmittedHere {
        member: who.member.clone(),
        what,
        wanted: wanted.to_owned(),
        found: found.to_owned(),
    };
    if place.host != readmission.host.as_str() {
        return Err(elsewhere("host", readmission.host.as_str(), &place.host));
    }
    let wanted = readmission.directory.as_str();
    let directory = place.directory.as_ref().map(|directory| directory.display().to_string());
    match directory {
        Some(_) if is_marked || is_where_readmitted => {}
        Some(directory) => return Err(elsewhere("directory", wanted, &directory)),
        None => return Err(elsewhere("directory", wanted, "not named by [gate] directory")),
    }
    match &place.contents {
        // The agent marks the directory once it has claimed the readmission. Until then the decision
        // can be cancelled, which restores the tombstone.
        Contents::Empty if is_pending(who, known) => {
            Err(Refusal::Unclaimed { member: who.member.clone(), token: readmitted.token })
        }
        Contents::Empty => Ok(()),
        Contents::Marked { .. } if is_marked => Ok(()),
        Contents::Marked { .. } | Contents::Unmarked { .. } | Contents::NotNamed => {
            Err(not_readmitted_disk(&who.member, readmitted))
        }
    }
}

/// Returns the refusal of a disk that may be from before the member's readmission.
pub(super) fn not_readmitted_disk(member: &MemberId, readmitted: &Readmitted) -> Refusal {
    Refusal::NotReadmittedHere {
        member: member.clone(),
        what: "empty directory",
        wanted: readmitted.place.directory.as_str().to_owned(),
        found: "not empty, with what was there before".to_owned(),
    }
}

/// Checks whether the member's readmission still holds the slot, under rules that can take it back.
fn is_pending(who: &Who, known: &Known) -> bool {
    let pending = known.view.history().and_then(|log| log.pending_readmission(&who.cluster));
    pending == Some(&who.member) && !mutant::is("gate-opens-before-claim")
}

/// Decides whether the certificate lets this member start alone now. The checks follow
/// `docs/reference/formats.md` section 9.
///
/// # Errors
/// [`AloneRefused`] for the first failed check, even if the cluster's gates fail open.
pub fn judge_alone(
    who: &Who,
    view: &View,
    certificate: &[u8],
    used: Option<FencingToken>,
    now: LogTime,
) -> Result<FencingToken, AloneRefused> {
    let unknown = || AloneRefused::Head { as_of: CosignTime::MIN };
    let (history, head) = view.history().zip(view.head()).ok_or_else(unknown)?;
    let charter = history.charter();
    // 1 to 6: the file, the head, k cosignatures, inclusion, the leaf, the votes.
    let trusted = Trusted::by_history(history, &who.cluster);
    let found = verify_certificate(certificate, &trusted, now).map_err(of_certificate)?;
    let (decision, token) = (&found.decision, found.token);
    // Step 7: it is a declaration for this cluster, names this member as the survivor, and has this agent as an
    // executor.
    let no_declaration = || AloneRefused::NoDeclaration { token, cluster: who.cluster.clone() };
    if decision.cluster != who.cluster {
        return Err(no_declaration());
    }
    let declaration = Declaration::of(charter, &decision.proposal).ok().flatten();
    let survivor = declaration.ok_or_else(no_declaration)?.survivor;
    if survivor != who.member {
        return Err(AloneRefused::Named { token, survivor, member: who.member.clone() });
    }
    // 9: above every token that this gate has used.
    if let Some(used) = used.filter(|used| token <= *used) {
        return Err(AloneRefused::Used { token, used });
    }
    // 10: a fresh head, and no later leaf that stops it.
    judge_freshness(charter, head, now).map_err(|_| AloneRefused::Head { as_of: head.as_of() })?;
    // 11: the window.
    if !mutant::is("starts-before-its-time") {
        judge_window(charter, decision, now)?;
        if history.may_skip_wait(&decision.proposal) {
            // Only the agent can check the rest, and it offers no permission before that holds.
            view.check_amended(history, &found, now)?;
        } else {
            view.check_outdated(history, &found, now)?;
        }
    }
    match view.standing(decision, found.leaf, &who.agent, now) {
        DecisionStatus::InForce if is_survivor(history, who, token) => Ok(token),
        standing @ (DecisionStatus::InForce
        | DecisionStatus::Answered
        | DecisionStatus::Continued(_)
        | DecisionStatus::Ended
        | DecisionStatus::Paused { .. }
        | DecisionStatus::Stale
        | DecisionStatus::OtherEpoch
        | DecisionStatus::OtherLeaf
        | DecisionStatus::SplitView
        | DecisionStatus::NothingKnown) => Err(AloneRefused::Standing { token, standing }),
    }
}

/// Whether the log's newest declaration is this one, and names this member.
fn is_survivor(history: &History, who: &Who, token: FencingToken) -> bool {
    let standing = history.cluster(&who.cluster).map(|cluster| &cluster.standing);
    let survivor = standing.and_then(|standing| standing.survivor.as_ref());
    survivor.is_some_and(|named| named.member == who.member && named.token == token)
}

fn of_certificate(refused: CertificateRefused) -> AloneRefused {
    let (step, why) = (refused.step(), refused.to_string());
    match refused {
        CertificateRefused::Proof(ProofRefused::Head(HeadRefused::OriginMismatch { .. })) => {
            AloneRefused::Origin { why }
        }
        CertificateRefused::Proof(_)
        | CertificateRefused::Policy(_)
        | CertificateRefused::NothingTrusted
        | CertificateRefused::Leaf(_)
        | CertificateRefused::NotADecision { .. }
        | CertificateRefused::Judged(_) => AloneRefused::Certificate { step, why },
    }
}

fn as_of(view: &View) -> CosignTime {
    view.head().map_or(CosignTime::MIN, quorate_attest::head::VerifiedHead::as_of)
}
