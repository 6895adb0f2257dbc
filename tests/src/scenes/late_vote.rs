//! A voter equivocates while the audit runs. Its first vote stops counting, and has not been lost.
//!
//! The second vote is still in flight when the audit begins, and its caller is gone before the
//! answer comes. `sim --storm 40` met this by chance, and the audit reported a lost vote.

use std::rc::Rc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_platform::identity::Role;

use super::coordinators::Coordinators;
use crate::history::Act;
use crate::seed::Seed;
use crate::sim::audit::lost;
use crate::sim::genesis::{MEMBERS, OPERATORS};
use crate::sim::party::Party;
use crate::sim::stage::Phase;

/// Proposals that the audit looks up; the equivocation is on the last.
const PROPOSALS: usize = 8;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut coordinators = Coordinators::new(chance.number());
    let stage = Rc::clone(&coordinators.stage);
    coordinators.sim.client("people", async move {
        let person =
            |label| Party::new(&stage, Role::Operator, label, Seed::fixed(chance.number()));
        let [ana, ben, cyd] = OPERATORS.map(person);
        while stage.phase() == Phase::Start {
            ana.rest(50, 100).await;
        }
        // Observers could still approve a restart, so the equivocation does not end it.
        let restart = |_| ana.draft(Kind::Restart, "member:n1", &MEMBERS[..1], &[]);
        let proposals: Vec<_> = (0..PROPOSALS).map(restart).collect();
        for proposal in &proposals {
            ana.open(proposal.clone()).await;
        }
        let last = &proposals[PROPOSALS - 1];
        ben.vote(last, VoteChoice::Approve).await;
        let has_evidence =
            || stage.live.borrow().values().any(|live| live.handle.leaves().size().get() > 1);
        let applied = async {
            while !has_evidence() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let equivocate = async {
            tokio::select! {
                biased;
                () = applied => {}
                _ = ben.vote(last, VoteChoice::Reject) => {}
            }
        };
        let (reported, ()) = tokio::join!(biased; lost(&cyd), equivocate);
        for act in reported {
            stage.violated("acknowledged-never-lost", format_args!("{act:?}"));
        }
        // The audit still finds a vote that was acknowledged and is in no coordinator's state.
        let voter = cyd.signer().vkey().name().clone();
        let missing = Act::Vote { proposal: last.id(), voter, verdict: VoteChoice::Approve };
        stage.history.borrow_mut().saw(missing.clone());
        if !has_evidence() || !lost(&cyd).await.contains(&missing) {
            stage.violated("acknowledged-never-lost", "the audit was not put to the test");
        }
        stage.enter(Phase::Over);
        Ok(())
    });
    coordinators.play(|_, _| {})
}
