//! Claims a decision. Nothing starts until the coordinators confirm that no other process of this
//! agent may have started it (*no-double-execution*).

use std::collections::BTreeSet;

use quorate_attest::agent_statement::Claim;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::Nonce;
use quorate_attest::mutant;
use quorate_attest::signed::Signed;
use quorate_member::text::list;

use super::{Executor, Halt, Settled, VerifiedDecision};
use crate::action::Prepared;
use crate::journal::JournalError;
use crate::log::quorum::{Asked, ClaimRefused, Claimed, Declined, Unanswered};

/// The cause for which a decision of an earlier incarnation does not start.
pub(super) const RECOVERED: &str =
    "the coordinators were recovered after this decision; propose the action again";

/// The response to a claim, from one coordinator or from all together.
type ClaimResponse = Result<Claimed, ClaimRefused>;

pub(super) enum ClaimResult {
    Start,
    /// This process claimed the action first.
    Unknown(Nonce),
    /// Refused for another reason than the journal.
    Declined(Declined),
    No(Settled),
}

impl Executor {
    /// Claims with the sequence that is in the journal already. Only a confirmed claim may start.
    pub(super) async fn claim(
        &self,
        order: &VerifiedDecision,
        prepared: Option<Prepared>,
    ) -> Result<ClaimResult, Halt> {
        let (cluster, token, nonce) = (self.cluster.clone(), order.token(), self.nonce);
        let (instance, sequence) = self
            .journal
            .with(move |journal| {
                let sequence = journal.ready(&cluster, token, prepared, nonce)?;
                Ok::<_, JournalError>((journal.instance(), sequence))
            })
            .await??;
        let decision = order.decision();
        let origin = self.view.borrow().history().map(|history| history.origin().clone());
        if origin.is_some_and(|it| it != decision.origin) && !mutant::is("old-decision-holds-slot")
        {
            // No coordinator takes such a claim, and without one nothing starts.
            let (reason, message) = ("EPOCH_MISMATCH".to_owned(), RECOVERED.to_owned());
            return Ok(ClaimResult::Declined(Declined { reason, message }));
        }
        let claim = self.signer.signed(Claim {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: decision.cluster.clone(),
            number: decision.number,
            agent: self.name.clone(),
            instance,
            sequence,
            nonce,
        });
        Failpoint::ClaimAsked.reach();
        let first = self.quorum.claim(&claim).await;
        let claimed = self.witnessed(&claim, first).await;
        Failpoint::ClaimAnswered.reach();
        Ok(match claimed {
            Ok(Claimed::Fresh) => ClaimResult::Start,
            Ok(Claimed::Held { .. }) if mutant::is("held-claim-starts") => ClaimResult::Start,
            // Another process claimed first: an earlier one with this journal, or one with a copy. This journal does
            // not show what it did, whatever its entry before `started` says.
            Ok(Claimed::Held { by }) => ClaimResult::Unknown(by),
            Err(ClaimRefused::RolledBack { message }) => {
                let message = format!(
                    "stop this agent, run `quorate agent enrol --new-journal agent.toml --replace` \
                     and the command that it prints, and start the agent again: {message}"
                );
                tracing::error!(token = %order.token(), %message, "claim refused: this journal may not start anything");
                ClaimResult::No(Settled::RolledBack(message))
            }
            Err(ClaimRefused::Asked(Asked::Declined(declined))) => ClaimResult::Declined(declined),
            Err(ClaimRefused::Asked(asked @ Asked::Unanswered(_))) => {
                ClaimResult::No(Settled::Waits(asked.to_string()))
            }
        })
    }

    /// Confirms a claim's result with enough coordinators to tolerate Byzantine ones. A single one could report as free
    /// a claim that an earlier process of this agent holds, unknown to this disk.
    async fn witnessed(&self, claim: &Signed<Claim>, first: ClaimResponse) -> ClaimResponse {
        let charter = self.view.borrow().history().map(|history| history.charter().clone());
        let Some(charter) = charter.filter(|charter| charter.faults > 0) else { return first };
        if word(&first).is_none() || mutant::is("claim-by-one-word") {
            return first;
        }
        let coordinators: BTreeSet<u64> = charter.node_ids().collect();
        let mut said = self.quorum.claim_everywhere(claim).await;
        said.retain(|id, _| coordinators.contains(id));
        let said: Vec<ClaimResponse> = said.into_values().collect();
        agreed(&said, charter.faults, charter.threshold)
    }
}

/// Returns the part of a response on which coordinators must agree, or `None` for no response.
fn word(said: &ClaimResponse) -> Option<(&str, Option<Nonce>)> {
    match said {
        Ok(Claimed::Fresh) => Some(("fresh", None)),
        Ok(Claimed::Held { by }) => Some(("held", Some(*by))),
        Err(ClaimRefused::RolledBack { .. }) => Some(("rolled back", None)),
        Err(ClaimRefused::Asked(Asked::Declined(declined))) => Some((&declined.reason, None)),
        Err(ClaimRefused::Asked(Asked::Unanswered(_))) => None,
    }
}

/// Combines one response from each coordinator.
///
/// The first claimant (this process, another one, or none after a refusal) needs k matching responses, like a
/// certificate. A Byzantine leader can show each follower a different log, so honest coordinators may name different
/// processes, but any two sets of k share an honest one. A rolled-back journal only stops the action, so it needs f + 1
/// responses and takes precedence.
fn agreed(said: &[ClaimResponse], faults: u32, threshold: u32) -> ClaimResponse {
    let need = |answer: &ClaimResponse| match answer {
        Err(ClaimRefused::RolledBack { .. }) => faults + 1,
        Ok(Claimed::Fresh | Claimed::Held { .. }) | Err(ClaimRefused::Asked(_)) => threshold,
    };
    let is_sure = |answer: &&ClaimResponse| {
        let same = said.iter().filter(|other| word(other) == word(answer)).count();
        word(answer).is_some() && u32::try_from(same).is_ok_and(|same| same >= need(answer))
    };
    let surest = said.iter().filter(is_sure).min_by_key(|answer| need(answer));
    surest.cloned().unwrap_or_else(|| {
        let words = list(said.iter().map(|one| word(one).map_or("no answer", |(word, _)| word)));
        let why = format!("too few coordinators agree on this claim: {words}");
        Err(Asked::from(Unanswered { why }).into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn old() -> ClaimResponse {
        Err(ClaimRefused::RolledBack { message: "it is held".into() })
    }

    fn late(message: &str) -> ClaimResponse {
        let (reason, message) = ("OUTSIDE_WINDOW".into(), message.into());
        Err(Asked::from(Declined { reason, message }).into())
    }

    fn held(by: u8) -> ClaimResponse {
        Ok(Claimed::Held { by: Nonce::from_bytes([by; 16]) })
    }

    fn silent() -> ClaimResponse {
        Err(Asked::from(Unanswered { why: "silence".into() }).into())
    }

    /// Four coordinators, one of which may lie: k = 3.
    fn of_four(said: [ClaimResponse; 4]) -> Option<ClaimResponse> {
        Some(agreed(&said, 1, 3)).filter(|answer| word(answer).is_some())
    }

    #[test]
    fn one_byzantine_coordinator_cannot_make_a_held_claim_fresh() {
        let fresh: ClaimResponse = Ok(Claimed::Fresh);
        assert_eq!(of_four([fresh.clone(), held(1), held(1), held(1)]), Some(held(1)));
        assert_eq!(of_four([fresh.clone(), held(1), held(1), silent()]), None);
        assert_eq!(of_four([fresh.clone(), old(), old(), old()]), Some(old()));
        assert_eq!(of_four([fresh.clone(), silent(), silent(), silent()]), None);
        assert_eq!(of_four([old(), fresh.clone(), fresh.clone(), fresh.clone()]), Some(fresh));
    }

    /// It shows the claim of one process to one follower, and that of another to the other two.
    #[test]
    fn no_byzantine_leader_makes_a_claim_fresh_for_two_processes() {
        let fresh: ClaimResponse = Ok(Claimed::Fresh);
        let first = [fresh.clone(), fresh.clone(), silent(), silent()];
        assert_eq!(of_four(first), None, "the liar and one follower");
        let second = [fresh.clone(), held(1), fresh.clone(), fresh.clone()];
        assert_eq!(of_four(second), Some(fresh.clone()), "nobody has started it");
        assert_eq!(of_four([fresh.clone(), fresh, held(1), held(1)]), None);
    }

    /// One process's witness says nothing about what the other one did.
    #[test]
    fn no_byzantine_leader_passes_one_process_off_as_another() {
        assert_eq!(of_four([held(1), held(1), held(2), held(2)]), None);
        assert_eq!(of_four([held(1), held(2), held(2), held(2)]), Some(held(2)));
    }

    #[test]
    fn a_declined_claim_needs_the_certificate_threshold() {
        assert_eq!(of_four([late("1"), late("1"), silent(), silent()]), None);
        assert_eq!(of_four([late("1"), late("1"), old(), old()]), Some(old()));
        // Each in its own words.
        assert_eq!(of_four([late("1"), late("2"), late("3"), silent()]), Some(late("1")));
    }
}
