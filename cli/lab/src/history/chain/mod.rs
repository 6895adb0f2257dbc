//! Runs the histories of a chain: crashes, stalls, lost messages and double signers.
//!
//! No scripted operator runs. The trial causes [`faults`], and [`waits`] while it records the validators'
//! heights and `status`. The [`checker`] judges those records and the signed log's [`actions`].

mod actions;
mod checker;
mod draw;
mod faults;
mod step;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;

use self::checker::Records;
use self::step::{CHECKS, History, Step, Verb, topology};
use super::checks::Sequence;
use super::log::Log;
use super::page::Page;
use super::report::{EventKind, Gaps};
use super::violation::{Checked, Requirement};
use super::{Engine, export};
use crate::{Host, Lab, Sentries, Subject, Topology};

/// The height at which a history begins. By then the agents have heard whole rounds.
const FIRST_HEIGHT: u64 = 6;
/// The faults that a campaign counts, each with its event's name.
const FAULTS: [(Verb, &str); 7] = [
    (Verb::Crash, "crash"),
    (Verb::Stop, "stopped-consensus"),
    (Verb::Lag, "lag"),
    (Verb::Drop, "message-loss"),
    (Verb::Split, "split"),
    (Verb::Twin, "second-signer"),
    (Verb::DoubleCommit, "double-commit"),
];
/// The actions that it counts, if they have changed something.
const ACTIONS: [(Kind, &str); 4] = [
    (Kind::Restart, "restart"),
    (Kind::ForceViewChange, "view-change"),
    (Kind::BanPeer, "ban"),
    (Kind::UnbanPeer, "unban"),
];
/// The names of the other events, in the order of [`Trial::circumstances`].
const CIRCUMSTANCES: [&str; 6] = [
    "seven-validators",
    "sentries",
    "enforcers",
    "harmful-ban",
    "explained-stall",
    "lasting-stall",
];

/// A guarded chain with the records of its history so far.
pub(super) struct Trial {
    lab: Lab,
    topology: Topology,
    /// The time for one step.
    limit: Duration,
    log: Log,
    records: Records,
    /// The newest answer of `status`, unless that was a refusal, and its time.
    page: Option<Page>,
    asked: Option<Instant>,
    /// The greatest height so far, and when it was first seen.
    tip: (u64, Instant),
    /// The validators whose P2P traffic is dropped.
    cut: BTreeSet<&'static str>,
    /// The validators whose consensus was stopped, with their processes.
    stopped: BTreeMap<&'static str, u32>,
    /// The hosts of second nodes with a validator's key.
    twins: Vec<Host>,
    /// Whether a stall has been explained and has not ended, which ends the history.
    is_stalled_for_good: bool,
    /// Whether the last step was a recovery.
    has_recovered: bool,
    /// The verbs of the steps that were done.
    done: Vec<Verb>,
    gaps: Gaps,
}

impl<'a> Engine<'a> for Trial {
    type Verb = Verb;

    fn checks(_: &Subject) -> Vec<&'static Sequence> {
        CHECKS.to_vec()
    }

    fn draw(_: &Subject, seed: u64) -> Result<History, String> {
        draw::history(seed)
    }

    fn admit(_: &Subject, history: &History) -> Result<(), String> {
        step::check_members(history)
    }

    fn event_kinds(_: &Subject) -> Vec<EventKind> {
        let names = FAULTS.map(|it| it.1).into_iter().chain(ACTIONS.map(|it| it.1));
        names.chain(CIRCUMSTANCES).map(|name| (name, None)).collect()
    }

    fn begin(
        subject: &'a Subject,
        history: &History,
        limit: Duration,
        keeps_logs: bool,
    ) -> Checked<Self> {
        let topology = topology(history);
        let lab = Lab::deploy_chain(subject, topology, keeps_logs)?;
        Ok(Self {
            log: Log::of(&lab)?,
            lab,
            topology,
            limit,
            records: Records::default(),
            page: None,
            asked: None,
            tip: (0, Instant::now()),
            cut: BTreeSet::new(),
            stopped: BTreeMap::new(),
            twins: Vec::new(),
            is_stalled_for_good: false,
            has_recovered: false,
            done: Vec::new(),
            gaps: Gaps::default(),
        })
    }

    fn run(&mut self, history: &History) -> Checked {
        if self.records.samples.is_empty() {
            let what = "the new deployment has not come to rest";
            self.wait(self.limit, Requirement::Setup, what, |trial| trial.is_whole(FIRST_HEIGHT))?;
        }
        for step in &history.0 {
            self.lab.progress(format_args!("step: {step}"));
            match self.step(step)? {
                Ok(()) => self.done.push(step.verb),
                Err(why) => {
                    self.lab.note(format_args!("skipped: {why}"));
                    self.gaps.skipped_steps.push(format!("{step}: {why}"));
                }
            }
            self.has_recovered = step.is_recovery();
        }
        self.check()
    }

    fn finish(&mut self) -> Checked {
        if self.has_recovered || self.is_stalled_for_good {
            return Ok(());
        }
        self.recover(false)
    }

    fn events(&self) -> Vec<&'static str> {
        let has_acted = |kind: Kind| {
            self.records.actions.iter().any(|it| it.kind == kind && !it.effects.is_empty())
        };
        let faults = FAULTS.into_iter().map(|(verb, name)| (name, self.done.contains(&verb)));
        let actions = ACTIONS.into_iter().map(|(kind, name)| (name, has_acted(kind)));
        let all = faults.chain(actions).chain(CIRCUMSTANCES.into_iter().zip(self.circumstances()));
        all.filter(|(_, has_happened)| *has_happened).map(|(name, _)| name).collect()
    }

    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn take_gaps(&mut self) -> Gaps {
        std::mem::take(&mut self.gaps)
    }

    fn keep_logs(&self) -> Option<PathBuf> {
        self.lab.keep_logs().ok()
    }
}

/// The result of a step that violated nothing: done, or skipped for a reason.
type Attempt = Checked<Result<(), String>>;

impl Trial {
    /// Returns which of the [`CIRCUMSTANCES`] hold.
    fn circumstances(&self) -> [bool; 6] {
        let is_harmful_ban = |it: &checker::Action| {
            it.kind == Kind::BanPeer && it.effects.contains(&Effect::Harmful)
        };
        [
            self.topology.validators == 7,
            self.topology.sentries != Sentries::Absent,
            self.topology.sentries == Sentries::Enforcers,
            self.records.actions.iter().any(is_harmful_ban),
            self.records.samples.iter().any(|it| it.is_explained),
            self.is_stalled_for_good,
        ]
    }

    fn step(&mut self, step: &Step) -> Attempt {
        if self.is_stalled_for_good {
            return Ok(Err("the chain is stalled, and status explains why".to_owned()));
        }
        let members = Vec::from_iter(step.members.iter().map(|who| who.word()));
        let first = members.first().copied().unwrap_or_default();
        match step.verb {
            Verb::Layout(_) => Ok(Ok(())),
            Verb::Crash => self.inject(|trial| trial.crash(&members)),
            Verb::Stop => self.inject_stop(&members),
            Verb::Lag => self.inject(|trial| trial.lag(&members)),
            Verb::Drop => self.inject(Self::lose_messages),
            Verb::Split => self.inject(Self::split),
            Verb::Twin => self.twin(first),
            Verb::DoubleCommit => self.double_commit(first),
            Verb::Banned if !self.done.contains(&Verb::DoubleCommit) => {
                Ok(Err("no double Commit was sent".to_owned()))
            }
            Verb::Banned => self.await_ban(first).map(Ok),
            Verb::Unban => self.unban(first),
            Verb::Watch => self.watch().map(Ok),
            Verb::Settle => self.recover(false).map(Ok),
            Verb::Recover => self.recover(true).map(Ok),
        }
    }

    /// Compares the validators' newest blocks, reads the log, and checks the history so far.
    fn check(&mut self) -> Checked {
        let (names, hosts) = (self.topology.names(), self.lab.hosts_of(self.topology.names()));
        // A block's hash covers all earlier blocks.
        for height in BTreeSet::from_iter(self.lab.heights(&hosts)?.into_iter().flatten()) {
            let hashes = names.iter().zip(self.lab.blocks(&hosts, height)?);
            let blocks = hashes.filter_map(|(name, hash)| Some((height, *name, hash?)));
            self.records.blocks.extend(blocks);
        }
        let (_, text) = export::require(|| export::once(&self.lab))?;
        self.records.actions = actions::of(&self.log.verify(&text)?);
        checker::check(&self.records)
    }
}
