//! A crash at every step: a real child process is killed with SIGKILL, the same disk is opened by
//! the next one. The effect happens at most once, and what happened is found by probing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use crate::common::name;
use crate::common::stage::{Behaviour, Stage, die};
use crate::common::world::World;
use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Claim, Effect, Observe, Report};
use quorate_attest::id::MemberId;
use quorate_attest::id::{ClusterId, ProposalId};
use quorate_attest::number::DecisionNumber;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use quorate_node::execute::Settled;
use quorate_node::execute::record::Uploader;
use quorate_node::execute::report::{Reporter, Round};
use quorate_node::log::quorum::Sightings;
use quorate_node::log::quorum::{
    Asked, ClaimRefused, Claimed, Offered, OpenProposal, Quorum, Taken,
};
use quorate_proto::record::Record;

const DIRECTORY: &str = "QUORATE_TEST_CRASH_DIRECTORY";
const POINT: &str = "QUORATE_TEST_CRASH_POINT";

/// Where the process is killed.
const POINTS: [(&str, Behaviour, usize); 10] = [
    ("while it prepares, after `accepted`", Behaviour::DieInPrepare, 1),
    ("before its claim arrives", Behaviour::Works, 1),
    ("after its claim arrived", Behaviour::Works, 0),
    ("after `started`, before the effect", Behaviour::DieBeforeEffect, 0),
    ("after the effect, before its answer", Behaviour::DieAfterEffect, 1),
    ("while it verifies, before `done`", Behaviour::DieInVerify, 1),
    ("after `done`, before the report left", Behaviour::Works, 1),
    ("after the report left, before its acknowledgement", Behaviour::Works, 1),
    ("after the record, before `done`", Behaviour::Works, 1),
    ("after a coordinator has the record, before it is marked as sent", Behaviour::Works, 1),
];

/// A fake of the coordinators whose memory is a directory, so that it outlives the agent.
#[derive(Debug, Clone)]
struct OnDisk {
    directory: PathBuf,
    point: Option<usize>,
}

impl OnDisk {
    fn die_at(&self, point: usize) {
        if self.point == Some(point) {
            die();
        }
    }
}

#[async_trait]
impl Quorum for OnDisk {
    async fn certificate(&self, _: &ClusterId, _: DecisionNumber) -> Result<Offered, Asked> {
        unreachable!("the test hands the certificate over itself")
    }

    fn avoid(&self, _: u64) {}

    async fn claim(&self, claim: &Signed<Claim>) -> Result<Claimed, ClaimRefused> {
        self.die_at(1);
        let file = self.directory.join("claim");
        let known = fs::read(&file).ok();
        if let Some(known) = known {
            // The same bytes are the same process asking again.
            let first: Signed<Claim> = Signed::parse(&known).expect("a claim");
            let by = first.statement.nonce;
            return Ok(if first == *claim { Claimed::Fresh } else { Claimed::Held { by } });
        }
        fs::write(&file, claim.to_bytes()).expect("write");
        self.die_at(2);
        Ok(Claimed::Fresh)
    }

    async fn report(&self, note: &[u8]) -> Result<(), Asked> {
        self.die_at(6);
        let mut reports = fs::read(self.directory.join("reports")).unwrap_or_default();
        reports.extend(note);
        reports.push(0);
        fs::write(self.directory.join("reports"), reports).expect("write");
        self.die_at(7);
        Ok(())
    }

    async fn observe(&self, _: &Signed<Observe>) -> Taken {
        Taken::default()
    }

    async fn log_sizes(&self) -> BTreeMap<u64, u64> {
        BTreeMap::new()
    }

    fn coordinators(&self) -> Vec<u64> {
        vec![1]
    }

    async fn put_record(&self, _: u64, record: &[u8]) -> Result<(), Asked> {
        fs::write(self.directory.join("record"), record).expect("write");
        self.die_at(9);
        Ok(())
    }

    async fn vote(&self, _: &Signed<Vote>) -> Result<(), Asked> {
        Ok(())
    }

    async fn open(&self, proposal: &Proposal) -> Result<ProposalId, Asked> {
        Ok(proposal.id())
    }

    async fn proposals(&self, _: &ClusterId) -> Result<Vec<OpenProposal>, Asked> {
        Ok(Vec::new())
    }

    async fn sightings(&self, _: &ClusterId, _: &[MemberId]) -> Result<Sightings, Asked> {
        Ok(Sightings::default())
    }
}

/// Kills the process when the record is on the disk and nothing is signed yet: that moment shows in
/// nothing but a line of the agent's log.
struct DieOnce;

impl tracing::Subscriber for DieOnce {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        struct Message(bool);
        impl tracing::field::Visit for Message {
            fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                self.0 |= field.name() == "message" && format!("{value:?}") == "record written";
            }
        }
        let mut message = Message(false);
        event.record(&mut message);
        if message.0 {
            die();
        }
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}

/// One life of the agent: takes the order, carries it out, reports. It may not survive.
async fn live(directory: &Path, action: Behaviour, point: Option<usize>) {
    let mut world = World::new();
    let proposal = world.proposal(Kind::Restart, "member:n1", &["n1"], &[]);
    let index = world.decide(&proposal, None);
    let quorum = Arc::new(OnDisk { directory: directory.to_owned(), point });
    let stage = Stage::new(directory, &world, action, Arc::clone(&quorum) as Arc<dyn Quorum>);
    let settled = stage.executor.carry_out(&world.certificate(index)).await.expect("no halt");
    assert!(
        matches!(settled, Settled::Reported(_) | Settled::Known(_)),
        "it was not settled: {settled:?}"
    );
    let journal = stage.executor.journal.clone();
    let reporter = Reporter::new(name("n1"), journal, quorum, stage.executor.view.clone());
    assert_eq!(reporter.send_pending().await.expect("a round"), Round::AllDelivered);
    let (records, journal) = (stage.executor.records.clone(), stage.executor.journal.clone());
    let mut courier =
        Uploader::new(name("n1"), records, journal, Arc::clone(&stage.executor.quorum));
    assert_eq!(courier.send_pending().await.expect("a round"), Round::AllDelivered);
    drop((reporter, courier));
    stage.close();
}

#[test]
#[ignore = "the helper process of the crash test, which starts it; it does nothing by itself"]
fn helper_process() {
    let Ok(directory) = std::env::var(DIRECTORY) else { return };
    let point: Option<usize> = std::env::var(POINT).ok().and_then(|point| point.parse().ok());
    let action = point.map_or(Behaviour::Works, |point| POINTS[point].1);
    if point == Some(8) {
        tracing::subscriber::set_global_default(DieOnce).expect("the first");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(live(Path::new(&directory), action, point));
}

fn run(directory: &Path, point: Option<usize>) -> std::process::ExitStatus {
    let mut command = Command::new(std::env::current_exe().expect("this test"));
    command
        .args(["--exact", "crash::helper_process", "--ignored", "--test-threads", "1"])
        .env(DIRECTORY, directory)
        .env_remove(POINT)
        .stdout(std::process::Stdio::null());
    if let Some(point) = point {
        command.env(POINT, point.to_string());
    }
    command.status().expect("the helper")
}

fn reports(directory: &Path) -> Vec<Signed<Report>> {
    let bytes = fs::read(directory.join("reports")).unwrap_or_default();
    let notes = bytes.split(|byte| *byte == 0).filter(|note| !note.is_empty());
    notes.map(|note| Signed::parse(note).expect("a report")).collect()
}

#[test]
fn a_crash_at_any_step_causes_at_most_one_effect_and_one_report() {
    for (point, (what, _, effects)) in POINTS.iter().enumerate() {
        let directory = tempfile::tempdir().expect("directory");
        let killed = run(directory.path(), Some(point));
        assert_eq!(killed.signal(), Some(9), "{what}: the fault happened");
        // The next life, and one more that finds nothing left to do.
        assert!(run(directory.path(), None).success(), "{what}: the second life");
        assert!(run(directory.path(), None).success(), "{what}: the third life");
        let target = crate::common::stage::Target {
            effects: directory.path().join("effects"),
            behaviour: Behaviour::Works,
        };
        assert_eq!(target.count(), *effects, "{what}: effects");
        let reports = reports(directory.path());
        let last = &reports.last().expect("a report").statement;
        let texts: std::collections::BTreeSet<Vec<u8>> =
            reports.iter().map(Signed::to_bytes).collect();
        assert_eq!(texts.len(), 1, "{what}: one text, however often it was sent");
        let wanted = match (point, effects) {
            (2 | 3, _) => (Answer::Failed, Effect::Ineffective),
            (4 | 5 | 8, _) => (Answer::AlreadyApplied, Effect::Effective),
            _ => (Answer::Applied, Effect::Effective),
        };
        assert_eq!((last.answer, last.effect), wanted, "{what}");
        // What was handed in is what the one report names.
        let handed = fs::read(directory.path().join("record")).expect("handed in");
        Record::from_bytes(&handed).expect("a record").check(last).expect(what);
        let folder = directory.path().join("evidence").join(crate::common::world::CLUSTER);
        assert!(folder.join("1-restart.json.sent").exists(), "{what}");
        let names = fs::read_dir(folder).expect("a folder").count();
        assert_eq!(
            names,
            if point == 8 { 3 } else { 2 },
            "{what}: the record of the first life stays"
        );
    }
}

#[test]
fn the_control_run_without_a_crash_has_one_effect_and_one_report() {
    let directory = tempfile::tempdir().expect("directory");
    assert!(run(directory.path(), None).success());
    assert_eq!(reports(directory.path()).len(), 1);
    let effects = directory.path().join("effects");
    assert_eq!(crate::common::stage::Target { effects, behaviour: Behaviour::Works }.count(), 1);
}
