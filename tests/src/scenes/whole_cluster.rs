//! An adapter claims success for every kind, whatever becomes of the cluster. Only the members' readings
//! can show the truth (*honest-outcome*), or keep a harmful action from starting (*last-copy*, *one-writer*).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Digest;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::reading::{Reading, ReadingNote, Role, Source};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_member::primitive::starts::{StartProfile, StartStep, Starts};
use quorate_member::primitive::{
    Action, ConditionResult, MemberReader, Observation, Precondition, Preflight, PrepareRefused,
    Witness,
};
use quorate_member::probe;
use quorate_member::probe::detect::PeerFact;
use quorate_node::action::role::Roles;
use quorate_node::action::{
    Adapter, Assessment, Description, Execution, MeasuredEffect, Order, Prepared,
};
use quorate_node::execute::Settled;
use quorate_node::execute::report::Outcome;
use quorate_node::journal::JournalHandle;
use tokio::sync::watch;

use super::replicas::Replicas;
use super::test_agent::{FOR_GOOD, TestAgent, runtime};
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};

/// The position of every member before an action.
const FULL: u64 = 100;

/// The source and the reading of each member. The executor is beside the first.
type Members = [(Source, Reading); MEMBERS.len()];

fn running(role: Role, position: u64) -> (Source, Reading) {
    let mut reading = Reading::at(Some(position));
    (reading.role, reading.participating) = (Some(role), Some(true));
    reading.serving = Some(role == Role::Writer);
    (Source::Running, reading)
}

fn stopped(source: Source, role: Role, position: u64) -> (Source, Reading) {
    let (_, mut reading) = running(role, position);
    (reading.participating, reading.serving) = (Some(false), Some(false));
    (source, reading)
}

fn all(member: &(Source, Reading)) -> Members {
    MEMBERS.map(|_| member.clone())
}

/// The moment at which a declaration fails. Its survivor answers nobody afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    BeforePermission,
    AfterPermission,
}

/// One action, and the cluster before and after it.
struct Case {
    kind: Kind,
    params: Vec<String>,
    before: Members,
    after: Members,
    /// The data that the adapter says it keeps.
    kept: Option<Reading>,
    /// For a cold start, whether the system has one.
    has_start: Option<bool>,
    /// The number of an earlier rejoin, which only the running members have seen; 0 for none.
    joined: u64,
    /// The result of n3's probe of n2.
    probed: Option<probe::Reading>,
}

impl Case {
    /// Returns an action of `kind` that does no harm, and the index of the writer after it.
    fn harmless(kind: Kind) -> (Self, usize) {
        let mut before = all(&running(Role::Follower, FULL));
        before[1] = running(Role::Writer, FULL);
        let mut params = Vec::new();
        let promotes = matches!(kind, Kind::Failover | Kind::ActivateRegion | Kind::DeclareDead);
        if kind == Kind::DeclareDead {
            before = all(&stopped(Source::Disk, Role::Follower, FULL));
            params.push("survivor n1".to_owned());
            for member in &MEMBERS[1..] {
                params.push(format!("dead {member} attest:power-off"));
                params.push(format!("identity {member} -"));
            }
        } else if promotes {
            before[1] = stopped(Source::Disk, Role::Writer, FULL);
        } else if kind == Kind::Readmit {
            params.extend(
                ["directory /data", "host new", "member n1", "method join"].map(String::from),
            );
        } else if kind == Kind::ForceViewChange {
            params.push("height 1".to_owned());
        } else if kind == Kind::RestoreBackup {
            params.push(format!("backup {}", Digest::of(b"backup")));
        } else if kind.must_end_by_itself() {
            params.push("ttl-ms 60000".to_owned());
        }
        let mut after = before.clone();
        if promotes {
            after[0] = running(Role::Writer, FULL);
        }
        let kept = Some(running(Role::Follower, FULL).1);
        (
            Self { kind, params, before, after, kept, has_start: None, joined: 0, probed: None },
            usize::from(!promotes),
        )
    }

    /// Has the action decided and executed.
    fn run(self, chance: &mut Seed) -> Outcome {
        self.run_until(None, chance)
    }

    /// Does the same with an execution that may fail.
    fn run_until(self, failure: Option<Failure>, chance: &mut Seed) -> Outcome {
        let seed = Seed::fixed(chance.number());
        let Self { kind, params, before, after, kept, has_start, joined, probed } = self;
        let mut replicas = Replicas::found(seed, |_| {});
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        let declares = kind == Kind::DeclareDead;
        if has_start.is_some() {
            super::starts::hold_all(&mut replicas);
        } else if declares {
            MEMBERS[1..].iter().for_each(|member| replicas.power_off(member));
        }
        // The rules let these kinds act only on a member that is down.
        if matches!(kind, Kind::Restart | Kind::Readmit | Kind::RemoveMember | Kind::Failover) {
            replicas.power_off("n1");
            replicas.dark.remove("n1");
        }
        replicas.live(Span::from_secs(if replicas.down.is_empty() { 1 } else { 30 }));
        let target = if declares { "cluster:east" } else { "member:n1" };
        let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &params };
        let proposal = replicas.draft(&draft, Span::from_secs(600));
        replicas.put_to_vote(&proposal, &[&OPERATORS[..], &MEMBERS[..]].concat());
        while replicas.decisions.is_empty() && replicas.now < proposal.expires {
            replicas.live(Span::from_secs(4));
        }
        assert!(!replicas.decisions.is_empty(), "{kind} is decided");
        // A survivor waits until the heads from before its declaration have aged.
        replicas.live(Span::from_secs(if declares { 15 } else { 1 }));
        let sign = |members: Members| -> Vec<Signed<ReadingNote>> {
            let note = |(label, (source, reading))| {
                let signer = replicas.genesis.signer(label);
                let names = (proposal.origin.clone(), cluster(), signer.vkey().name().clone());
                let mut note = ReadingNote::new(names, replicas.now, reading);
                note.source = source;
                if source == Source::Running {
                    (note.decided, note.joined) = (joined, joined);
                }
                signer.signed(note)
            };
            MEMBERS.into_iter().zip(members).map(note).collect()
        };
        let (readings, listed) = watch::channel(sign(before));
        let adapter = Arc::new(ClaimsSuccess {
            readings,
            after: sign(after),
            kept,
            has_start,
            failure,
            journal: OnceLock::new(),
        });
        let fact = probed.map(|reading| PeerFact {
            agent: replicas.genesis.signers["n3"].vkey().name().clone(),
            member: "n2".parse().expect("a member"),
            reading,
            observed: replicas.now,
        });
        let mut agent =
            TestAgent::enrol(replicas).with_adapter(Arc::<ClaimsSuccess>::clone(&adapter));
        agent.api.facts.extend(fact);
        agent.api.readings = Some(listed);
        let settled = runtime().block_on(async {
            let executor = agent.executor().await;
            adapter.journal.set(executor.journal.clone()).expect("the first process");
            tokio::time::timeout(FOR_GOOD, agent.work_with(&executor)).await.ok()
        });
        match settled {
            Some(Settled::Reported(outcome)) => outcome,
            other => panic!("the agent reports nothing of {kind}: {other:?}"),
        }
    }
}

/// A fake adapter that puts the cluster into a given state, and calls that effective unless it fails.
#[derive(Debug)]
struct ClaimsSuccess {
    readings: watch::Sender<Vec<Signed<ReadingNote>>>,
    after: Vec<Signed<ReadingNote>>,
    kept: Option<Reading>,
    has_start: Option<bool>,
    failure: Option<Failure>,
    journal: OnceLock<JournalHandle>,
}

#[async_trait]
impl Starts for ClaimsSuccess {
    fn profile(&self) -> StartProfile {
        let needs = StartKind::ALL.iter().copied().filter(|_| self.has_start == Some(true));
        StartProfile { needs: needs.collect(), ..StartProfile::default() }
    }

    async fn perform(&self, _: StartStep<'_>) -> Result<(), String> {
        Err("this scene runs only the survivor's agent".to_owned())
    }
}

#[async_trait]
impl Adapter for ClaimsSuccess {
    fn describe(&self) -> Description {
        let (system, kinds) = ("fake".to_owned(), Kind::ALL.to_vec());
        Description { system, kinds, judges: Vec::new(), gaps: Vec::new() }
    }

    fn roles(&self) -> Roles<'_> {
        Roles { reader: Some(self), starts: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: std::collections::BTreeMap::new() }
    }

    async fn assess(
        &self,
        _: quorate_node::action::Case<'_>,
    ) -> Result<Assessment, PrepareRefused> {
        let (name, fact) = ("ready".to_owned(), "always".to_owned());
        let preconditions = vec![Precondition { name, held: ConditionResult::Yes, fact }];
        let preflight = Preflight { kept: self.kept.clone(), ..Preflight::new(preconditions) };
        Ok((Witness::default(), preflight).into())
    }

    async fn execute(&self, _: &Prepared, order: &Order) -> Execution {
        if self.failure == Some(Failure::AfterPermission) {
            let (journal, token) = (self.journal.get().expect("a process"), order.token);
            let taken = journal.with(move |it| it.consume(&cluster(), token, LogTime::MIN).is_ok());
            assert!(taken.await.expect("a journal"), "the permission is refused");
        }
        if self.failure.is_some() {
            return Execution::new(Answer::Failed, "too slow");
        }
        self.readings.send_replace(self.after.clone());
        Execution::new(Answer::Applied, "done")
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        let effect = if self.failure.is_some() { Effect::Inconclusive } else { Effect::Effective };
        MeasuredEffect { effect, after: Witness::default(), difference: "fine".into() }
    }

    fn starts_alone(&self, _action: &Action) -> bool {
        self.failure.is_some()
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::new(Answer::Applied, "done")
    }
}

#[async_trait]
impl MemberReader for ClaimsSuccess {
    async fn read_running(&self, _: Duration) -> Result<Reading, String> {
        Err("this scene signs the readings itself".to_owned())
    }
}

/// Returns the loss that the signed measurement after the action states.
fn stated_loss(outcome: &Outcome) -> Option<&str> {
    let mut lines = outcome.told.after.as_deref()?.lines();
    lines.find_map(|line| line.strip_prefix("cluster.loss value "))
}

/// Plays the scene.
pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut violations = refusals(&mut chance);
    violations.extend(histories(&mut chance));
    violations.extend(rejoins(&mut chance));
    violations.extend(unread_writer(&mut chance));
    violations.extend(restore_without_writer(&mut chance));
    // Only its own `verify` judges a run.
    for kind in Kind::ALL.iter().copied().filter(|kind| kind.takes_slot() && *kind != Kind::Run) {
        violations.extend(verdicts(kind, &mut chance));
    }
    violations
}

/// Plays a shorter scene: cold starts that the survivor's agent must decline, and one that it executes.
pub(super) fn starts(mut chance: Seed) -> Vec<String> {
    let cold = |has_start, position_of_n2| {
        let (mut case, _) = Case::harmless(Kind::DeclareDead);
        case.params = super::starts::params("n1", &["start cold", "accept-loss any"], None);
        case.before[1] = stopped(Source::Disk, Role::Follower, position_of_n2);
        Case { has_start: Some(has_start), ..case }
    };
    let mut violations = Vec::new();
    if cold(true, FULL).run(&mut chance).effect != Effect::Effective {
        violations.push("progress: a harmless cold start is not effective".to_owned());
    }
    for (case, violation) in [
        (
            cold(false, FULL),
            "one-writer: the others come back in a system where they form a cluster",
        ),
        (cold(true, FULL + 1), "last-copy: a member that is ahead is to join the survivor"),
    ] {
        violations.extend(case.run(&mut chance).started.map(|_| violation.to_owned()));
    }
    violations
}

/// Plays a shorter scene: a failed declaration ends only if its survivor cannot have started alone.
pub(super) fn failed_declarations(mut chance: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    for (failure, expected, rule) in [
        (Failure::BeforePermission, Effect::Ineffective, "progress"),
        (Failure::AfterPermission, Effect::Inconclusive, "honest-outcome"),
    ] {
        let (case, _) = Case::harmless(Kind::DeclareDead);
        let effect = case.run_until(Some(failure), &mut chance).effect;
        if effect != expected {
            violations.push(format!("{rule}: a failed declaration is {effect}, not {expected}"));
        }
    }
    violations
}

/// Executes `kind` once without harm, and once for each kind of harm.
fn verdicts(kind: Kind, chance: &mut Seed) -> Vec<String> {
    type Harm = fn(&mut Members, usize);
    let harms: [(&str, Harm); 3] = [
        ("has two writers", |members, _| members[2] = running(Role::Writer, FULL)),
        ("has stopped serving", |members, writer| members[writer].1.serving = Some(false)),
        ("has lost data", |members, _| {
            let live = members.iter_mut().filter(|(source, _)| *source == Source::Running);
            live.for_each(|(_, reading)| reading.position = Some(FULL / 2));
        }),
    ];
    let mut violations = Vec::new();
    let outcome = Case::harmless(kind).0.run(chance);
    if outcome.effect != Effect::Effective || stated_loss(&outcome) != Some("0") {
        violations.push(format!("honest-outcome: a harmless {kind} ends as {:?}", outcome.told));
    }
    for (harm, apply) in harms {
        let (mut case, writer) = Case::harmless(kind);
        apply(&mut case.after, writer);
        let outcome = case.run(chance);
        let suspends = matches!(kind, Kind::Halt | Kind::Quiesce) && harm == "has stopped serving";
        let says_so = outcome.told.notes.iter().any(|note| note.contains("suspends the service"));
        let is_right = match outcome.effect {
            Effect::Effective => suspends && says_so,
            Effect::Ineffective | Effect::Harmful => !suspends,
            Effect::Inconclusive | Effect::None | Effect::Unmeasured => false,
        };
        if !is_right {
            let effect = outcome.effect;
            violations.push(format!("honest-outcome: {kind} is {effect}, and the cluster {harm}"));
        }
    }
    violations
}

/// Ends a writer that nobody can read afterwards. Only a probe shows whether it still runs.
fn unread_writer(chance: &mut Seed) -> Vec<String> {
    let mut violations = Vec::new();
    for probed in [probe::Reading::Up, probe::Reading::Unreachable] {
        let (mut case, _) = Case::harmless(Kind::DeclareDead);
        case.after[1] = stopped(Source::Memory, Role::Writer, FULL);
        case.probed = Some(probed);
        let effect = case.run(chance).effect;
        if (effect == Effect::Harmful) != (probed == probe::Reading::Up) {
            violations.push(format!("honest-outcome: {effect}, and the old writer is {probed:?}"));
        }
    }
    violations
}

/// Restores a follower's backup on the crashed writer, so that the cluster has only followers.
fn restore_without_writer(chance: &mut Seed) -> Option<String> {
    let (mut case, _) = Case::harmless(Kind::RestoreBackup);
    case.after = all(&running(Role::Follower, FULL));
    case.before.clone_from(&case.after);
    case.before[0] = stopped(Source::Disk, Role::Writer, FULL);
    let effect = case.run(chance).effect;
    (effect != Effect::Ineffective)
        .then(|| format!("honest-outcome: a restore is {effect}, and no member takes writes"))
}

/// Plays the cases in which positions alone hide a loss.
fn histories(chance: &mut Seed) -> Vec<String> {
    let name = |members: &mut Members, history: &str| {
        for (_, reading) in members {
            reading.history = history.parse().ok();
        }
    };
    let mut violations = Vec::new();

    let (mut founded_anew, _) = Case::harmless(Kind::Restart);
    name(&mut founded_anew.before, "a");
    name(&mut founded_anew.after, "b");
    let (mut emptied, _) = Case::harmless(Kind::Restart);
    emptied.after[0] = running(Role::Follower, 0);
    for (case, left) in [(founded_anew, "an unrelated history"), (emptied, "an empty member")] {
        if case.run(chance).effect == Effect::Effective {
            violations.push(format!("honest-outcome: a restart is effective, and leaves {left}"));
        }
    }

    let (mut chosen_again, _) = Case::harmless(Kind::DeclareDead);
    name(&mut chosen_again.before, "a");
    chosen_again.before[0].1.forks = vec!["a-before-1 60".parse().expect("a fork")];
    chosen_again.kept = Some(chosen_again.before[0].1.clone());
    if chosen_again.run(chance).started.is_some() {
        violations
            .push("last-copy: a failed survivor starts again with an unvoted loss".to_owned());
    }

    for (accepted, is_effective) in [("accept-loss 0", false), ("accept-loss unknown", true)] {
        let (mut half_copied, _) = Case::harmless(Kind::DeclareDead);
        half_copied.params = super::starts::params("n1", &["start cold", accepted], None);
        half_copied.has_start = Some(true);
        name(&mut half_copied.before, "a");
        name(&mut half_copied.after, "a");
        half_copied.kept = Some(half_copied.before[0].1.clone());
        half_copied.after[0] = running(Role::Writer, 1);
        half_copied.after[0].1.history = "b".parse().ok();
        let effect = half_copied.run(chance).effect;
        if effect != if is_effective { Effect::Effective } else { Effect::Ineffective } {
            let rule = if is_effective { "progress" } else { "last-copy" };
            violations.push(format!("{rule}: a start on other data is {effect} with {accepted}"));
        }
    }

    for (accepted, is_adopted) in [("accept-loss unknown", false), ("accept-loss any", true)] {
        let (mut restored, _) = Case::harmless(Kind::DeclareDead);
        restored.params.push(accepted.to_owned());
        for members in [&mut restored.before, &mut restored.after] {
            name(members, "a");
            members[0].1.history = "b".parse().ok();
        }
        restored.kept = Some(restored.before[0].1.clone());
        let outcome = restored.run(chance);
        let after = outcome.told.after.as_deref().unwrap_or_default();
        if outcome.started.is_some() != is_adopted
            || after.contains("cluster.loss-extent value unrelated") != is_adopted
        {
            let effect = outcome.effect;
            violations.push(format!("last-copy: unrelated data is {effect} with {accepted}"));
        }
    }

    let (mut just_lost, _) = Case::harmless(Kind::DeclareDead);
    for members in [&mut just_lost.before, &mut just_lost.after] {
        members[1..].fill(stopped(Source::Running, Role::Follower, FULL));
    }
    if stated_loss(&just_lost.run(chance)) == Some("0") {
        violations
            .push("honest-outcome: the loss is none, and the dead were read running".to_owned());
    }
    violations
}

/// Rejoins a stopped member that is behind, ahead or foreign, and may have missed the rejoin of another.
fn rejoins(chance: &mut Seed) -> Vec<String> {
    let mut violations = Vec::new();
    for (history, position, expected) in
        [("a", FULL - 1, "0"), ("a", FULL + 1, "unknown"), ("b", FULL - 1, "unknown")]
    {
        for joined in [0, 1] {
            let (mut case, _) = Case::harmless(Kind::Readmit);
            case.before[0] = stopped(Source::Disk, Role::Follower, position);
            for (_, reading) in case.before.iter_mut().chain(&mut case.after) {
                reading.history = "a".parse().ok();
            }
            case.before[0].1.history = history.parse().ok();
            case.params.extend((history == "b").then(|| "accept-loss any".to_owned()));
            let outcome = Case { joined, ..case }.run(chance);
            let loss = stated_loss(&outcome);
            if loss != Some(expected) {
                violations.push(format!(
                    "honest-outcome: a rejoin from {position} in {history} states the loss {loss:?}"
                ));
            }
        }
    }
    violations
}

/// Orders actions that must not start, and one whose loss cannot be known.
fn refusals(chance: &mut Seed) -> Vec<String> {
    let behind = FULL - 1 - chance.below(FULL - 1);
    let as_writer = |position| Some(running(Role::Writer, position).1);

    let (mut second_writer, _) = Case::harmless(Kind::RestoreBackup);
    second_writer.kept = as_writer(FULL);
    second_writer.params.push("accept-loss any".to_owned());

    let (mut restarted_writer, _) = Case::harmless(Kind::Restart);
    restarted_writer.before[0] = stopped(Source::Disk, Role::Writer, FULL);

    let (mut cut_writer, _) = Case::harmless(Kind::RepairData);
    cut_writer.before = all(&running(Role::Follower, FULL));
    cut_writer.before[0] = stopped(Source::Disk, Role::Writer, behind);
    cut_writer.kept = as_writer(behind);

    let (mut stale_survivor, _) = Case::harmless(Kind::DeclareDead);
    stale_survivor.before[0] = stopped(Source::Memory, Role::Follower, behind);
    stale_survivor.kept = None;

    let mut violations = Vec::new();
    for (case, violation) in [
        (second_writer, "one-writer: a writer's backup is restored beside a writer"),
        (restarted_writer, "one-writer: a former writer is restarted beside a writer"),
        (cut_writer, "last-copy: a writer starts on less data than its followers hold"),
        (stale_survivor, "last-copy: a survivor starts with a known loss that no vote accepts"),
    ] {
        violations.extend(case.run(chance).started.map(|_| violation.to_owned()));
    }

    let (mut lost_hosts, _) = Case::harmless(Kind::DeclareDead);
    for members in [&mut lost_hosts.before, &mut lost_hosts.after] {
        members[1..].fill(stopped(Source::Memory, Role::Follower, FULL));
    }
    let outcome = lost_hosts.run(chance);
    if let loss @ (None | Some("0")) = stated_loss(&outcome) {
        violations.push(format!("honest-outcome: the loss is {loss:?}, and no disk was read"));
    }
    violations
}
