//! The chain's judgement of a restart: the node has caught up, and its vote counts again.
//!
//! The only precondition here is the [signing state](super::signing). The floors keep a needed
//! validator running.

use std::time::Duration;

use quorate_member::host::patience;
use quorate_member::primitive::operation::{Comparison, Examined, Found, Operations, Watch};
use quorate_member::primitive::{Action, PrepareRefused, Witness};

use super::reading::{CATCHING_UP, Standing};
use super::rpc::within;
use super::snapshot::Look;
use super::{CHAIN, CometAdapter, OWN_HEIGHT};

/// The time for one round of questions.
const ASK: Duration = Duration::from_secs(3);

#[quorate_macros::async_impl]
impl Operations for CometAdapter {
    async fn examine(
        &self,
        _action: &Action,
        _before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        // A node that hangs must leave time for the restarting adapter's own checks.
        let each = ASK.min(deadline / 2);
        let (witness, lost) = tokio::join!(self.witness(each), self.signing.check(each));
        Ok(Examined::new(witness, lost.into_iter().collect()))
    }

    async fn compare(&self, _action: &Action, before: &Witness, watch: &mut Watch) -> Comparison {
        // The last look and the witness follow the wait.
        watch.patience = patience::leave_room(watch.deadline.saturating_sub(ASK), 2, ASK);
        let mut first = watch.recall().flatten();
        let found = self.came_back(before, &mut first).await.unwrap_or_else(Found::Awaited);
        watch.keep(first);
        found.with(self.witness(ASK).await)
    }
}

impl CometAdapter {
    /// Reads the node, and fails with what is still awaited. `first` is the height at which the node was first
    /// seen to take part.
    async fn came_back(&self, before: &Witness, first: &mut Option<u64>) -> Result<Found, String> {
        let look = self.look(ASK).await.map_err(|why| format!("its RPC fails ({why})"))?;
        let Look::Following(now) = look else { return Err(CATCHING_UP.to_owned()) };
        let (chain, height) = (&now.status.chain, now.status.height);
        if let Some(former) = before.get(CHAIN).value().filter(|former| *former != chain.as_str()) {
            let why = format!("it runs the chain {chain}, not {former}; check its home folder");
            return Ok(Found::Stuck(why));
        }
        let former = before.get(OWN_HEIGHT).value().and_then(|it| it.parse::<u64>().ok());
        if let Some(former) = former.filter(|former| height < *former) {
            return Err(format!("it had height {former}, and has {height}"));
        }
        match self.standing(&now) {
            Standing::TakesPart => {}
            Standing::Unknown(why) => return Ok(Found::Stuck(why)),
            Standing::Out(why) => return Err(why),
        }
        let first = *first.get_or_insert(height);
        if now.overdue_at.is_none() {
            let says =
                format!("it is at height {height} and has joined consensus; no block is due");
            return Ok(Found::Reached(says));
        }
        // To wait here would keep the slot from the restart that ends the stall.
        if now.is_overdue() {
            let stall = self.stall(ASK).await;
            if within(ASK, self.rpc.status()).await.is_ok_and(|status| status.height > height) {
                return Err("the chain has only just gone on after a stall".to_owned());
            }
            let found = if stall.waits_for_others { Found::Reached } else { Found::Stuck };
            let says =
                format!("it is at height {height}, but the chain is stalled: {}", stall.text);
            return Ok(found(says));
        }
        match now.own_voter() {
            _ if height <= first => Err(format!("no block has followed height {height} yet")),
            None => Ok(Found::Reached(format!("it follows the chain at height {height}"))),
            Some(voter) if voter.voted > first => {
                Ok(Found::Reached(format!("it votes again, and the chain is at {height}")))
            }
            Some(_) => Err(format!("the chain is at height {height} without its vote")),
        }
    }
}
