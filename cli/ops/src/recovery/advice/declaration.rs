//! The step that proposes a declaration, with the best evidence that each other member has stopped.

use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::ClusterId;
use quorate_node::observe::FENCED_FACT;
use quorate_proto::pb::v1::MemberStatus;

use super::{Situation, has_agent, is_tombstoned, is_up, names};
use crate::proposal::start_wait;
use crate::recovery::{Action, Step};

/// The evidence for a member that has neither a signed stop nor a fencing proof.
const ATTESTED: &str = "attest:powered-off";

impl Situation<'_> {
    /// Returns whether a fencing device reports `member` as cut off. As for the coordinators, the word of
    /// a tombstoned member's agent counts only if that member is the `survivor`.
    pub(super) fn has_proof(&self, member: &MemberStatus, survivor: Option<&MemberStatus>) -> bool {
        let counts = |one: &MemberStatus| {
            !is_tombstoned(one) || survivor.is_some_and(|it| it.member == one.member)
        };
        self.facts.iter().filter(|fact| fact.key == FENCED_FACT && fact.fresh).any(|fact| {
            matches!(fact.values.as_slice(), [of, _] if *of == member.member)
                && self.cluster.members.iter().any(|one| one.agent == fact.agent && counts(one))
        })
    }

    /// Returns the sentence that offers the stronger attestation, if it would save the wait. A reseat
    /// has none, because the agent of its seat must run.
    fn offer_no_wait(&self, attested: &[&MemberStatus]) -> Option<String> {
        let (charter, cluster) =
            (self.charter.as_ref()?, self.cluster.name.parse::<ClusterId>().ok()?);
        let seconds = start_wait::avoidable_seconds(charter, &cluster)?;
        (!self.reseats() && !attested.iter().any(|one| has_agent(one))).then(|| {
            format!(
                "The survivor waits {seconds} s in case one of them boots. If nothing can boot them \
                 until it has started, write attest:{STAYS_OFF} for each instead: it then does not wait."
            )
        })
    }

    pub(super) fn declare(&self, survivor: &MemberStatus) -> Step {
        let name = &survivor.member;
        let others = self.cluster.members.iter().filter(|one| one.member != *name);
        let mut words = vec!["--survivor".to_owned(), name.clone()];
        let (mut attested, mut proven) = (Vec::new(), Vec::new());
        for other in others {
            let is_stopped = self.has_signed_stop(other);
            let flag = if is_up(other) && !is_stopped { "--fenced" } else { "--dead" };
            let how = if is_stopped {
                "stop"
            } else if self.has_proof(other, Some(survivor)) {
                proven.push(other);
                "proof"
            } else {
                attested.push(other);
                ATTESTED
            };
            words.extend([flag.to_owned(), format!("{}={how}", other.member)]);
        }
        let mut why = Vec::new();
        let until = if self.reseats() { "has a quorum again" } else { "has restarted" };
        if !proven.is_empty() {
            why.push(format!(
                "A fencing device reports {} as off. Leave it so until {name} {until}. Some \
                 devices also say that of a suspended VM: power it off instead.",
                names(&proven)
            ));
        }
        if !attested.is_empty() {
            why.push(format!(
                "Make sure that {} stay powered off until {name} {until}. A paused or \
                 disconnected host is not off.",
                names(&attested)
            ));
            why.extend(self.offer_no_wait(&attested));
        }
        if self.strangers(survivor) > 0 {
            why.push(format!(
                "Another member's data has a different history than that of {name}, so their \
                 positions do not show all that will be lost."
            ));
        }
        why.extend(self.loss(survivor));
        why.extend(self.still_being_read(survivor));
        if !self.reseats() && !is_up(survivor) {
            why.push(format!(
                "If no member has its data any more, restore a backup instead: `quorate data list` \
                 on the host of {name} prints the command."
            ));
        }
        why.push(if self.reseats() {
            format!(
                "Do not restart {name}. Run the agent of one lost member on a new host with an \
                 empty data directory, then declare the others dead:"
            )
        } else {
            format!("Declare the others dead and restart {name} alone:")
        });
        let mut command = vec!["quorate", "proposal", "create", "declare-dead"];
        command.extend(words.iter().map(String::as_str));
        command.extend(["--reason", "quorum lost", "--approve"]);
        self.as_caller(Action::Declare, Some(survivor), &why.join("\n"), &command)
    }
}
