//! `systemd` against a STUB bus: a D-Bus server with systemd's manager, one unit, and its ways to
//! deceive: a job that is queued and dropped, one that takes its time, a unit that is active between two
//! crashes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{ConditionResult, PrepareRefused};
use quorate_node::action::Adapter;
use quorate_node::gate::Start;
use quorate_node::gate::stopper::{Brake, Halted};
use tokio::net::{TcpListener, UnixListener};
use zbus::connection::Builder;
use zbus::{Guid, OwnedObjectPath, interface};

use crate::common::action;
use crate::common::adapter::{SOON, configured, order, prepare, try_prepare};
use crate::common::test_gate::{GateMode, TestGate, declared};
use crate::etcd::{declaration, nowhere, serve_survivor};

#[derive(Debug, Default)]
struct Unit {
    active: AtomicBool,
    pid: AtomicU32,
    started: AtomicU64,
    restarts: AtomicU32,
    jobs: AtomicU32,
    /// Jobs are queued, and dropped before they run.
    stuck: AtomicBool,
    /// Milliseconds that its process takes to stop; the job of a restart waits for it.
    stops_in: AtomicU64,
    /// The job that runs.
    job: AtomicU32,
    /// After a start it crashes and is restarted again, as `Restart=always` does.
    loops: AtomicBool,
    denies: AtomicBool,
    hangs: AtomicBool,
    /// Milliseconds that polkit takes to permit a stop.
    permits_in: AtomicU64,
    /// Its `ExecStart=`.
    command: std::sync::OnceLock<Vec<String>>,
    /// It has failed so often that systemd refuses to start it.
    at_start_limit: AtomicBool,
    /// It is a oneshot with `RemainAfterExit=`, which has no main process.
    is_oneshot: AtomicBool,
    /// The units that name it in `PartOf=`.
    parts: std::sync::OnceLock<Vec<String>>,
}

impl Unit {
    fn start(&self) {
        self.active.store(true, SeqCst);
        self.pid.fetch_add(1, SeqCst);
        self.started.fetch_add(1_000, SeqCst);
    }
}

struct Bus;

#[interface(name = "org.freedesktop.DBus")]
impl Bus {
    fn hello(&self) -> String {
        ":1.1".into()
    }
}

struct Manager(Arc<Unit>);

#[interface(name = "org.freedesktop.systemd1.Manager")]
impl Manager {
    fn load_unit(&self, _name: String) -> OwnedObjectPath {
        OwnedObjectPath::try_from("/unit").expect("a path")
    }

    async fn stop_unit(&self, name: String, mode: String) -> zbus::fdo::Result<OwnedObjectPath> {
        assert_eq!((name.as_str(), mode.as_str()), ("member.service", "replace"));
        tokio::time::sleep(Duration::from_millis(self.0.permits_in.load(SeqCst))).await;
        if self.0.denies.load(SeqCst) {
            return Err(zbus::fdo::Error::AccessDenied("polkit".into()));
        }
        self.0.jobs.fetch_add(1, SeqCst);
        if !self.0.stuck.load(SeqCst) {
            self.0.active.store(false, SeqCst);
        }
        Ok(OwnedObjectPath::try_from("/job/2").expect("a path"))
    }

    fn reset_failed_unit(&self, _name: String) {
        self.0.at_start_limit.store(false, SeqCst);
    }

    fn start_unit(&self, _name: String, _mode: String) -> OwnedObjectPath {
        if !self.0.at_start_limit.load(SeqCst) {
            self.0.start();
        }
        OwnedObjectPath::try_from("/job/3").expect("a path")
    }

    async fn restart_unit(&self, name: String, mode: String) -> zbus::fdo::Result<OwnedObjectPath> {
        assert!(["postgresql.service", "member.service"].contains(&name.as_str()), "{name}");
        assert_eq!(mode, "replace");
        if self.0.denies.load(SeqCst) {
            return Err(zbus::fdo::Error::AccessDenied("polkit".into()));
        }
        self.0.jobs.fetch_add(1, SeqCst);
        if self.0.hangs.load(SeqCst) {
            std::future::pending::<()>().await;
        }
        let stops_in = self.0.stops_in.load(SeqCst);
        if stops_in > 0 {
            self.0.job.store(1, SeqCst);
            let unit = Arc::clone(&self.0);
            drop(tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(stops_in)).await;
                unit.start();
                unit.job.store(0, SeqCst);
            }));
        } else if !self.0.stuck.load(SeqCst) && !self.0.at_start_limit.load(SeqCst) {
            self.0.start();
        }
        if self.0.loops.load(SeqCst) {
            let unit = Arc::clone(&self.0);
            drop(tokio::spawn(async move {
                loop {
                    tokio::time::sleep(Duration::from_millis(150)).await;
                    unit.restarts.fetch_add(1, SeqCst);
                    unit.start();
                }
            }));
        }
        Ok(OwnedObjectPath::try_from("/job/1").expect("a path"))
    }
}

struct UnitPage(Arc<Unit>);

#[interface(name = "org.freedesktop.systemd1.Unit")]
impl UnitPage {
    #[zbus(property)]
    fn load_state(&self) -> String {
        "loaded".into()
    }

    #[zbus(property)]
    fn names(&self) -> Vec<String> {
        vec!["member.service".into()]
    }

    #[zbus(property)]
    fn required_by(&self) -> Vec<String> {
        vec!["backup.service".into()]
    }

    #[zbus(property)]
    fn requisite_of(&self) -> Vec<String> {
        Vec::new()
    }

    #[zbus(property)]
    fn bound_by(&self) -> Vec<String> {
        Vec::new()
    }

    #[zbus(property)]
    fn consists_of(&self) -> Vec<String> {
        self.0.parts.get().cloned().unwrap_or_default()
    }

    #[zbus(property)]
    fn active_state(&self) -> String {
        match (self.0.job.load(SeqCst), self.0.active.load(SeqCst)) {
            (0, true) => "active".into(),
            (0, false) => "failed".into(),
            _ => "deactivating".into(),
        }
    }

    #[zbus(property)]
    fn job(&self) -> (u32, OwnedObjectPath) {
        (self.0.job.load(SeqCst), OwnedObjectPath::try_from("/job/1").expect("a path"))
    }
}

type Exec = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

struct ServicePage(Arc<Unit>);

#[interface(name = "org.freedesktop.systemd1.Service")]
impl ServicePage {
    #[zbus(property, name = "MainPID")]
    fn main_pid(&self) -> u32 {
        let has_process = self.0.active.load(SeqCst) && !self.0.is_oneshot.load(SeqCst);
        if has_process { self.0.pid.load(SeqCst) } else { 0 }
    }

    #[zbus(property)]
    fn exec_main_start_timestamp(&self) -> u64 {
        self.0.started.load(SeqCst)
    }

    #[zbus(property)]
    fn exec_start(&self) -> Vec<Exec> {
        let words = self.0.command.get().cloned().unwrap_or_default();
        vec![(words.first().cloned().unwrap_or_default(), words, false, 0, 0, 0, 0, 0, 0, 0)]
    }

    #[zbus(property)]
    fn environment(&self) -> Vec<String> {
        vec!["PROGRAM=/bin/true".into()]
    }

    #[zbus(property)]
    fn environment_files(&self) -> Vec<(String, bool)> {
        vec![("/nonexistent/etcd".into(), true)]
    }

    #[zbus(property)]
    fn working_directory(&self) -> String {
        String::new()
    }

    #[zbus(property, name = "NRestarts")]
    fn n_restarts(&self) -> u32 {
        self.0.restarts.load(SeqCst)
    }
}

struct Site {
    unit: Arc<Unit>,
    adapter: Arc<dyn Adapter>,
    directory: tempfile::TempDir,
}

impl Site {
    /// Stops the member's unit as the gate's stopper does.
    async fn halt(&self, limit: Duration) -> Halted {
        let file = self.directory.path().join("agent.toml");
        let agent = crate::common::test_gate::config_text("n1", "");
        std::fs::write(&file, format!("{agent}\n{}", table(&self.directory))).expect("written");
        let brake = Brake::of(&quorate_node::Config::load(&file).expect("it is valid"));
        brake.manager().expect("its unit").halt(limit).await
    }
}

/// A site whose dependency answers while the process of the file `pid` in its directory runs.
async fn answering_site() -> Site {
    let site = site().await;
    let pid = site.directory.path().join("pid");
    let table = format!("{}\nprobe = \"process://{}\"", table(&site.directory), pid.display());
    Site { adapter: configured(Kind::RestartDependency, &table), ..site }
}

async fn site() -> Site {
    let directory = tempfile::tempdir().expect("directory");
    let socket = directory.path().join("bus");
    let unit = Arc::new(Unit::default());
    let listener = UnixListener::bind(&socket).expect("bind");
    let served = Arc::clone(&unit);
    drop(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let unit = Arc::clone(&served);
            drop(tokio::spawn(async move {
                let guid = Guid::generate();
                let stream = stream.into_std().expect("a socket");
                let connection = Builder::unix_stream(stream)
                    .server(guid)
                    .p2p()
                    .serve_at("/org/freedesktop/DBus", Bus)
                    .serve_at("/org/freedesktop/systemd1", Manager(unit.clone()))
                    .serve_at("/unit", UnitPage(unit.clone()))
                    .serve_at("/unit", ServicePage(unit))
                    .build()
                    .await;
                if let Ok(connection) = connection {
                    connection.closed().await;
                }
            }));
        }
    }));
    let adapter = configured(Kind::RestartDependency, &table(&directory));
    Site { unit, adapter, directory }
}

fn table(directory: &tempfile::TempDir) -> String {
    format!(
        "[adapter.systemd]\naddress = \"unix:path={}\"\nstart_ms = 1000\nstable_ms = 600\n\
         unit = \"member.service\"\n[adapter.systemd.dependency.postgresql]\nunit = \"postgresql.service\"",
        directory.path().join("bus").display()
    )
}

const TARGET: &str = "dependency:postgresql";

#[tokio::test]
async fn a_failed_unit_is_restarted_once_and_stays_active() {
    let site = site().await;
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    let again = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(again.answer, Answer::AlreadyApplied, "{again:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 1);
}

#[tokio::test]
async fn a_dependency_restarts_the_member_only_if_systemd_passes_that_on() {
    let (site, restart) = (site().await, action(Kind::RestartDependency, TARGET));
    site.unit.start();
    assert!(!site.adapter.restarts_member(&restart).await);
    site.unit.parts.set(vec!["member.service".into()]).expect("set once");
    assert!(site.adapter.restarts_member(&restart).await);
    site.unit.active.store(false, SeqCst);
    assert!(!site.adapter.restarts_member(&restart).await, "a stopped member stays so");
}

/// systemd may wait 90 s for a hung process to stop before it starts the unit anew: until then a restart
/// has neither worked nor failed, and the slot stays taken.
#[tokio::test]
async fn a_restart_that_waits_for_a_hung_process_is_inconclusive_until_it_is_through() {
    let site = answering_site().await;
    site.unit.start();
    site.unit.stops_in.store(3_000, SeqCst);
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(prepared.unmet(), None, "it is active and does not answer: {prepared:?}");
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, Duration::from_millis(1_500)).await;
    assert_eq!(verdict.effect, Effect::Inconclusive, "{verdict:?}");
    let pid = std::process::id().to_string();
    std::fs::write(site.directory.path().join("pid"), pid).expect("a pid file");
    let verdict = site.adapter.verify(&prepared, Duration::from_secs(20)).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 1);
}

/// A tombstoned member under systemd is stopped by its unit, and a queued job has stopped nothing yet.
#[tokio::test]
async fn a_unit_is_reported_stopped_only_once_it_has_no_process() {
    let site = site().await;
    site.unit.start();
    site.unit.denies.store(true, SeqCst);
    let denied = site.halt(SOON).await;
    assert!(matches!(denied, Halted::Unknown(_)), "{denied:?}");
    site.unit.denies.store(false, SeqCst);
    site.unit.stuck.store(true, SeqCst);
    let queued = site.halt(Duration::from_millis(300)).await;
    assert!(matches!(queued, Halted::Runs(_)), "{queued:?}");
    site.unit.stuck.store(false, SeqCst);
    assert_eq!(site.halt(SOON).await, Halted::Stopped);
    let jobs = site.unit.jobs.load(SeqCst);
    // It may have been started by hand since: an inactive unit says nothing of that.
    let inactive = site.halt(SOON).await;
    assert!(matches!(inactive, Halted::Ended(_)), "{inactive:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), jobs, "what has stopped is not stopped again");
}

#[tokio::test]
async fn a_unit_is_stopped_although_its_manager_takes_seconds_to_answer() {
    let site = site().await;
    site.unit.start();
    site.unit.permits_in.store(4_000, SeqCst);
    assert_eq!(site.halt(Duration::from_secs(60)).await, Halted::Stopped);
}

#[tokio::test]
async fn a_unit_that_works_is_left_alone() {
    let site = site().await;
    site.unit.start();
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(prepared.unmet().map(|unmet| unmet.held), Some(ConditionResult::No));
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 0);
}

#[tokio::test]
async fn a_oneshot_unit_at_its_start_limit_is_restarted_and_then_left_alone() {
    let site = site().await;
    site.unit.is_oneshot.store(true, SeqCst);
    site.unit.at_start_limit.store(true, SeqCst);
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    let again = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(again.unmet().map(|unmet| unmet.held), Some(ConditionResult::No));
}

#[tokio::test]
async fn a_planned_restart_replaces_a_unit_that_works() {
    let site = site().await;
    site.unit.start();
    let prepared =
        try_prepare(&*site.adapter, &crate::supervise::planned()).await.expect("prepared");
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(site.adapter.verify(&prepared, SOON).await.effect, Effect::Effective);
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::AlreadyApplied);
    assert_eq!(site.unit.jobs.load(SeqCst), 1);
}

#[tokio::test]
async fn a_service_that_answers_beside_its_stopped_unit_gets_no_second_process() {
    let site = answering_site().await;
    let pid = std::process::id().to_string();
    std::fs::write(site.directory.path().join("pid"), pid).expect("a pid file");
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    assert_eq!(prepared.unmet().map(|unmet| unmet.held), Some(ConditionResult::Unknown));
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 0);
}

#[tokio::test]
async fn a_unit_that_stays_down_is_harmed_only_if_it_worked() {
    let (working, hung) = (site().await, answering_site().await);
    for (site, action, effect) in [
        (working, crate::supervise::planned(), Effect::Harmful),
        (hung, action(Kind::RestartDependency, TARGET), Effect::Ineffective),
    ] {
        site.unit.start();
        let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
        site.unit.active.store(false, SeqCst);
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, effect, "{verdict:?}");
    }
}

/// A queued job, and `active` at every look: the naive answers.
#[tokio::test]
async fn a_job_that_never_runs_and_a_crash_loop_are_ineffective() {
    for (stuck, loops) in [(true, false), (false, true)] {
        let site = site().await;
        site.unit.stuck.store(stuck, SeqCst);
        site.unit.loops.store(loops, SeqCst);
        let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
        let executed = site.adapter.execute(&prepared, &order(SOON)).await;
        assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
        assert_eq!(site.unit.active.load(SeqCst), loops);
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    }
}

#[tokio::test]
async fn a_refusing_manager_has_no_effect_and_a_hung_one_is_unknown() {
    let site = site().await;
    let prepared = prepare(&*site.adapter, Kind::RestartDependency, TARGET).await;
    site.unit.denies.store(true, SeqCst);
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Failed, "{executed:?}");
    site.unit.denies.store(false, SeqCst);
    site.unit.hangs.store(true, SeqCst);
    let executed = site.adapter.execute(&prepared, &order(Duration::from_secs(2))).await;
    assert_eq!(executed.answer, Answer::Unknown, "{executed:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 1, "asked once");
    for wrong in ["dependency:redis", "member:n1"] {
        let refused = try_prepare(&*site.adapter, &action(Kind::RestartDependency, wrong)).await;
        assert!(matches!(refused, Err(PrepareRefused::TargetRefused { .. })), "{wrong}");
    }
}

/// Where PID 1 is systemd and this user may restart units, a transient one is restarted for real.
#[tokio::test]
async fn a_real_unit_is_restarted_where_there_is_a_systemd() {
    if !std::path::Path::new("/run/systemd/system").exists() {
        println!("systemd: LEFT OUT, PID 1 is none here");
        return;
    }
    let unit = format!("quorate-test-{}.service", std::process::id());
    let run = |arguments: &[&str]| {
        let ran = std::process::Command::new(arguments[0]).args(&arguments[1..]).status();
        ran.is_ok_and(|status| status.success())
    };
    let started = run(&[
        "systemd-run",
        "--quiet",
        "--unit",
        &unit,
        "--property=Restart=no",
        "--remain-after-exit",
        "/bin/sh",
        "-c",
        "sleep 300",
    ]);
    if !started {
        println!("systemd: LEFT OUT, this user may not start units");
        return;
    }
    let table = format!(
        "[adapter.systemd]\nstart_ms = 5000\nstable_ms = 1000\n\
         [adapter.systemd.dependency.real]\nunit = \"{unit}\""
    );
    let adapter = configured(Kind::RestartDependency, &table);
    assert!(run(&["systemctl", "kill", "--signal=KILL", &unit]));
    let prepared = prepare(&*adapter, Kind::RestartDependency, "dependency:real").await;
    let executed = adapter.execute(&prepared, &order(SOON)).await;
    let verdict = adapter.verify(&prepared, SOON).await;
    run(&["systemctl", "stop", &unit]);
    assert_eq!(
        (executed.answer, verdict.effect),
        (Answer::Applied, Effect::Effective),
        "{verdict:?}"
    );
}

/// Configures the etcd adapter of `gate` beside the unit, and returns the listener of its FAKE etcd.
async fn etcd_under(site: &Site, gate: &TestGate) -> (Arc<dyn Adapter>, TcpListener) {
    let listener = TcpListener::bind(quorate_harness::ports::address()).await.expect("a port");
    let (own, dead) = (listener.local_addr().expect("an address"), nowhere().await);
    let base = gate.directory.path();
    std::fs::create_dir_all(base.join("etcd/member/snap")).expect("a directory");
    std::fs::write(base.join("etcd/member/snap/db"), "keys").expect("a store");
    let text = format!(
        "{}\n{}\n[adapter.etcd]\nurl = \"http://{own}\"\ndata_dir = \"etcd\"\n\
         forensic_dir = \"copies\"\npeers = {{ n2 = \"http://{dead}\", n3 = \"http://{dead}\" }}\n",
        crate::common::test_gate::config_text("n1", ""),
        table(&site.directory)
    );
    std::fs::write(base.join("agent.toml"), text).expect("a configuration");
    let config = quorate_node::Config::load(&base.join("agent.toml")).expect("it is valid");
    let adapters = config.adapters(&gate.permits).expect("its adapters");
    (adapters.of(Kind::DeclareDead).expect("etcd's"), listener)
}

/// The bus and etcd are FAKES; the gate and its permission are real.
#[tokio::test(flavor = "multi_thread")]
async fn etcd_under_its_unit_is_stopped_copied_and_started_alone_through_its_gate() {
    let (site, (world, index)) = (site().await, declared("n1", "n1"));
    let gate = TestGate::open(&world, "n1", "").await;
    let (adapter, listener) = etcd_under(&site, &gate).await;
    let address = listener.local_addr().expect("an address");
    let closer = quorate_harness::ports::Closer::new(&listener);
    let before = tokio::spawn(serve_survivor(listener, false));
    let command = ["/bin/true", "gate", "--", "${PROGRAM}"].map(str::to_owned).to_vec();
    site.unit.command.set(command).expect("set once");
    site.unit.start();
    site.unit.at_start_limit.store(true, SeqCst);
    let prepared = try_prepare(&*adapter, &declaration()).await.expect("it is prepared");
    assert_eq!(prepared.unmet(), None);
    let token = gate.started(&world, index).await;
    let _armed = gate.permits.arm(gate.carried(&world, index));
    let order = quorate_node::action::Order { token, ..order(Duration::from_secs(30)) };
    let exec_start = async {
        while site.unit.pid.load(SeqCst) < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        before.abort();
        drop((before.await, closer));
        let allowed = gate.decide(GateMode::Alone).await.expect("the gate opens");
        let listener = TcpListener::bind(address).await.expect("the port");
        drop(tokio::spawn(serve_survivor(listener, true)));
        allowed.start
    };
    let exec_start = tokio::time::timeout(order.deadline, exec_start);
    let (done, start) = tokio::join!(adapter.execute(&prepared, &order), exec_start);
    assert_eq!((done.answer, start), (Answer::Applied, Ok(Start::Alone(token))), "{done:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 1, "it was stopped once");
    let back = adapter.rollback(&prepared, &order).await;
    assert_eq!((back.answer, site.unit.active.load(SeqCst)), (Answer::Applied, false), "{back:?}");
}

/// With the gate only in `ExecCondition=`, a restart would leave it without a quorum. FAKE bus and etcd.
#[tokio::test(flavor = "multi_thread")]
async fn etcd_whose_exec_start_has_no_gate_is_not_stopped() {
    let (site, (world, _)) = (site().await, declared("n1", "n1"));
    let gate = TestGate::open(&world, "n1", "").await;
    let (adapter, listener) = etcd_under(&site, &gate).await;
    drop(tokio::spawn(serve_survivor(listener, false)));
    site.unit.command.set(vec!["/bin/true".into(), "/opt/bin/etcd".into()]).expect("set once");
    site.unit.start();
    let prepared = try_prepare(&*adapter, &declaration()).await.expect("it is prepared");
    let done = adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert!(done.detail.contains("ExecStart= of member.service"), "{done:?}");
    assert_eq!(site.unit.jobs.load(SeqCst), 0);
    // It can still be stopped for a signed stop.
    let config = quorate_node::Config::load(&gate.directory.path().join("agent.toml"));
    let brake = Brake::of(&config.expect("it is valid"));
    assert_eq!(brake.manager().expect("its unit").halt(SOON).await, Halted::Stopped);
}
