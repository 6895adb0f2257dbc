//! `recover-vault`. The call clears the replica that it recovers, so the choice of replica and the
//! remaining data are checked.

use std::path::PathBuf;

use quorate_attest::id::Digest;
use quorate_member::copies::Copies;
use quorate_member::host::program::{Output, Program};
use quorate_member::primitive::Precondition;
use quorate_member::primitive::step::{Done, Step, StepError};
use serde::Deserialize;

use super::Ledger;
use super::change::answer;
use super::cluster::{Cluster, Tip, Vault};

/// The way in which a node's data is copied before its vault is cleared.
#[derive(Debug, Clone)]
pub(super) enum Copier {
    /// By the operator's program.
    Program(Program),
    /// By the agent, which fails if the running node writes meanwhile.
    Agent(Copies),
}

impl Copier {
    async fn copy(&self, member: &str, vault: Vault, step: &Step) -> Result<(), String> {
        match self {
            Self::Program(program) => {
                let input = format!("{{\"member\":\"{member}\",\"vault\":\"{vault}\"}}");
                let program = program.with_input(input);
                let output = program.run(Some(&step.tag), step.left(), &step.stop).await;
                let answer = output.and_then(Output::answer);
                CopyReport::read(&answer.map_err(|failure| failure.to_string())?).map(drop)
            }
            Self::Agent(copies) => {
                let kept = copies.keep(&step.tag, step.left() / 2).await;
                kept.map(drop).map_err(|failure| failure.to_string())
            }
        }
    }
}

impl Ledger {
    /// Checks that the replica of `member` differs from a majority's, and can be copied.
    pub(super) fn recovery_conditions(
        &self,
        member: &str,
        vault: Vault,
        now: &Cluster<'_>,
    ) -> Vec<Precondition> {
        let (agreed, target) = (now.agreed(vault), now.of(member));
        let own = target.and_then(|(_, says)| says.tips.get(&vault));
        let says_so = target.is_some_and(|(_, says)| says.diverged.contains(&vault));
        let text = |tip: &Tip| format!("root {} at height {}", tip.root, tip.height);
        let none = "no majority reports one root; if a node has just caught up, write to the vault \
                    and try again";
        let majority = agreed.as_ref().map_or(none.to_owned(), text);
        let tip = own.map_or("no tip".to_owned(), text);
        let report = if says_so { "reports a" } else { "reports no" };
        let replica = format!("the replica has {tip}, and {report} divergence");
        let copy = "the data directory is copied aside first";
        vec![
            Precondition::check("majority-agrees", agreed.is_some(), majority),
            Precondition::check("replica-differs", differs(own, agreed.as_ref(), says_so), replica),
            Precondition::check("forensic-copy", self.forensic.is_some(), copy),
        ]
    }

    pub(super) async fn recover(
        &self,
        member: &str,
        vault: Vault,
        step: &Step,
    ) -> Result<Done, StepError> {
        let own = self.node(member).filter(|_| member == self.member);
        let Some((own, copier)) = own.zip(self.forensic.as_ref()) else {
            return Err(StepError::Refused(format!(
                "this agent runs beside member:{}",
                self.member
            )));
        };
        let copied = copier.copy(member, vault, step).await;
        copied.map_err(|why| StepError::Refused(format!("no forensic copy: {why}")))?;
        // The copy took time, in which the replica may have caught up.
        let now = self.ask(step.left()).await;
        Precondition::require(&self.recovery_conditions(member, vault, &now))
            .map_err(|why| StepError::Refused(format!("after the copy {why}")))?;
        answer(own.client.recover(vault, step.left()).await.map(|it| (it.success, it.message)))
    }
}

/// Whether a replica is to be recovered. *Diverged* is said of the vault on every node, so a node with
/// the majority's tip is not it; one that is lower may only lag, unless it is said to have diverged.
fn differs(own: Option<&Tip>, agreed: Option<&Tip>, says_so: bool) -> bool {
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
