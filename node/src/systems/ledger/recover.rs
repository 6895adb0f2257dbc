//! `recover-vault`. The call clears the replica that it recovers, so the choice of replica and the
//! remaining data are checked.

use std::path::PathBuf;

use quorate_attest::id::Digest;
use serde::Deserialize;

use super::cluster::{Cluster, Tip, Vault};
use super::{Action, Change, Execution, LedgerAdapter, Order, answer};
use crate::action::Precondition;
use crate::host::program::{Output, Program};
use crate::member::copies::Copies;

/// The way in which a node's data is copied before its vault is cleared.
#[derive(Debug, Clone)]
pub(super) enum Copier {
    /// By the operator's program.
    Program(Program),
    /// By the agent, which fails if the running node writes meanwhile.
    Agent(Copies),
}

impl Copier {
    async fn copy(&self, member: &str, vault: Vault, order: &Order) -> Result<(), String> {
        match self {
            Self::Program(program) => {
                let input = format!("{{\"member\":\"{member}\",\"vault\":\"{vault}\"}}");
                let program = program.with_input(input);
                let output = program.run(Some(&order.proposal), order.deadline, &order.stop).await;
                let answer = output.and_then(Output::answer);
                CopyReport::read(&answer.map_err(|failure| failure.to_string())?).map(drop)
            }
            Self::Agent(copies) => {
                let kept = copies.keep(&order.proposal, order.deadline / 2).await;
                kept.map(drop).map_err(|failure| failure.to_string())
            }
        }
    }
}

impl LedgerAdapter {
    pub(super) async fn recover(
        &self,
        action: &Action,
        vault: Vault,
        now: &Cluster<'_>,
        order: &Order,
    ) -> Execution {
        let (Some((own, _)), Some(copy)) = (now.of(&self.member), &self.forensic) else {
            return Execution::refused("this node does not answer, or nothing copies its data");
        };
        if let Err(why) = copy.copy(&self.member, vault, order).await {
            return Execution::refused(format!("no forensic copy: {why}"));
        }
        // The copy took time, in which the replica may have caught up.
        let now = self.ask(order.deadline).await;
        let conditions = self.conditions(action, &Change::Recover { vault }, &now);
        if let Err(why) = Precondition::require(&conditions) {
            return Execution::refused(format!("after the copy {why}"));
        }
        let said = own.client.recover(vault, order.deadline).await;
        answer(said.map(|said| (said.success, said.message)))
    }
}

/// Whether a replica is to be recovered. *Diverged* is said of the vault on every node, so a node with
/// the majority's tip is not it; one that is lower may only lag, unless it is said to have diverged.
pub(super) fn differs(own: Option<&Tip>, agreed: Option<&Tip>, says_so: bool) -> bool {
    match (own, agreed) {
        (Some(own), Some(agreed)) if own.height == agreed.height => {
            // Without the majority's root, only the ledger's own word is left.
            if agreed.root.is_empty() { says_so } else { own.root != agreed.root }
        }
        (Some(own), Some(agreed)) => own.height < agreed.height && says_so,
        (None, _) | (_, None) => says_so,
    }
}

#[derive(Debug, Deserialize)]
struct CopyReport {
    digest: String,
    path: PathBuf,
}

impl CopyReport {
    /// That a program ended well is no copy: it names one, with a digest, and something is there.
    fn read(answer: &[u8]) -> Result<Self, String> {
        let copied: Self = serde_json::from_slice(answer)
            .map_err(|e| format!("the program names no digest and path: {e}"))?;
        copied.digest.parse::<Digest>().map_err(|e| format!("digest {:?}: {e}", copied.digest))?;
        let found = std::fs::metadata(&copied.path);
        let found = found.map_err(|e| format!("{}: {e}", copied.path.display()))?;
        let is_empty = found.is_file() && found.len() == 0
            || std::fs::read_dir(&copied.path).is_ok_and(|mut all| all.next().is_none());
        if is_empty { Err(format!("{} is empty", copied.path.display())) } else { Ok(copied) }
    }
}
