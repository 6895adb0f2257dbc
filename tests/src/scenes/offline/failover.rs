//! A fenced primary's host comes back at each moment of a failover and of the way back
//! (*dead-stays-dead*).

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::Action;
use quorate_node::action::{Order, Permits, plan_of};
use quorate_node::config::Config;
use quorate_node::gate::{Gate, Means};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Hosts, LONG};
use crate::process::write_executable;
use crate::scenes::checks::set_all;
use crate::scenes::stops::real_time;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::MEMBERS;

pub(in crate::scenes) fn play(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let primary = MEMBERS[usize::try_from(1 + hosts.replicas.chance.below(4)).expect("few")];

    // A failover that its executor declines leaves the gate as it was.
    let declined = decide(&mut hosts, Kind::Failover, primary, "n1");
    hosts.replicas.report("n1", &declined, Answer::RefusedPrecondition, Effect::None);
    hosts.live(LONG);
    hosts.learn(primary);
    assert!(hosts.start(primary), "nothing was fenced");

    // The host is powered off and on within the age that a cached head may have.
    let failover = decide(&mut hosts, Kind::Failover, primary, "n1");
    hosts.learn("n1");
    start_without_agent(&mut hosts, primary);
    // Its head grows stale, and only the executor knows better.
    hosts.live(LONG);
    hosts.start(primary);
    hosts.learn(primary);
    hosts.start(primary);
    hosts.replicas.report("n1", &failover, Answer::Applied, Effect::Effective);
    hosts.live(LONG);
    hosts.learn(primary);
    hosts.start(primary);

    // The way back is decided twice. Its agent fails to demote it at first.
    for effect in [Effect::Ineffective, Effect::Effective] {
        let back = decide(&mut hosts, Kind::UnisolateMember, primary, primary);
        hosts.learn(primary);
        hosts.start(primary);
        hosts.replicas.report(primary, &back, Answer::Applied, effect);
        hosts.live(LONG);
        hosts.learn(primary);
        assert_eq!(hosts.start(primary), effect == Effect::Effective);
    }
    hosts.replicas.checkers.verdict()
}

/// The real fence adapter tells a FAKE device to power a member off, and it stays on for now
/// (*honest-outcome*). Then the device is unconfirmed, and says off (*one-writer*).
pub(in crate::scenes) fn slow_device(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let decision = decide(&mut hosts, Kind::IsolateMember, "n2", "n1");
    let file = configure(&hosts.replicas.genesis, "n1").file;
    let device = file.with_file_name("device");
    let script = "#!/bin/sh\nif grep -q action=off; then touch \"$0.told\"; fi\n\
                  [ ! -e \"$0.lies\" ] || exit 2\n";
    write_executable(&device, script);
    let tables = format!(
        "[[peer]]\nmember = \"n2\"\nprobe = \"process:///n2.pid\"\n\
         [adapter.fence.devices.n2]\nagent = {device:?}\ntimeout_ms = 1000\n"
    );
    let text = std::fs::read_to_string(&file).expect("agent.toml");
    std::fs::write(&file, text + &tables).expect("agent.toml");
    let config = Config::load(&file).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("its adapters");
    adapters.attach(watch::channel(hosts.replicas.trust().view()).1, &config.data_dir);
    let fence = adapters.of(Kind::IsolateMember).expect("a fence");
    let action = Action::of(&decision.proposal);
    let order = Order {
        proposal: decision.proposal.id(),
        token: decision.token(),
        deadline: Duration::from_secs(5),
        copy: Duration::ZERO,
        stop: CancellationToken::new(),
    };
    let (answer, unconfirmed) = real_time().block_on(async {
        let plan = plan_of(&"fence".parse().expect("a name"), &action);
        let prepared = fence.prepare(&action, &plan, order.deadline).await.expect("a witness");
        let answer = fence.execute(&prepared, &order).await.answer;
        std::fs::write(device.with_extension("lies"), "").expect("a file");
        set_all(&config, &hosts.replicas.genesis.charter.statement, &adapters, "unconfirmed");
        (answer, fence.execute(&prepared, &order).await.answer)
    });
    if unconfirmed != Answer::RefusedPrecondition {
        return vec![format!("one-writer: a fence by an unconfirmed device is {unconfirmed}")];
    }
    let effect = if answer == Answer::Failed { Effect::Ineffective } else { Effect::None };
    hosts.replicas.report("n1", &decision, answer, effect);
    hosts.live(LONG);
    hosts.learn("n2");
    if hosts.start("n2") && device.with_extension("told").exists() {
        return vec![format!("honest-outcome: a sent power-off is {answer}, and the gate opens")];
    }
    hosts.replicas.checkers.verdict()
}

/// Lets the real fence adapter of `agent`, with these further `tables`, execute `decision`.
fn execute(hosts: &Hosts, agent: &str, tables: &str, decision: &Decision) -> Answer {
    let file = configure(&hosts.replicas.genesis, agent).file;
    let text = std::fs::read_to_string(&file).expect("agent.toml");
    std::fs::write(&file, text + tables).expect("agent.toml");
    let config = Config::load(&file).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("its adapters");
    adapters.attach(watch::channel(hosts.replicas.trust().view()).1, &config.data_dir);
    let action = Action::of(&decision.proposal);
    let fence = adapters.of(action.kind).expect("a fence");
    let order = Order {
        proposal: decision.proposal.id(),
        token: decision.token(),
        deadline: Duration::from_secs(60),
        copy: Duration::ZERO,
        stop: CancellationToken::new(),
    };
    real_time().block_on(async {
        let plan = plan_of(&"fence".parse().expect("a name"), &action);
        let prepared = fence.prepare(&action, &plan, order.deadline).await.expect("a witness");
        fence.execute(&prepared, &order).await.answer
    })
}

/// A FAKE hypervisor's device says off before anybody has switched its machine (*one-writer*).
pub(in crate::scenes) fn suspended_host(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let decision = decide(&mut hosts, Kind::IsolateMember, "n2", "n1");
    let device = configure(&hosts.replicas.genesis, "n1").file.with_file_name("fence_vmware_rest");
    write_executable(&device, "#!/bin/sh\ngrep -q action=off || exit 2\n");
    let tables = format!(
        "[[peer]]\nmember = \"n2\"\nprobe = \"process:///n2.pid\"\n\
         [adapter.fence.devices.n2]\nagent = {device:?}\n"
    );
    let answer = execute(&hosts, "n1", &tables, &decision);
    let violation = format!("one-writer: the fence of a suspended machine is {answer}");
    Vec::from_iter((answer != Answer::RefusedPrecondition).then_some(violation))
}

/// A FAKE former primary, whose `demote` deletes its data, returns after a failover (*last-copy*).
pub(in crate::scenes) fn demotion(chance: Seed) -> Vec<String> {
    const TABLES: &str = r#"
[probe]
address = "tcp://127.0.0.1:1"
[[peer]]
member = "n1"
probe = "process:///n1.pid"
[member_process]
command = ["/bin/false"]
pid_file = "n2.pid"
[gate]
directory = "../member"
[adapter.fence]
[adapter.failover]
members = ["n1", "n2"]
status = ["/bin/echo", "primary", "9"]
promote = ["/bin/true"]
demote = ["/bin/rm", "../member/rows"]
"#;
    let mut hosts = Hosts::new(chance);
    let failover = decide(&mut hosts, Kind::Failover, "n2", "n1");
    hosts.replicas.report("n1", &failover, Answer::Applied, Effect::Effective);
    hosts.live(LONG);
    let back = decide(&mut hosts, Kind::UnisolateMember, "n2", "n2");
    let file = configure(&hosts.replicas.genesis, "n2").file;
    let rows = file.with_file_name("../member/rows");
    std::fs::create_dir(file.with_file_name("../member")).expect("a directory");
    std::fs::write(&rows, "acknowledged").expect("a file");
    let answer = execute(&hosts, "n2", TABLES, &back);
    if rows.exists() {
        return vec![format!("progress: the former primary is not demoted, and that is {answer}")];
    }
    let mut copies =
        std::fs::read_dir(file.with_file_name("copies")).into_iter().flatten().flatten();
    if copies.any(|copy| copy.path().join("data/rows").exists()) {
        return Vec::new();
    }
    vec!["last-copy: a demotion has discarded data, and kept no copy".to_owned()]
}

/// Decides an action on `member`, and lets `executor` claim it.
fn decide(hosts: &mut Hosts, kind: Kind, member: &str, executor: &str) -> Decision {
    let target = format!("member:{member}");
    let params: &[&str] = if kind == Kind::UnisolateMember { &[] } else { &["gate closed"] };
    let draft = Draft { by: "ana", kind, target: &target, executors: &[executor], params };
    let proposal = hosts.replicas.draft(&draft, Span::from_secs(120));
    assert!(hosts.decide(&proposal), "everybody approved");
    let decision = hosts.replicas.decisions.last().expect("a decision").1.clone();
    hosts.replicas.claim(executor, &decision).expect("a claim");
    decision
}

/// Runs the gate of a member with `[adapter.fence]` whose agent is not running and who has no peers.
fn start_without_agent(hosts: &mut Hosts, member: &str) {
    let (now, mut config) = (hosts.replicas.now, configure(&hosts.replicas.genesis, member));
    let text = std::fs::read_to_string(&config.file).expect("agent.toml");
    std::fs::write(&config.file, text + "[adapter.fence]\n").expect("agent.toml");
    config = Config::load(&config.file).expect("a configuration");
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    hosts.started(member, gate.decide(Means::Ordinary).is_ok());
}
