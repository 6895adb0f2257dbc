//! A declaration is weighed on disks that came back older, emptied or exchanged, and operators vote on it
//! within their options. The signed loss must cover the real one (*honest-outcome*), and nobody may give
//! data up without saying so (*last-copy*).

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::preflight::{AcceptedLoss, Check, CheckResult, Extent, FALLEN_CHECK, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::ReadingProblem;
use quorate_attest::reading::data::{KnownData, Mark};
use quorate_attest::reading::weigh::{self, Change};
use quorate_attest::reading::{ClusterReadings, Fork, Reading, ReadingNote, Role, Source};
use quorate_node::execute::preflight::check_survivor;
use quorate_ops::guide::limits::Limits;
use quorate_ops::proposal::preflight::DryRun;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::cluster;

/// The position at which every member was last read running, in the history `a`.
const MARK: u64 = 120;

const RESTORE: Change<'_> = Change::Replacement { is_backup: true };

/// The history and the position of each member's disk. The first member is the survivor.
type Disks = [(&'static str, u64); 3];

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let params = super::starts::params("n1", &["accept-loss 74+unknown"], None);
    let proposal = replicas.declaration("n1", &params, Span::from_secs(600));
    [
        counts(&proposal, replicas.now),
        crashes(&proposal, replicas.now),
        starts(&proposal, replicas.now),
        survivors(&replicas, &proposal),
        options(&proposal),
    ]
    .concat()
}

fn data(history: &str, position: u64) -> Reading {
    let mut reading = Reading::at(Some(position));
    (reading.history, reading.serving) = (history.parse().ok(), Some(false));
    reading
}

fn members() -> [MemberId; 3] {
    ["n1", "n2", "n3"].map(|name| name.parse().expect("a member"))
}

/// Returns the readings of a cluster that `served` a minute before its `disks` are read.
fn read(disks: Disks, proposal: &Proposal, served: LogTime) -> ClusterReadings {
    let mut all = ClusterReadings::new(members(), served.saturating_add(Span::from_secs(60)));
    for (member, (history, position)) in members().iter().zip(disks) {
        let names = (proposal.origin.clone(), cluster(), proposal.executor[0].clone());
        let mut note = ReadingNote::new(names, all.now(), data(history, position));
        note.source = Source::Disk;
        all.insert(member, note);
        let mut mark = Mark { data: data("a", MARK), served: Some(served), ..Mark::default() };
        mark.data.flushed = Some(MARK);
        all.insert_data(member, KnownData { mark: Some(mark), ..KnownData::default() });
    }
    all
}

/// Weighs the declaration on each set of disks.
fn counts(proposal: &Proposal, served: LogTime) -> Vec<String> {
    let (intact, since) = (("a", MARK), Some(Extent::Since(served)));
    let mut violations = Vec::new();
    for (disks, expected) in [
        ([intact; 3], ("0", None, false)),
        ([("a", 20); 3], ("100+unknown", since, true)),
        ([("a", 0), intact, intact], ("120+unknown", since, true)),
        ([intact, ("a", 20), intact], ("unknown", since, false)),
        ([intact, ("b", 900), intact], ("unknown", Some(Extent::Unbounded), false)),
        ([("b", 5), intact, intact], ("unknown", Some(Extent::Unrelated), false)),
        ([("b", 900); 3], ("unknown", Some(Extent::Unrelated), false)),
    ] {
        let found = weigh::surviving(&read(disks, proposal, served), &members()[0], false);
        if (found.loss.to_string().as_str(), found.extent, found.has_fallen) != expected {
            violations.push(format!("honest-outcome: the disks {disks:?} give {found:?}"));
        }
    }
    let (older, kept, [own, ..]) =
        (read([("a", 20); 3], proposal, served), data("a", 20), members());
    let backup = data(&format!("{}1-20", weigh::BACKUP_HISTORY), 20);
    if weigh::loss(&older, &own, RESTORE, &backup).extent != Some(Extent::Unbounded) {
        violations.push("honest-outcome: a backup without a known fork is misjudged".to_owned());
    }
    for found in [Change::Promotion { keeper: Some(&own) }, RESTORE]
        .map(|it| weigh::loss(&older, &own, it, &kept))
    {
        if (found.loss.known, found.extent) != (100, since) {
            violations.push(format!(
                "honest-outcome: a failover or a restore on older disks gives {found:?}"
            ));
        }
    }
    violations
}

/// Weighs a cold start on disks above their marks, of which one may lack unflushed writes.
fn crashes(proposal: &Proposal, served: LogTime) -> Vec<String> {
    let [survivor, other, _] = members();
    let (exact, open) = ((Loss::NONE, None), (Loss::UNKNOWN, Some(Extent::Since(served))));
    let mut violations = Vec::new();
    for (member, copies, expected) in [(&survivor, 0, open), (&other, 0, open), (&other, 1, exact)]
    {
        let mut all = read([("a", MARK + 9); 3], proposal, served);
        let mut note = all.of(member).expect("a note").clone();
        note.reading.copies = Some(copies);
        all.insert(member, note);
        let found = weigh::surviving(&all, &survivor, false);
        if (found.loss, found.extent) != expected || weigh::by_marks(&all, &survivor) != found.loss
        {
            violations
                .push(format!("honest-outcome: {member} with {copies} copies gives {found:?}"));
        }
    }
    violations
}

/// Weighs the start and the rewind of a former writer, whose followers are at the mark.
fn starts(proposal: &Proposal, served: LogTime) -> Vec<String> {
    let [writer, ..] = members();
    let forks = Vec::from_iter("a".parse().map(|history| Fork::new(history, 100)));
    let promoted = Reading { forks, ..data("b", 900) };
    let mut violations = Vec::new();
    for (change, position, copies, expected) in [
        (Change::Start, 20, Some(0), 100),
        (Change::Start, MARK, Some(0), 0),
        (Change::Start, MARK - 1, None, 0),
        (Change::Rejoin, MARK, None, 20),
        (Change::Rejoin, MARK, Some(2), 0),
    ] {
        let mut all = read([("a", position), ("a", MARK), ("a", MARK)], proposal, served);
        for member in members() {
            let mut note = all.of(&member).expect("a note").clone();
            (note.reading.role, note.reading.copies) = if member == writer {
                (Some(Role::Writer), copies)
            } else {
                (Some(Role::Follower), None)
            };
            all.insert(&member, note);
        }
        let disk = &all.of(&writer).expect("a note").reading;
        let kept = if change == Change::Start { disk } else { &promoted };
        let found = weigh::loss(&all, &writer, change, kept).loss;
        if found != (Loss { known: expected, has_unknown: false }) {
            violations.push(format!(
                "last-copy: {change:?} at {position} with {copies:?} copies loses {expected}, not {found}"
            ));
        }
    }
    // Before the first start, the followers' files need not show a position.
    let mut unstarted = ClusterReadings::new(members(), served);
    for member in &members()[1..] {
        let names = (proposal.origin.clone(), cluster(), proposal.executor[0].clone());
        let unread = Reading { role: Some(Role::Follower), ..Reading::default() };
        let note = ReadingNote::new(names, served, unread);
        unstarted.insert(member, ReadingNote { source: Source::Memory, ..note });
    }
    let empty = Reading { role: Some(Role::Writer), copies: Some(0), ..Reading::at(Some(0)) };
    if weigh::loss(&unstarted, &writer, Change::Start, &empty).loss != Loss::NONE {
        violations.push("never-worse: the first start of a writer has a loss".to_owned());
    }
    violations
}

/// Proposes a survivor that is unread, and one that is emptied.
fn survivors(replicas: &Replicas, proposal: &Proposal) -> Vec<String> {
    let mut violations = Vec::new();
    let mut unread = data("a", MARK);
    if check_survivor(Some(&unread), true, proposal).is_err() {
        violations.push("progress: a survivor whose disk is read fails its preflight".to_owned());
    }
    unread.problem = Some(ReadingProblem::Pending.to_string());
    if check_survivor(Some(&unread), true, proposal).is_ok() {
        violations
            .push("last-copy: a survivor whose disk is unread passes its preflight".to_owned());
    }
    let loss = Loss { known: MARK, has_unknown: true };
    let mut emptied = replicas.preflight("n1", proposal, Some(loss)).statement;
    emptied.check.push(Check::new(CheckResult::Passed, FALLEN_CHECK, "it is empty"));
    let dry_run = DryRun::of(vec![replicas.genesis.signers["n1"].signed(emptied)]);
    if dry_run.default_loss(proposal).is_some_and(|limit| AcceptedLoss::UpTo(limit).covers(loss)) {
        violations.push("last-copy: an emptied survivor is accepted by default".to_owned());
    }
    violations
}

/// Asks operators with various options for their vote.
fn options(proposal: &Proposal) -> Vec<String> {
    let accepting = |loss: &str| Limits { accept_loss: loss.parse().ok(), ..Limits::default() };
    let mut violations = Vec::new();
    if accepting("74+unknown").check(proposal, &[]).is_err() {
        violations.push("progress: an operator does not vote within her options".to_owned());
    }
    for limits in [
        accepting("73+unknown"),
        Limits::of_params(&["bump-revision=1000".to_owned()]).expect("a parameter"),
        Limits { ttl: Some(Duration::from_secs(60)), ..Limits::default() },
        Limits { off: vec!["n1".to_owned()], ..Limits::default() },
    ] {
        if limits.check(proposal, &[]).is_ok() {
            violations.push(format!("authority: an operator votes against her options {limits:?}"));
        }
    }
    violations
}
