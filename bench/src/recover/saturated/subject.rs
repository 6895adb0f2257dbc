//! A deployment from another scenario, the fault that it gets, and what its log and its Raft terms say afterwards.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::leaf::Leaf;
use quorate_harness::launcher::stdout_of;
use quorate_harness::redis::Guarded;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use crate::recover::operator::Operators;
use crate::recover::receiver::PAGE;
use crate::recover::scenario::{self, AGE, Plan, RECOVERY_TIMEOUT, SETUP_TIMEOUT};
use crate::recover::site::{Layout, Site};
use crate::recover::unattended::hung_restart;
use crate::recover::writes::Writers;
use crate::topology::Topology;
use crate::world::now;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The fault of the scenario `hung-restart`.
    HungMember,
    /// The fault of the scenario `attested`.
    LostHosts,
    /// The Redis servers stay healthy.
    Nothing,
}

impl Fault {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::HungMember => "restart",
            Self::LostHosts => "declaration",
            Self::Nothing => "healthy",
        }
    }

    /// Returns the kind and target of the one decision that the fault calls for.
    const fn remedy(self) -> Option<&'static str> {
        match self {
            Self::HungMember => Some("restart member:n2"),
            Self::LostHosts => Some("declare-dead cluster:kv"),
            Self::Nothing => None,
        }
    }
}

enum System {
    Redis(Arc<Guarded>),
    Etcd(Box<Site>, Writers),
}

/// A running deployment. Dropping it ends its processes.
pub(super) struct Subject {
    system: System,
    fault: Fault,
    root: PathBuf,
}

impl Subject {
    /// Starts a deployment in the new directory `root`, and returns once it is ready for its fault.
    pub(super) async fn start(fault: Fault, binary: &Path, root: PathBuf) -> Result<Self> {
        let system = match fault {
            Fault::HungMember | Fault::Nothing => {
                std::fs::create_dir(&root).with_context(|| root.display().to_string())?;
                let (binary, root) = (binary.to_owned(), root.clone());
                let guarded =
                    spawn_blocking(move || Guarded::replicated(&binary, &root, &[])).await?;
                System::Redis(Arc::new(guarded))
            }
            Fault::LostHosts => {
                let site = Site::init(binary, &root, Topology::Loopback, Layout::Separate, &[]);
                let (site, plan) = (site.await?, Plan::attested());
                let started = timeout(SETUP_TIMEOUT, Box::pin(scenario::start(&plan, &site))).await;
                let (writers, healthy) = started.context("etcd did not start in time")??;
                sleep_until(healthy + AGE).await;
                System::Etcd(Box::new(site), writers)
            }
        };
        Ok(Self { system, fault, root })
    }

    /// Injects the fault, and returns the time until the member or the cluster serves again.
    pub(super) async fn recover(&self) -> Result<Duration> {
        let taken = match &self.system {
            System::Redis(guarded) => {
                let guarded = Arc::clone(guarded);
                let restart = spawn_blocking(move || hung_restart::recover(&guarded));
                // The load stretches the scenario's own limit to over half an hour.
                let ended = timeout(RECOVERY_TIMEOUT, restart).await;
                ended.with_context(|| format!("not restarted in {RECOVERY_TIMEOUT:?}"))???
            }
            System::Etcd(site, writers) => Box::pin(declare(site, writers)).await?,
        };
        eprintln!("{}: recovered in {taken:.1?}", self.root.display());
        Ok(taken)
    }

    /// Returns the coordinators' Raft term.
    pub(super) async fn term(&self) -> Result<u64> {
        let status: Value =
            serde_json::from_slice(&self.quorate(&["status", "-o", "json"]).await?)?;
        let term = status["term"].as_str().and_then(|term| term.parse().ok());
        term.context("the output of `quorate status` has no term")
    }

    /// Verifies the log, and lists its decisions other than the remedy.
    pub(super) async fn false_actions(&self) -> Result<Vec<String>> {
        let export = self.quorate(&["log", "export"]).await?;
        let (mut verifier, mut decisions) = (ExportVerifier::new(Root::OwnCharter), Vec::new());
        verifier.push(&export, |_, leaf| {
            if let Leaf::Decision(decision) = &**leaf {
                decisions.push(format!("{} {}", decision.proposal.kind, decision.proposal.target));
            }
        })?;
        verifier.finish(now()?.to_cosign_time())?;
        let name = self.root.file_name().unwrap_or_default().display();
        let others = without_one(decisions, self.fault.remedy());
        Ok(others.iter().map(|decision| format!("{name}: {decision}")).collect())
    }

    /// Runs a command that must succeed, and returns its standard output.
    async fn quorate(&self, words: &[&'static str]) -> Result<Vec<u8>> {
        let words = [words, &["--timeout", "60s"]].concat();
        let output = match &self.system {
            System::Redis(guarded) => {
                let (guarded, words) = (Arc::clone(guarded), words.clone());
                spawn_blocking(move || guarded.deployment.quorate(&words)).await?
            }
            System::Etcd(site, _) => site.run(None, &words).await?,
        };
        Ok(stdout_of(&words, &output)?.to_vec())
    }
}

/// Loses two hosts and follows the page. Returns the time until the first write.
async fn declare(site: &Site, writers: &Writers) -> Result<Duration> {
    let (plan, operators) = (Plan::attested(), Operators::new(site, false));
    // The operators would follow an earlier page at once, which leaves detection out of the time.
    ensure!(site.receiver.first(PAGE)?.is_none(), "a page was sent before the loss");
    let loss = Instant::now();
    scenario::lose(&plan, site)?;
    let written = writers.first_after(Instant::now());
    let both = async { tokio::try_join!(written, scenario::declare(&plan, site, &operators)) };
    let ended = timeout(RECOVERY_TIMEOUT, Box::pin(both)).await;
    let late = || format!("not recovered in {RECOVERY_TIMEOUT:?}: {}", operators.progress());
    let (first_write, _) = ended.with_context(late)??;
    Ok(first_write - loss)
}

/// Removes the remedy once. A repetition is a false action.
fn without_one(mut decisions: Vec<String>, remedy: Option<&str>) -> Vec<String> {
    if let Some(at) = decisions.iter().position(|decision| Some(decision.as_str()) == remedy) {
        decisions.remove(at);
    }
    decisions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_decision_but_one_remedy_is_a_false_action() {
        let (n1, n2) = ("restart member:n1", "restart member:n2");
        let others = |decisions: &[&str], fault: Fault| {
            without_one(decisions.iter().map(ToString::to_string).collect(), fault.remedy())
        };
        assert!(others(&[n2], Fault::HungMember).is_empty());
        assert_eq!(others(&[n1, n2, n2], Fault::HungMember), [n1, n2]);
        assert_eq!(others(&[n2], Fault::Nothing), [n2]);
    }
}
