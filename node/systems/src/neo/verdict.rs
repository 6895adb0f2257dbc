//! The witness of an action, and the comparison with it.
//!
//! The only trace of a view is a finished block: (height − primary) mod N. So the adapter verifies
//! that the height moved, and that the own node still has the last block that it showed before.

use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::host::patience;
use quorate_member::primitive::operation::{Comparison, Found, Watch};
use quorate_member::primitive::{Measure, Witness};
use quorate_member::text::list;

use super::survey::ValidatorSurvey;
use super::{ASK, HEIGHT, NeoAdapter};

/// The own node's newest block, even if that node lags or has stopped since.
const LAST_HEIGHT: &str = "last-height";
const LAST_HASH: &str = "last-hash";
const OWN_HEIGHT: &str = "own-height";
const PEERS: &str = "peers";
/// The default time for a restarted node to catch up with the others.
const CATCH_UP: Duration = Duration::from_secs(90);
/// The time for a Commit to arrive, beyond the two block times after which it is repeated.
const IN_FLIGHT: Duration = Duration::from_secs(1);

impl NeoAdapter {
    pub(super) fn witness(&self, chain: &ValidatorSurvey<'_>) -> Witness {
        let height = chain.height();
        let top = chain.own.as_ref().filter(|own| Some(own.height) == height);
        let value = |text: Option<String>| text.map_or(Measure::Unreachable, Measure::Value);
        let peers = chain.own.as_ref().map(|own| own.peers.len().to_string());
        let own = chain.own.as_ref().map(|own| own.height.to_string());
        let expected = height.zip(u64::try_from(chain.validators()).ok().filter(|n| *n > 0));
        let (last_height, last_hash) = self.rpc.last_block().unzip();
        let witness = Witness::default()
            .with(HEIGHT, value(height.map(|height| height.to_string())))
            .with("hash", value(top.map(|says| says.hash.clone())))
            .with(LAST_HEIGHT, value(last_height.map(|height| height.to_string())))
            .with(LAST_HASH, value(last_hash))
            .with("primary", value(top.map(|says| says.primary.to_string())))
            .with(OWN_HEIGHT, value(own))
            .with("next-primary-view-0", value(expected.map(|(h, n)| ((h + 1) % n).to_string())))
            .with(PEERS, value(peers));
        chain.nodes.iter().fold(witness, |witness, (node, height)| {
            let height = height.map(|height| height.to_string());
            witness.with(&format!("height:{}", node.member), value(height))
        })
    }

    /// Another block in place of the node's last one is a fork. One between nodes shows in their state roots.
    async fn forked(&self, before: &Witness) -> Option<String> {
        let height: u64 = before.get(LAST_HEIGHT).value()?.parse().ok()?;
        let hash = before.get(LAST_HASH).value()?;
        let found = patience::timeout(ASK, self.rpc.hash_at(height)).await.ok()??;
        (found != hash)
            .then(|| format!("{} has {found} at height {height}, not {hash}", self.own.member))
    }

    fn judge(&self, kind: Kind, before: &Witness, chain: &ValidatorSurvey<'_>) -> Found {
        let height = before.get(HEIGHT).value().and_then(|height| height.parse::<u64>().ok());
        let Some(height) = height else {
            return Found::Unknown("the witness has no height".into());
        };
        let highest = chain.height();
        let Some(own) = &chain.own else {
            // One that answered before and is gone is lost: no next step may take a second one.
            let found = match (highest, before.get(OWN_HEIGHT).value()) {
                (None, _) => Found::Unknown,
                (Some(_), Some(_)) => Found::Behind,
                (Some(_), None) => Found::Awaited,
            };
            return found("this node's RPC does not answer".to_owned());
        };
        let says = format!(
            "the height was {height}; it is {} here, and {} at most",
            own.height,
            list(highest)
        );
        let live = chain.live().count();
        if kind == Kind::ForceViewChange && live < chain.needed() && highest <= Some(height) {
            return Found::Unknown(format!("{live} validators answer; {says}"));
        }
        let in_step = chain.confirmed.is_some_and(|others| own.height >= others);
        let good = if kind == Kind::ForceViewChange {
            // A block carries the signatures of a quorum.
            highest > Some(height)
        } else if kind == Kind::ResetPeers {
            !own.peers.is_empty() && in_step
        } else {
            own.height > height
        };
        match (good, highest == Some(height)) {
            (true, _) => Found::Reached(says),
            (false, true) => Found::Awaited(format!("the chain is stalled: {says}")),
            (false, false) => Found::Awaited(says),
        }
    }

    /// Compares the chain with `before`, and derives from its pace how long the effect may take.
    pub(super) async fn compare_chain(
        &self,
        kind: Kind,
        before: &Witness,
        watch: &mut Watch,
    ) -> Comparison {
        let chain = self.survey(watch.deadline).await;
        let (mut found, after) = (self.judge(kind, before, &chain), self.witness(&chain));
        let own = chain.own.as_ref();
        if own.is_some()
            && let Some(fork) = self.forked(before).await
        {
            return Found::Lost(fork).with(after);
        }
        let is_in_step = own.is_some_and(|own| Some(own.height) == chain.height());
        // Once the node is level with the others, only the next block is awaited.
        let blocks = self.block_window(chain.block_time());
        let is_level = is_in_step && kind != Kind::ResetPeers && !blocks.is_zero();
        let window = if is_level { blocks } else { self.verify.unwrap_or(CATCH_UP.max(blocks)) };
        watch.patience = window.min(patience::leave_room(watch.deadline, 1, ASK));
        if let (Kind::ForceViewChange, Found::Awaited(why)) = (kind, &mut found)
            && self.has_committed_since(before, &chain).await
        {
            // The restart has done what it can, and a longer wait only delays the next candidate.
            let repeated = chain.block_time().saturating_mul(2).saturating_add(IN_FLIGHT);
            let committed: Duration = watch.recall().unwrap_or_else(|| watch.began.elapsed());
            watch.keep(committed);
            watch.patience = watch.patience.min(committed.saturating_add(repeated));
            *why = format!(
                "{} has sent its Commit, but no block has followed; another validator may have to \
                 commit too; {why}",
                self.own.member
            );
        }
        found.with(after)
    }

    /// Returns whether the chain still stands at the witness's height, and the own validator has committed.
    async fn has_committed_since(&self, before: &Witness, chain: &ValidatorSurvey<'_>) -> bool {
        let height = before.get(HEIGHT).value().and_then(|height| height.parse::<u64>().ok());
        match height.filter(|height| chain.height() == Some(*height)) {
            Some(height) => self.has_committed(height).await == Ok(true),
            None => false,
        }
    }
}
