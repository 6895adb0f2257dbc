//! The preconditions of a restart.

use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::host::patience;
use quorate_member::host::program::Output;
use quorate_member::primitive::{Action, ConditionResult, Finding, Precondition, PrepareRefused};
use quorate_member::text::list;
use quorate_platform::blocking;
use serde_json::{Value, json};

use super::consensus_log::{self, Round};
use super::reading::{GIVE_KEY, NO_KEY};
use super::survey::ValidatorSurvey;
use super::{ASK, HEIGHT, NeoAdapter, VERIFY_BLOCKS};

/// The signal of a node that has no peers while the others go on.
const ALONE: &str = "no-peers";
const NOT_COMPARED: &str = "too few other validators' heights are known, so this node may only be \
                            behind; start or upgrade their agents, and run `quorate doctor`";
/// Three views of dBFT: block time × (2 + 4 + 8).
pub(super) const STALL_BLOCKS: u32 = 14;

impl NeoAdapter {
    /// Checks whether the node of `member` alone has lost the others. Only its own agent can count its
    /// peers, and does so again before the effect.
    fn alone(&self, chain: &ValidatorSurvey<'_>, member: &str) -> Vec<Precondition> {
        let Some(height) = chain.height_of(member) else {
            let fact = format!("{member} does not answer");
            return vec![Precondition::new("no-peers", ConditionResult::Unknown, fact)];
        };
        let (has_peers, fact) = match chain.own.as_ref().filter(|_| member == self.own.member) {
            Some(own) => (!own.peers.is_empty(), format!("{} peers", own.peers.len())),
            None => {
                let is_linked = chain.linked.iter().any(|it| it == member);
                (is_linked, format!("a peer of {}: {is_linked}", self.own.member))
            }
        };
        let highest = chain.height();
        vec![
            Precondition::check("no-peers", !has_peers, fact),
            Precondition::check(
                "others-go-on",
                highest > Some(height),
                format!(
                    "its height is {height} and the highest {}; if none grows, it is a stall",
                    list(highest)
                ),
            ),
        ]
    }

    fn idle_time(&self) -> Result<Duration, String> {
        let Some(files) = &self.files else { return Ok(Duration::ZERO) };
        Ok(files.config()?.idle_time())
    }

    /// Returns the time without a block that counts as a stall.
    pub(super) fn threshold(&self, block: Duration) -> Result<Duration, String> {
        if let Some(stall) = self.stall {
            return Ok(stall);
        }
        let idle = self.idle_time().map_err(|why| {
            format!("{why}; set adapter.neo.config_file, or stall_ms above twice MaxTimePerBlock")
        })?;
        Ok(idle.saturating_add(block.saturating_mul(STALL_BLOCKS)))
    }

    /// Returns how long verification waits for the next block.
    pub(super) fn block_window(&self, block: Duration) -> Duration {
        let blocks = block.saturating_mul(VERIFY_BLOCKS);
        self.verify.unwrap_or_else(|| blocks.saturating_add(self.idle_time().unwrap_or_default()))
    }

    /// Returns the preconditions for restarting a validator's consensus. They hold only if this agent
    /// has watched its own node stand at `height`, so no other agent's word can fake a stall.
    pub(super) fn stalled(&self, chain: &ValidatorSurvey<'_>, height: u64) -> Vec<Precondition> {
        let (needed, live) = (chain.needed(), chain.live().count());
        let Some(own) = &chain.own else {
            let why = format!("{} does not answer its agent", self.own.member);
            return vec![Precondition::new("height-unchanged", ConditionResult::Unknown, why)];
        };
        let on_chain = own.validators;
        let stall = match self.threshold(chain.block_time()) {
            Ok(stall) => stall,
            Err(why) => {
                return vec![Precondition::new("height-unchanged", ConditionResult::Unknown, why)];
            }
        };
        let configured = chain.validators();
        let stalled = chain.live().filter(|at| *at == height).count();
        let restore =
            format!("{live} of {needed} live; restore validators: {}", list(chain.silent()));
        let roster = format!("{configured} configured, {on_chain} on the chain");
        let still = format!(
            "{stalled} of {needed} at height {height}, and this node for {} {} ms; highest {}",
            if own.age >= stall { "over" } else { "under" },
            stall.as_millis(),
            list(chain.height())
        );
        let known = usize::try_from(on_chain).is_ok_and(|on_chain| on_chain == configured);
        let stands = own.height == height && own.age >= stall && chain.height() == Some(height);
        let (held, compared) = if chain.is_compared() {
            (ConditionResult::Yes, "other validators' heights are known")
        } else {
            (ConditionResult::Unknown, NOT_COMPARED)
        };
        vec![
            Precondition::check("validators-live", live >= needed, restore),
            Precondition::check("roster-known", known, roster),
            Precondition::new("height-compared", held, compared),
            Precondition::check("height-unchanged", stalled >= needed && stands, still),
        ]
    }

    /// Reads this validator's part in the round after `height` from neo-go's log.
    pub(super) async fn round(&self, height: u64) -> Result<Round, String> {
        let files = self.files.clone().ok_or("only neo-go's log is read")?;
        let read = blocking::run(move || consensus_log::read(&files.log()?, height));
        read.await.map_err(|why| why.to_string())?
    }

    /// Returns whether this validator has committed to the block after `height`. It asks nothing of
    /// the node's process, which may be frozen.
    pub(super) async fn has_committed(&self, height: u64) -> Result<bool, String> {
        // On a full disk, the Commit is sent although it is not logged.
        if self.own_commit_was_heard(height.saturating_add(1)) {
            return Ok(true);
        }
        let Some(program) = &self.committed else {
            let Some(context) = self.context.clone() else {
                return Ok(self.round(height).await?.has_committed);
            };
            let validators = self.nodes.iter().filter(|node| node.validator).count();
            let read = blocking::run(move || context.has_committed(height, validators));
            return read.await.map_err(|why| why.to_string())?;
        };
        let output = program.with_input(json!({ "height": height }).to_string()).ask(ASK).await;
        let answer = output.and_then(Output::answer).map_err(|failure| failure.to_string())?;
        let answer: Value = serde_json::from_slice(&answer).map_err(|why| why.to_string())?;
        answer["committed"].as_bool().ok_or_else(|| "its answer has no committed".to_owned())
    }

    fn own_commit_was_heard(&self, block: u64) -> bool {
        let own = self.members.iter().find(|(_, member)| member.as_str() == self.own.member);
        let Some((key, _)) = own else { return false };
        self.listener.read(|traffic| {
            let sender = traffic.round(block).and_then(|round| round.senders.get(key));
            sender.is_some_and(|sender| sender.commit.is_some())
        })
    }

    /// Checks that a restart forgets no commit. Unknown is a refusal.
    pub(super) async fn not_committed(&self, height: u64) -> Precondition {
        let name = "not-committed";
        match self.has_committed(height).await {
            Ok(committed) => {
                Precondition::check(name, !committed, format!("committed: {committed}"))
            }
            Err(why) => Precondition::new(name, ConditionResult::Unknown, why),
        }
    }

    /// Returns the own node's height if it has stood there long enough for a stall.
    pub(super) async fn overdue_height(&self) -> Option<u64> {
        if !self.own.validator {
            return None;
        }
        let tip = patience::timeout(ASK, self.rpc.tip()).await.ok()??;
        let stall = self.stall.unwrap_or(tip.block_time.saturating_mul(STALL_BLOCKS));
        (tip.age >= stall).then_some(tip.height)
    }

    /// Finds that this node alone has lost its peers.
    pub(super) fn isolation(&self, chain: &ValidatorSurvey<'_>) -> Option<Finding> {
        let target = self.own_target().parse().ok()?;
        let (signal, params, evidence) = (ALONE.to_owned(), Vec::new(), Vec::new());
        let is_alone = self.alone(chain, &self.own.member).iter().all(Precondition::holds);
        is_alone.then_some(Finding { signal, target, params, evidence, takes_part: false })
    }

    pub(super) async fn conditions(
        &self,
        action: &Action,
        chain: &ValidatorSurvey<'_>,
    ) -> Result<Vec<Precondition>, PrepareRefused> {
        if action.kind == Kind::ResetPeers {
            let member = action.target.as_str().strip_prefix("member:").unwrap_or_default();
            return Ok(self.alone(chain, member));
        }
        let height = action.parsed(HEIGHT, "it is not a height")?;
        let mut conditions = self.stalled(chain, height);
        // Only the validator's own agent can know, and it is asked again before the effect.
        if self.is_own(action) {
            if self.lacks_key(height, true).await {
                let why = format!("{NO_KEY}; {GIVE_KEY}");
                conditions.push(Precondition::check("validator-key", false, why));
            }
            conditions.push(self.not_committed(height).await);
        }
        Ok(conditions)
    }
}
