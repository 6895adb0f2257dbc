//! An agent that was away applies the bans in force, and lifts those that ended meanwhile. Other
//! restrictions are applied again when they lapse.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::number::LeafIndex;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::adapters::Adapters;
use quorate_node::execute::reapply::{self, Checks};
use quorate_node::execute::undo;
use quorate_node::execute::undo::Retries;
use quorate_node::log::trust::{Anchor, Trust};

use crate::common::adapter::configured;
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::world::World;
use crate::resume::over_with;

/// A FAKE ban list with one entry. Its precondition always holds, as that of a careless program does.
const PROGRAM: &str = r#"
request=$(cat)
listed=$(test -e "$0/listed" && echo yes || echo no)
case $request in
*'"call":"prepare"'*)
    echo '{"witness":{"listed":"'$listed'"},"changes":["listed"],
           "preconditions":[{"name":"any","held":true,"fact":""}]}' ;;
*'"call":"verify"'*)
    echo '{"effect":"effective","witness":{"listed":"'$listed'"},"difference":""}' ;;
*'"call":"execute"'*)
    echo "$request" | tee -a "$0/executed" > "$0/listed"
    echo '{"answer":"applied","detail":""}' ;;
*'"call":"rollback"'*)
    rm -f "$0/listed"
    echo '{"answer":"applied","detail":""}' ;;
esac
"#;

/// The agent n1, which is an executor of no decision.
struct Site {
    directory: tempfile::TempDir,
    world: World,
    coordinators: StandIn,
    stage: Stage,
    checks: Checks,
}

impl Site {
    fn new() -> Self {
        Self::of(World::new())
    }

    fn of(world: World) -> Self {
        let (directory, coordinators) =
            (tempfile::tempdir().expect("directory"), StandIn::default());
        let quorum = Arc::new(coordinators.clone());
        let mut stage = Stage::new(directory.path(), &world, Behaviour::Works, quorum);
        let table = format!(
            "[adapter.exec]\nkinds = [\"ban-peer\", \"unban-peer\"]\n\
             command = [\"sh\", \"-c\", '''{PROGRAM}''', {:?}]",
            directory.path()
        );
        stage.executor.adapters = Adapters::none().with(configured(Kind::BanPeer, &table));
        Self { directory, world, coordinators, stage, checks: Checks::default() }
    }

    /// Decides an action of n2 and n3. A ban lasts 100 seconds.
    fn decide(&mut self, kind: Kind, target: &str) -> LeafIndex {
        let params: &[&str] = if kind == Kind::BanPeer { &["ttl-ms 100000"] } else { &[] };
        let proposal = self.world.proposal(kind, target, &["n2", "n3"], params);
        self.world.decide(&proposal, None)
    }

    fn report(&mut self, (number, index): (u64, LeafIndex), effects: [Effect; 2]) {
        for (agent, effect) in ["n2", "n3"].into_iter().zip(effects) {
            over_with(&mut self.world, number, index, agent, (Answer::Applied, effect));
        }
    }

    fn execute(&mut self, number: u64, kind: Kind, target: &str) {
        let index = self.decide(kind, target);
        self.report((number, index), [Effect::Effective; 2]);
    }

    /// Lets time pass, and runs the agent on a fresh head after a restart of its trust.
    async fn after(&mut self, seconds: u64) {
        self.world.advance(Span::from_secs(seconds));
        let pinned = self.world.trust().pinned().expect("a head");
        let trust = Trust::resume(Anchor::of(&self.world.charter), &pinned).expect("it resumes");
        self.stage.view.send_replace(trust.view());
        self.run().await;
    }

    async fn run(&mut self) {
        let now = self.world.now;
        self.stage.executor.clock = Clock::new(move || now);
        undo::run_due(&self.stage.executor, &mut Retries::default()).await.expect("no halt");
        reapply::check_next(&self.stage.executor, &mut self.checks).await.expect("no halt");
    }

    fn list(&self) -> PathBuf {
        self.directory.path().join("listed")
    }

    /// Returns the requests that `execute` got.
    fn executed(&self) -> Vec<String> {
        let requests = fs::read_to_string(self.directory.path().join("executed"));
        requests.unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

#[tokio::test]
async fn a_missed_ban_is_applied_once_restored_when_lost_and_ends_at_its_original_expiry() {
    let mut site = Site::new();
    site.execute(1, Kind::BanPeer, "peer:x");
    site.after(30).await;
    assert!(site.executed()[0].contains("70000"), "{:?}", site.executed());
    site.after(20).await;
    assert_eq!(site.executed().len(), 1, "it is still in effect");
    fs::remove_file(site.list()).expect("a reboot");
    site.after(20).await;
    assert!(site.executed()[1].contains("30000"), "{:?}", site.executed());
    site.after(29).await;
    assert!(site.list().exists());
    site.after(1).await;
    assert!(!site.list().exists());
    site.after(20).await;
    assert_eq!(site.executed().len(), 2);
}

#[tokio::test]
async fn a_ban_that_is_not_in_force_is_not_applied() {
    type Scenario = fn(&mut Site);
    let courses: [(&str, Scenario); 7] = [
        ("lifted", |site| {
            site.execute(1, Kind::BanPeer, "peer:x");
            site.execute(2, Kind::UnbanPeer, "peer:x");
        }),
        ("rolled back", |site| {
            let index = site.decide(Kind::BanPeer, "peer:x");
            site.report((1, index), [Effect::Effective, Effect::Harmful]);
            let last = site.world.leaves.len() - 3;
            let Ok(Leaf::Decision(ban)) = Leaf::parse(&site.world.leaves[last]) else {
                panic!("no decision")
            };
            let index = site.world.decide(&ban.proposal, Some(ban.number));
            site.report((2, index), [Effect::Effective; 2]);
        }),
        ("without any effect", |site| {
            let index = site.decide(Kind::BanPeer, "peer:x");
            site.report((1, index), [Effect::None; 2]);
        }),
        ("expired", |site| {
            site.execute(1, Kind::BanPeer, "peer:x");
            site.world.advance(Span::from_secs(100));
        }),
        ("replaced by a shorter one", |site| {
            site.execute(1, Kind::BanPeer, "peer:x");
            let short =
                site.world.proposal(Kind::BanPeer, "peer:x", &["n2", "n3"], &["ttl-ms 10000"]);
            let index = site.world.decide(&short, None);
            site.report((2, index), [Effect::Effective; 2]);
            site.world.advance(Span::from_secs(20));
            site.execute(3, Kind::Quiesce, "member:n4");
        }),
        ("of the own member", |site| site.execute(1, Kind::BanPeer, "member:n1")),
        ("behind a held slot", |site| {
            site.execute(1, Kind::BanPeer, "peer:x");
            site.decide(Kind::UnbanPeer, "peer:x");
        }),
    ];
    for (name, course) in courses {
        let mut site = Site::new();
        course(&mut site);
        site.after(1).await;
        assert!(site.executed().is_empty(), "a ban that is {name}");
    }
}

impl Site {
    /// Returns an agent that has imposed a restriction of `kind` through the FAKE program.
    async fn restricted(kind: Kind, params: &[&str]) -> Self {
        let mut site = Self::with_program(kind);
        let proposal = site.world.proposal(kind, "member:n4", &["n1"], params);
        let index = site.world.decide(&proposal, None);
        site.stage.view.send_replace(site.world.trust().view());
        site.stage.executor.carry_out(&site.world.certificate(index)).await.expect("no halt");
        over_with(&mut site.world, 1, index, "n1", (Answer::Applied, Effect::Effective));
        fs::remove_file(site.directory.path().join("executed")).expect("the program has run");
        site
    }

    /// Returns an agent whose journal knows nothing of the restriction that the log says it imposed.
    fn restricted_by_another_journal(kind: Kind, params: &[&str]) -> Self {
        let mut site = Self::with_program(kind);
        site.execute_on("n1", 1, kind, params);
        fs::write(site.list(), "").expect("the restriction");
        site
    }

    fn with_program(kind: Kind) -> Self {
        let mut site = Self::new();
        let table = format!(
            "[adapter.exec]\nkinds = [\"{kind}\"]\ncommand = [\"sh\", \"-c\", '''{PROGRAM}''', {:?}]",
            site.directory.path()
        );
        site.stage.executor.adapters = Adapters::none().with(configured(kind, &table));
        site
    }

    fn execute_on(&mut self, agent: &str, number: u64, kind: Kind, params: &[&str]) {
        let proposal = self.world.proposal(kind, "member:n4", &[agent], params);
        let index = self.world.decide(&proposal, None);
        over_with(&mut self.world, number, index, agent, (Answer::Applied, Effect::Effective));
    }

    /// Lets the system forget the restriction, and returns whether it comes back.
    async fn outlasts_restart(&mut self) -> bool {
        fs::remove_file(self.list()).expect("a restart");
        self.after(20).await;
        self.list().exists()
    }
}

#[tokio::test]
async fn an_isolation_or_a_halt_is_imposed_again_until_it_is_lifted() {
    for (kind, lift) in [(Kind::IsolateMember, Kind::UnisolateMember), (Kind::Halt, Kind::Resume)] {
        let mut site = Site::restricted(kind, &[]).await;
        assert!(site.outlasts_restart().await, "{kind}");
        site.after(20).await;
        assert_eq!(site.executed().len(), 1, "{kind} is still in effect");
        site.execute_on("n2", 2, Kind::Redistribute, &[]);
        assert!(site.outlasts_restart().await, "{kind}");
        site.execute_on("n1", 3, lift, &[]);
        assert!(!site.outlasts_restart().await, "{kind}");
    }
}

#[tokio::test]
async fn a_mode_ends_only_on_the_hosts_that_resume_and_keeps_its_end() {
    let mut site = Site::restricted(Kind::Quiesce, &["for-ms 50000"]).await;
    site.execute_on("n2", 2, Kind::Resume, &[]);
    assert!(site.outlasts_restart().await);
    assert!(site.executed()[0].contains("30000"), "{:?}", site.executed());
    site.after(20).await;
    assert!(!site.outlasts_restart().await);
}

#[tokio::test]
async fn a_host_that_missed_its_clusters_resume_does_not_halt_it_again() {
    let mut site = Site::restricted(Kind::Halt, &[]).await;
    let resume = site.world.proposal(Kind::Resume, "cluster:demo", &["n2", "n3"], &[]);
    let index = site.world.decide(&resume, None);
    site.report((2, index), [Effect::Effective; 2]);
    assert!(!site.outlasts_restart().await);
}

#[tokio::test]
async fn a_closed_gate_is_not_imposed_again() {
    let mut site = Site::restricted(Kind::IsolateMember, &["gate closed"]).await;
    assert!(!site.outlasts_restart().await);
}

#[tokio::test]
async fn a_restriction_in_place_is_not_executed_again_after_a_restart_or_by_another_journal() {
    let own = Site::restricted(Kind::Halt, &[]).await;
    for mut site in [own, Site::restricted_by_another_journal(Kind::Halt, &[])] {
        site.after(20).await;
        site.checks = Checks::default();
        site.after(20).await;
        assert_eq!(site.executed(), Vec::<String>::new());
    }
}

#[tokio::test]
async fn a_relayed_ban_is_in_force_and_a_failed_one_is_not() {
    for (answer, count) in [(Answer::Applied, 1), (Answer::Failed, 0)] {
        let mut site = Site::new();
        let index = site.decide(Kind::BanPeer, "peer:x");
        for agent in ["n2", "n3"] {
            over_with(&mut site.world, 1, index, agent, (answer, Effect::Ineffective));
        }
        site.after(1).await;
        assert_eq!(site.executed().len(), count, "{answer}");
    }
}

#[tokio::test]
async fn a_ban_in_force_is_kept_and_ends_on_time_before_the_upgrade() {
    let mut site = Site::of(World::under(Version::V3));
    site.execute(1, Kind::BanPeer, "peer:x");
    site.after(1).await;
    assert!(site.list().exists());
    site.after(100).await;
    assert!(!site.list().exists());
}

#[tokio::test]
async fn under_version_1_only_executors_apply_a_ban() {
    let mut site = Site::of(World::under(Version::V1));
    site.execute(1, Kind::BanPeer, "peer:x");
    site.after(1).await;
    assert!(site.executed().is_empty());
}

#[tokio::test]
async fn a_ban_is_applied_only_when_the_coordinators_confirm_the_head() {
    let mut site = Site::new();
    site.execute(1, Kind::BanPeer, "peer:x");
    let newer = site.world.leaves.len() as u64 + 1;
    site.coordinators.0.lock().await.log_sizes = Some([(1, newer), (2, newer)].into());
    site.after(1).await;
    assert!(site.executed().is_empty());
    site.coordinators.0.lock().await.log_sizes = None;
    site.after(15).await;
    assert!(site.list().exists());
}

#[tokio::test]
async fn a_missed_unban_lifts_the_ban_at_once() {
    let mut site = Site::new();
    site.execute(1, Kind::BanPeer, "peer:x");
    site.after(1).await;
    assert!(site.list().exists());
    site.execute(2, Kind::UnbanPeer, "peer:x");
    site.after(1).await;
    assert!(!site.list().exists());
}

#[tokio::test]
async fn later_decisions_on_the_target_never_make_a_ban_permanent() {
    let mut site = Site::new();
    site.execute(1, Kind::BanPeer, "member:n4");
    site.after(50).await;
    site.execute(2, Kind::UnbanPeer, "member:n4");
    site.execute(3, Kind::BanPeer, "member:n4");
    site.execute(4, Kind::Quiesce, "member:n4");
    site.after(99).await;
    assert!(site.list().exists(), "the second ban is in force");
    site.after(1).await;
    assert!(!site.list().exists());
}

/// The first fixture follows the pinned history of a log with a ban and its unban. The second adds n2's
/// report of harm on that ban. Never regenerate them.
#[test]
fn stored_bans_of_format_1_still_load() {
    let site = Site::of(World::under(Version::V2));
    let mut pinned = site.world.trust().pinned().expect("a head");
    for (frozen, header) in [
        (&include_bytes!("../fixtures/bans-v1")[..], "quorate-bans/v1\n"),
        (&include_bytes!("../fixtures/ban-harm-v1")[..], "quorate-ban-harm/v1\n"),
    ] {
        pinned.history.extend(frozen);
        let trust = Trust::resume(Anchor::of(&site.world.charter), &pinned).expect("it resumes");
        assert!(frozen.starts_with(header.as_bytes()));
        assert_eq!(trust.pinned().as_ref(), Some(&pinned));
    }
}
