//! One agent's executor on a stage: a real journal, real certificates, a target that counts real
//! effects in a file. Only the network is played.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Word;
use quorate_attest::id::{Digest, ProposalId};
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused,
};
use quorate_node::action::role::{Bans, Roles};
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Permits, Prepared,
};
use quorate_node::adapters::Adapters;
use quorate_node::execute::record::Records;
use quorate_node::execute::{Deadlines, Executor, process_nonce};
use quorate_node::journal::{Journal, JournalHandle, Owner};
use quorate_node::log::quorum::Quorum;
use quorate_node::log::trust::View;
use tokio::sync::watch;

use super::world::{CLUSTER, World, note_signer};

/// Kills this process at once, as a power cut would: nothing is flushed, no destructor runs.
pub(crate) fn die() -> ! {
    let own = rustix::process::getpid();
    rustix::process::kill_process(own, rustix::process::Signal::KILL).expect("kill");
    loop {
        std::thread::park();
    }
}

/// What the target takes for evidence, by its digest.
pub(crate) const FORGED: &[u8] = b"a forged event";

/// What the target does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behaviour {
    /// It is changed, and the change holds.
    Works,
    /// It is changed, and says so at length.
    Talks,
    /// It is changed for the worse.
    Harms,
    /// It answers that it was changed, and was not.
    Pretends,
    /// Its preconditions hold no longer when it is asked to act.
    Refuses,
    /// It hangs until it is stopped.
    Hangs,
    /// Its preconditions do not hold.
    NotNeeded,
    /// It measures no precondition.
    Unmeasured,
    /// It refuses its rollback.
    KeepsOn,
    /// What is asked for is not its own.
    Foreign,
    /// It cannot be measured before.
    Blind,
    /// It cannot be measured afterwards.
    Dark,
    /// It is changed, but does not show whether the change is in use.
    ShowsNoUse,
    /// The process is killed right before the effect.
    DieBeforeEffect,
    /// The process is killed right after the effect.
    DieAfterEffect,
    /// The process is killed while it verifies.
    DieInVerify,
    /// The process is killed while it prepares.
    DieInPrepare,
}

/// A target whose every effect is one line in a file.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) effects: PathBuf,
    pub(crate) behaviour: Behaviour,
}

impl Target {
    pub(crate) fn count(&self) -> usize {
        fs::read_to_string(&self.effects).map_or(0, |text| text.lines().count())
    }

    /// The file that it creates when it begins to hang.
    pub(crate) fn sign_of_hanging(&self) -> PathBuf {
        self.effects.with_extension("hangs")
    }

    /// How often it refused its rollback.
    pub(crate) fn refusals(&self) -> usize {
        let file = self.effects.with_extension("refusals");
        fs::read_to_string(file).map_or(0, |text| text.lines().count())
    }

    fn effect(&self, line: &str) {
        self.line("", line);
    }

    fn line(&self, extension: &str, line: &str) {
        let path = self.effects.with_extension(extension);
        let mut file =
            fs::OpenOptions::new().create(true).append(true).open(path).expect("effects");
        writeln!(file, "{line}").expect("write");
        file.sync_all().expect("sync");
    }

    fn measured(&self) -> Witness {
        Witness::default().with("effects", Measure::Value(self.count().to_string()))
    }
}

fn before(prepared: &Prepared) -> usize {
    prepared.witness.get("effects").value().and_then(|text| text.parse().ok()).expect("a witness")
}

#[async_trait]
impl Bans for Target {
    async fn evidence(&self, _: &Action, named: &[Digest], _: Duration) -> Precondition {
        let held = if named.contains(&Digest::of(FORGED)) {
            ConditionResult::Yes
        } else {
            ConditionResult::No
        };
        Precondition { name: "evidence".into(), held, fact: "the forged event".into() }
    }

    async fn listed(&self, _: &[Word], _: Duration) -> Result<Vec<Word>, String> {
        Ok(Vec::new())
    }
}

#[async_trait]
impl Adapter for Target {
    fn describe(&self) -> Description {
        let kinds = vec![
            Kind::Restart,
            Kind::BanPeer,
            Kind::UnbanPeer,
            Kind::IsolateMember,
            Kind::Quiesce,
            Kind::DeclareDead,
        ];
        let judges = vec![Kind::BanPeer];
        Description { system: "counter".into(), kinds, judges, gaps: Vec::new() }
    }

    fn roles(&self) -> Roles<'_> {
        Roles { bans: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: std::collections::BTreeMap::new() }
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        if self.behaviour == Behaviour::DieInPrepare {
            die();
        }
        if self.behaviour == Behaviour::Foreign {
            let (target, why) = (case.action.target.to_string(), "not this one".into());
            return Err(PrepareRefused::TargetRefused { target, why });
        }
        if self.behaviour == Behaviour::Blind {
            return Err(PrepareRefused::NoWitness { why: "no answer".into() });
        }
        let held = if self.behaviour == Behaviour::NotNeeded {
            ConditionResult::No
        } else {
            ConditionResult::Yes
        };
        let condition =
            Precondition { name: "needed".into(), held, fact: format!("{:?}", self.behaviour) };
        Ok(Assessment::new(
            self.measured(),
            if self.behaviour == Behaviour::Unmeasured { vec![] } else { vec![condition] },
        ))
    }

    async fn execute(&self, _: &Prepared, order: &Order) -> Execution {
        match self.behaviour {
            Behaviour::DieBeforeEffect => die(),
            Behaviour::Hangs => {
                fs::write(self.sign_of_hanging(), "").expect("write");
                order.stop.cancelled().await;
                return Execution::new(Answer::Unknown, "stopped");
            }
            Behaviour::Pretends => return Execution::new(Answer::Applied, "surely"),
            Behaviour::Refuses => {
                return Execution::new(Answer::RefusedPrecondition, "not any more");
            }
            Behaviour::Works
            | Behaviour::Talks
            | Behaviour::Harms
            | Behaviour::NotNeeded
            | Behaviour::Unmeasured
            | Behaviour::KeepsOn
            | Behaviour::Foreign
            | Behaviour::Blind
            | Behaviour::Dark
            | Behaviour::ShowsNoUse
            | Behaviour::DieAfterEffect
            | Behaviour::DieInVerify
            | Behaviour::DieInPrepare => {}
        }
        self.effect(&order.proposal.to_string());
        if self.behaviour == Behaviour::DieAfterEffect {
            die();
        }
        let length = if self.behaviour == Behaviour::Talks { 100_000 } else { 1 };
        Execution::new(Answer::Applied, ["one line"].repeat(length).join(", "))
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::DeclareDead && self.behaviour == Behaviour::Hangs
    }

    async fn bytes_to_copy(&self, _: &Action) -> Option<u64> {
        Some(100 << 20)
    }

    async fn verify(&self, prepared: &Prepared, _: Duration) -> MeasuredEffect {
        if self.behaviour == Behaviour::DieInVerify {
            die();
        }
        let (before, now) = (before(prepared), self.count());
        let undone = prepared.action.kind == Kind::UnbanPeer;
        let effect = match (self.behaviour, undone) {
            (Behaviour::Dark, _) => Effect::Inconclusive,
            (Behaviour::ShowsNoUse, _) => Effect::Unmeasured,
            (_, true) if now == before => Effect::Effective,
            (_, true) => Effect::Ineffective,
            (Behaviour::Harms, false) if now > before => Effect::Harmful,
            (_, false) if now > before => Effect::Effective,
            (_, false) => Effect::Ineffective,
        };
        MeasuredEffect { effect, after: self.measured(), difference: format!("{before} to {now}") }
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        _: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        let mut back = prepared.clone();
        back.action.kind = Kind::UnbanPeer;
        self.verify(&back, deadline).await
    }

    async fn rollback(&self, prepared: &Prepared, _: &Order) -> Execution {
        if self.behaviour == Behaviour::KeepsOn {
            self.line("refusals", "no");
            return Execution::new(Answer::Failed, "too many requests");
        }
        let lines: Vec<String> = fs::read_to_string(&self.effects)
            .unwrap_or_default()
            .lines()
            .take(before(prepared))
            .map(str::to_owned)
            .collect();
        fs::write(&self.effects, lines.iter().map(|line| format!("{line}\n")).collect::<String>())
            .expect("write");
        Execution::new(Answer::Applied, "as before")
    }
}

/// The stage of agent `n1` in `directory`.
pub(crate) struct Stage {
    pub(crate) executor: Executor,
    pub(crate) target: Target,
    pub(crate) view: watch::Sender<View>,
    thread: std::thread::JoinHandle<()>,
}

pub(crate) fn journal_owner() -> Owner {
    Owner::new(super::name("n1"), CLUSTER.parse().expect("a cluster"))
}

pub(crate) fn open_journal(directory: &Path) -> Journal {
    let path = directory.join("journal.redb");
    if path.exists() {
        Journal::open(&path, &journal_owner()).expect("the journal opens")
    } else {
        Journal::create(&path, &journal_owner(), super::instance()).expect("a new journal")
    }
}

impl Stage {
    pub(crate) fn new(
        directory: &Path,
        world: &World,
        behaviour: Behaviour,
        quorum: Arc<dyn Quorum>,
    ) -> Self {
        let target = Target { effects: directory.join("effects"), behaviour };
        let (journal, thread) = JournalHandle::spawn(open_journal(directory)).expect("a thread");
        let (view, shown) = watch::channel(world.trust().view());
        let now = world.now;
        let executor = Executor {
            name: super::name("n1"),
            cluster: CLUSTER.parse().expect("a cluster"),
            signer: Arc::new(note_signer("agent", "n1")),
            // Another one for each stage, as each process draws its own.
            nonce: process_nonce(&directory.join("journal.redb")).expect("randomness"),
            journal,
            adapters: Adapters::none().with(Arc::new(target.clone())),
            quorum,
            view: shown,
            clock: Clock::new(move || now),
            deadlines: Deadlines {
                measure: Duration::from_secs(2),
                execute: Duration::from_secs(5),
                verify: Duration::from_secs(2),
            },
            permits: Permits::default(),
            records: Records::new(directory),
        };
        Self { executor, target, view, thread }
    }

    /// Ends it as an orderly stop does, so that the journal can be opened again.
    pub(crate) fn close(self) {
        let Self { executor, thread, .. } = self;
        drop(executor);
        thread.join().expect("the journal's thread");
    }
}
