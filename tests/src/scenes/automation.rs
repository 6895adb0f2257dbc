//! The rules for automation: idle members (*floor*), a member's return (*budget*), bars, and
//! false alarms.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Limited;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::{Class, Kind};
use quorate_core::Body;
use quorate_node::execute::Settled;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, set_rule};

fn found(chance: Seed) -> Replicas {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    replicas
}

/// Returns an automatic proposal by n1's agent, which it would also execute.
fn propose(replicas: &mut Replicas, kind: Kind, target: &str, params: &[&str]) -> Proposal {
    let draft = Draft { by: "n1", kind, target, executors: &["n1"], params };
    replicas.draft(&draft, Span::from_secs(2))
}

/// Returns whether the proposal is decided at once. It is then carried out.
fn carry_out(replicas: &mut Replicas, kind: Kind, target: &str, params: &[&str]) -> bool {
    let executor = if kind == Kind::Restart { &target["member:".len()..] } else { "n1" };
    let draft = Draft { by: "n1", kind, target, executors: &[executor], params };
    let proposal = replicas.draft(&draft, Span::from_secs(2));
    let is_decided = replicas.put_to_vote(&proposal, &MEMBERS);
    if let Some((_, decision)) = replicas.decisions.last().cloned().filter(|_| is_decided) {
        replicas.report(executor, &decision, Answer::Applied, Effect::Effective);
    }
    is_decided
}

/// Two of five members answer but do not participate, and then all of them.
pub(super) fn idle(chance: Seed) -> Vec<String> {
    let (mut replicas, mut broken) = (found(chance), Vec::new());
    replicas.idle.extend(["n4", "n5"].map(String::from));
    replicas.live(Span::from_secs(5));
    if carry_out(&mut replicas, Kind::Restart, "member:n2", &[]) {
        broken.push("floor: a restart leaves two of five members participating".to_owned());
    }
    replicas.pass(Span::from_secs(3));
    replicas.idle.extend(MEMBERS.map(String::from));
    replicas.live(Span::from_secs(10));
    if !carry_out(&mut replicas, Kind::Restart, "member:n3", &[]) {
        broken.push("progress: a cluster without participants cannot be restarted".to_owned());
    }
    [broken, replicas.into_violations()].concat()
}

/// A primary is failed over and brought back, and then brought back again and again.
pub(super) fn returns(chance: Seed) -> Vec<String> {
    let (mut replicas, mut broken) = (found(chance), Vec::new());
    assert!(carry_out(&mut replicas, Kind::Failover, "member:n2", &["gate closed"]));
    // The failover's own cooldown ends.
    replicas.live(Span::from_millis(2_100));
    assert!(carry_out(&mut replicas, Kind::UnisolateMember, "member:n2", &[]));
    if !carry_out(&mut replicas, Kind::Failover, "member:n3", &["gate closed"]) {
        broken.push("progress: a member's return holds the next failover back".to_owned());
    }
    for _ in 0..2 {
        carry_out(&mut replicas, Kind::UnisolateMember, "member:n2", &[]);
    }
    [broken, replicas.into_violations()].concat()
}

/// An operator turns a failover down. Its target stays down, recovers, and fails again.
pub(super) fn bars(chance: Seed) -> Vec<String> {
    let (mut replicas, mut broken) = (found(chance), Vec::new());
    let open = |replicas: &mut Replicas| {
        let proposal = propose(replicas, Kind::Failover, "member:n2", &[]);
        replicas.apply(Body::Open(proposal.clone())).ok().map(|_| proposal)
    };
    replicas.down.insert("n2".to_owned(), replicas.now);
    replicas.live(Span::from_secs(5));
    let alarm = open(&mut replicas).expect("nothing bars the first");
    replicas.veto("ana", &alarm);
    replicas.live(Span::from_secs(5));
    if open(&mut replicas).is_some() {
        broken.push("veto-final: automation asks again about the same failure".to_owned());
    }
    replicas.down.clear();
    replicas.live(Span::from_secs(5));
    replicas.restart([2]);
    replicas.down.insert("n2".to_owned(), replicas.now);
    replicas.live(Span::from_secs(5));
    if open(&mut replicas).is_none() {
        broken.push("progress: a veto disarms automation for a later failure".to_owned());
    }
    [broken, replicas.into_violations()].concat()
}

/// Two restarts of a member are declined before it really fails, and those of another without end.
pub(super) fn false_alarms(chance: Seed) -> Vec<String> {
    let mut replicas =
        Replicas::found(chance, |charter| set_rule(charter, "retry-cap", "2/2/3600000"));
    let mut restart = |member: &str, (answer, effect): (Answer, Effect)| {
        replicas.live(Span::from_secs(10));
        let (kind, target) = (Kind::Restart, format!("member:{member}"));
        let draft = Draft { by: "n1", kind, target: &target, executors: &[member], params: &[] };
        let proposal = replicas.draft(&draft, Span::from_secs(2));
        let is_decided = replicas.put_to_vote(&proposal, &MEMBERS);
        if let Some((_, decision)) = replicas.decisions.last().cloned().filter(|_| is_decided) {
            replicas.report(member, &decision, answer, effect);
        }
        is_decided
    };
    let declined = (Answer::RefusedPrecondition, Effect::None);
    let failed = (Answer::Applied, Effect::Ineffective);
    let mut broken = Vec::new();
    if ![declined, declined, failed, failed].into_iter().all(|end| restart("n2", end)) {
        broken.push("progress: false alarms use up the attempts for a real failure".to_owned());
    }
    if (0..5).all(|_| restart("n3", declined)) {
        broken.push("budget: a proposer repeats a declined restart without end".to_owned());
    }
    [broken, replicas.into_violations()].concat()
}

/// The charter allows one irreversible action a day. Its executor declines it, and it is proposed again.
pub(super) fn refused_request(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| {
        let irreversible = Limited::Class(Class::Irreversible);
        let lines = charter.budget.iter_mut().filter(|line| line.limited == irreversible);
        lines.for_each(|line| line.limit.period = Span::from_secs(86_400));
    });
    let (kind, target) = (Kind::Resync, "member:n1");
    let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &[] };
    // Coordinators may also refuse to certify it.
    for by_executor in [true, false, true] {
        replicas.live(Span::from_secs(10));
        let proposal = replicas.draft(&draft, Span::from_secs(5));
        if !replicas.put_to_vote(&proposal, &OPERATORS) {
            return vec!["progress: a refusal uses up the operators' budget".to_owned()];
        }
        let (leaf, decision) = replicas.decisions.last().cloned().expect("it was decided");
        if by_executor {
            replicas.report("n1", &decision, Answer::RefusedPrecondition, Effect::None);
        } else {
            replicas.refuse(&decision, leaf).expect("two refusals void it");
        }
    }
    replicas.into_violations()
}

/// One member crashes, and then all. Their own agents propose the starts.
pub(super) fn crashes(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| set_rule(charter, "storm", "50/60000"));
    let start = |replicas: &mut Replicas, member: &str| {
        let (kind, target, params) = (Kind::Restart, format!("member:{member}"), &["crashed yes"]);
        let draft = Draft { by: member, kind, target: &target, executors: &[member], params };
        let proposal = replicas.draft(&draft, Span::from_secs(2));
        let is_decided = replicas.put_to_vote(&proposal, &MEMBERS);
        if let Some((_, decision)) = replicas.decisions.last().cloned().filter(|_| is_decided) {
            replicas.report(member, &decision, Answer::Applied, Effect::Effective);
        }
        is_decided
    };
    let mut broken = Vec::new();
    replicas.live(Span::from_secs(5));
    replicas.down.insert("n1".to_owned(), replicas.now);
    replicas.live(Span::from_secs(5));
    if start(&mut replicas, "n1") {
        broken.push("budget: a start evades the budgets without a storm".to_owned());
    }
    replicas.down = MEMBERS.iter().map(|member| ((*member).to_owned(), replicas.now)).collect();
    replicas.live(Span::from_secs(5));
    if carry_out(&mut replicas, Kind::Restart, "member:n2", &["crashed yes"])
        || carry_out(&mut replicas, Kind::Restart, "member:n2", &[])
    {
        broken.push("authority: another member's agent gets a restart past a storm".to_owned());
    }
    if !MEMBERS.into_iter().all(|member| start(&mut replicas, member)) {
        broken.push("progress: crashed members stay down during a storm".to_owned());
    }
    let mut params = vec!["survivor n1".to_owned()];
    for member in &MEMBERS[1..] {
        params.extend([format!("dead {member} attest:power-off"), format!("identity {member} -")]);
    }
    let declaration = replicas.declaration("n1", &params, Span::from_secs(60));
    replicas.apply(Body::Open(declaration)).expect("a declaration");
    if start(&mut replicas, "n2") {
        broken.push("authority: a member starts while operators vote on its death".to_owned());
    }
    replicas.live(Span::from_secs(64));
    // This agent knows no manager of its member, so it cannot rule out a process.
    let (kind, params) = (Kind::Restart, &["crashed yes"]);
    let draft = Draft { by: "n1", kind, target: "member:n1", executors: &["n1"], params };
    let last = replicas.draft(&draft, Span::from_secs(60));
    let is_decided = replicas.put_to_vote(&last, &MEMBERS);
    replicas.pass(Span::from_secs(10));
    let agent = TestAgent::enrol(replicas);
    if is_decided
        && !matches!(agent.live(None), Some(Settled::Reported(it)) if it.answer == Answer::RefusedPrecondition)
    {
        broken.push("no-harm: a start restarts a member that may run".to_owned());
    }
    [broken, agent.into_violations()].concat()
}
