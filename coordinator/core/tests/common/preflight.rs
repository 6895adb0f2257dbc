//! The preflights and positions that the world's agents sign.

use quorate_attest::id::KeyName;
use quorate_attest::position::Position;
use quorate_attest::preflight::{self, Check, Preflight, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_core::{Applied, Body, Outcome};

use super::{World, at, key_name, origin, signer};

impl World {
    /// Returns a preflight with one check of this `result`; a `loss` of `-` is none.
    pub(crate) fn preflight(
        &self,
        proposal: &Proposal,
        by: &str,
        (result, loss): (&str, &str),
        purpose: Purpose,
    ) -> Body {
        let mut preflight = Preflight::of(proposal, key_name("agent", by), purpose, self.time());
        preflight.check.push(Check::new(result.parse().expect("a result"), "room", "3 MiB free"));
        preflight.loss = (loss != "-").then(|| loss.parse().expect("a loss"));
        Body::Preflight(signer(by).signed(preflight))
    }

    pub(crate) fn position(&self, by: &str, position: u64, observed: u64) -> Body {
        let (cluster, agent) = ("c".parse().expect("a cluster"), key_name("agent", by));
        let observed = at(observed);
        Body::Position(signer(by).signed(Position {
            origin: origin(),
            cluster,
            agent,
            observed,
            position,
        }))
    }

    /// Submits a passing preflight of every executor of every open proposal that needs one and has
    /// none, except for those in `manual`. `applied` then no longer lists the wait for it.
    pub(crate) fn pass_preflights(&mut self, applied: &mut Applied, manual: &[Proposal]) {
        let state = self.machine.state();
        let open = state.open().values().map(|open| open.proposal().clone());
        let waiting: Vec<Proposal> = open
            .filter(|proposal| preflight::is_required(self.charter(), proposal))
            .filter(|proposal| state.preflights(&proposal.id()).is_empty())
            .filter(|proposal| !manual.contains(proposal))
            .collect();
        for proposal in waiting {
            for agent in proposal.executor.iter().map(KeyName::as_str) {
                let by = agent.rsplit('/').next().expect("a name");
                let body = self.preflight(&proposal, by, ("passed", "-"), Purpose::Opened);
                applied.effects.extend(self.apply(body).effects);
            }
            if let Ok(Outcome::Opened { standing, .. }) = &mut applied.outcome {
                standing.waiting_for.retain(|reason| !reason.is_pending_preflight());
            }
        }
    }
}
