//! Recording an executor's preflight, and the last position of a member.

use quorate_attest::position::Position;
use quorate_attest::preflight::{self, AcceptedLoss, Preflight, Purpose};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;

use crate::message::outcome::{Novelty, Outcome};
use crate::message::rejection::Rejection;
use crate::step::Step;

impl Step<'_> {
    /// Records the preflight of an open proposal. A newer one replaces its executor's earlier one,
    /// unless it has the same result, so that an agent's retries append no entries.
    pub(crate) fn preflight(&mut self, signed: Signed<Preflight>) -> Result<Outcome, Rejection> {
        let new = &signed.statement;
        self.check_in_force(&new.origin, new.epoch)?;
        self.agent_signed(&signed, &new.agent, &new.cluster)?;
        let id = new.proposal;
        let proposal = self.state.open.get(&id).ok_or_else(|| self.closed(id))?.proposal();
        if !preflight::is_required(self.charter()?, proposal) {
            return Err(Rejection::malformed(
                "proposal",
                "the charter requires no preflight for it",
            ));
        }
        if new.purpose != Purpose::Opened {
            return Err(Rejection::malformed(
                "purpose",
                "a dry run does not count for an open proposal",
            ));
        }
        if !proposal.executor.contains(&new.agent) {
            let owner = proposal.executor.first().map_or_else(String::new, ToString::to_string);
            return Err(Rejection::NotYours { name: new.agent.to_string(), owner });
        }
        let old = self.state.preflights(&id).iter().find(|old| old.statement.agent == new.agent);
        let is_repeated =
            |old: &Preflight| old.time >= new.time || is_same(proposal.kind, old, new);
        if old.is_some_and(|old| is_repeated(&old.statement)) {
            return Ok(Outcome::Observed { novelty: Novelty::Repeated });
        }
        let all = self.state.v2.preflights.of_proposal.entry(id).or_default();
        all.retain(|old| old.statement.agent != new.agent);
        all.push(signed);
        Ok(Outcome::Observed { novelty: Novelty::New })
    }

    /// Records an agent's position, if it is newer than the recorded one.
    pub(crate) fn position(&mut self, signed: Signed<Position>) -> Result<Outcome, Rejection> {
        let new = &signed.statement;
        self.check_origin(&new.origin)?;
        self.agent_signed(&signed, &new.agent, &new.cluster)?;
        let charter = self.charter()?;
        if !charter.is_v2() {
            return Err(Rejection::malformed("position", "the charter is of version 1"));
        }
        if new.observed > self.now().saturating_add(charter.skew) {
            return Err(Rejection::malformed("observed", "it is in the future"));
        }
        let old = self.state.position(&new.agent);
        if old.is_some_and(|old| old.statement.observed >= new.observed) {
            return Ok(Outcome::Observed { novelty: Novelty::Repeated });
        }
        let charter = self.state.ledger.as_ref().ok_or(Rejection::NotFounded)?.charter();
        let positions = &mut self.state.v2.preflights.positions;
        // A whole fleet may fall silent at once, so the charter is searched only if an agent has left it.
        let listed = charter.agent.iter().filter(|line| positions.contains_key(line.key.name()));
        if listed.count() < positions.len() {
            positions.keep(|agent, _| charter.agent(agent).is_some());
        }
        positions.insert(new.agent.clone(), signed.into());
        Ok(Outcome::Observed { novelty: Novelty::New })
    }
}

/// Returns whether both have the same loss and the same unmet checks. The check of a run must also give
/// the same reason, which is all that its host's owner is told, and need no renewal.
fn is_same(kind: Kind, old: &Preflight, new: &Preflight) -> bool {
    if kind == Kind::Run && (old.is_due(kind, new.time) || old.unmet().ne(new.unmet())) {
        return false;
    }
    let passes = |preflight: &Preflight| preflight.permits(AcceptedLoss::Any).is_ok();
    old.loss == new.loss
        && passes(old) == passes(new)
        && old.unmet().map(|check| &check.name).eq(new.unmet().map(|check| &check.name))
}
