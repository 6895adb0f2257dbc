//! The gate while a settlement is open: the log lacks something that an agent has verified.
//!
//! A fenced member's agent may never have seen its isolation, so in a recovered log the gate also
//! asks the other agents (*no-forgetting*). A silent one holds nothing up. Another agent's word has no
//! authority either: two operators' permit overrules it.

use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::memory::Topic;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;
use quorate_member::host::Place;

use super::judge::Who;
use super::refusal::Refusal;
use super::rule::{Closed, Need};
use crate::log::trust::{Difference, Testimony, View};

fn refusal(who: &Who, peer: &MemberId, difference: &Difference) -> Refusal {
    let (member, peer) = (who.member.clone(), peer.clone());
    Refusal::Unsettled { member, peer, difference: difference.to_string() }
}

/// Replaces a refusal that rests on a tombstone or isolation which the agent saw lifted. Its advice
/// would be to empty a good disk.
pub(super) fn explain(who: &Who, view: &View, refused: Refusal) -> Refusal {
    let by_log = matches!(
        refused,
        Refusal::DeclaredDead { .. }
            | Refusal::DeadIdentity { .. }
            | Refusal::NotReadmittedHere { .. }
            | Refusal::NotMember { .. }
    );
    let own = view.differences().iter().find(|it| it.subject.is_of(&who.cluster, &who.member));
    own.filter(|_| by_log).map_or(refused, |difference| refusal(who, &who.member, difference))
}

/// Judges an ordinary start. Returns the refusal that only a permit lifts, if there is one.
///
/// # Errors
/// The member's own agent remembers that it must not start, or the `testimonies` are needed.
pub(super) fn judge(
    who: &Who,
    view: &View,
    place: &Place,
    testimonies: Option<&[(MemberId, Testimony)]>,
) -> Result<Option<Refusal>, Closed> {
    let Some(history) = view.history() else { return Ok(None) };
    let ordered = ordered(who, history);
    if ordered == Some(Kind::DeclareDead) || mutant::is("unsettled-gate-opens") {
        return Ok(None);
    }
    let own = view.differences();
    if let Some(difference) = own.iter().find(|it| restricts(who, place, it)) {
        return Err(refusal(who, &who.member, difference).into());
    }
    let mut all: Vec<_> = own.iter().map(|it| (&who.member, it.clone())).collect();
    let is_recovered = history.origin().incarnation.get() > 1;
    if is_recovered && !mutant::is("gate-asks-no-peer") {
        for (peer, testimony) in testimonies.ok_or(Closed::Ask(Need::Testimonies))? {
            all.extend(view.differences_from(testimony).into_iter().map(|it| (peer, it)));
        }
    }
    // Operators' decisions on this member go ahead, and so does a gate that fails open.
    let may_start = ordered.is_some() || !history.charter().fails_closed(&who.cluster);
    let restricting = all.iter().find(|(_, difference)| restricts(who, place, difference));
    let cause = restricting.or(all.first().filter(|_| !may_start));
    Ok(cause.map(|(peer, difference)| refusal(who, peer, difference)))
}

/// Returns the kind of the present incarnation's decision that is to start the member.
fn ordered(who: &Who, history: &History) -> Option<Kind> {
    let standing = &history.cluster(&who.cluster)?.standing;
    let slot = standing.slot.as_ref()?;
    let is_named = if slot.kind == Kind::DeclareDead {
        standing.survivor.as_ref().is_some_and(|survivor| survivor.member == who.member)
    } else {
        slot.executors.contains(&who.agent)
    };
    (is_named && slot.token.incarnation == history.origin().incarnation).then_some(slot.kind)
}

/// Returns whether the remembered value would keep the member from starting in `place`.
fn restricts(who: &Who, place: &Place, difference: &Difference) -> bool {
    let Difference { subject, remembered, .. } = difference;
    if subject.topic() == Topic::Disk {
        return remembered.value.is_some()
            && place.identities().any(|identity| identity.to_string() == subject.name());
    }
    subject.is_of(&who.cluster, &who.member)
        && match (subject.topic(), remembered.words().as_slice()) {
            (Topic::Member, words) => words.is_empty(),
            (Topic::Life, ["readmitted", _, host, _]) => {
                place.host != *host || !place.is_readmitted()
            }
            (_, words) => !words.is_empty(),
        }
}
