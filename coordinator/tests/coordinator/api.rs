//! The public API as a program uses it: building a proposal, resuming a watch, and the optional fields.

use std::collections::BTreeMap;

use quorate_attest::{
    agent_statement::{Answer, Claim, Effect, Report},
    charter::RuleLine,
    id::{Digest, JournalInstance, Nonce},
    log_time::{LogTime, Span},
    number::{DecisionNumber, Sequence},
    operator_statement::{Act, ActKind, Automation, Pause, Scope},
    proof::TlogProof,
    proposal::Proposal,
    run::Run,
    signed::Signed,
    text::Statement as _,
    vote::{Vote, VoteChoice},
};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{CallError, Client},
    pb::v1::{
        self as pb, DecisionState, View, watch_decisions_response::Event,
        watch_log_response::Event as LogEvent,
    },
    wkt::Timestamp,
};

use crate::support::{
    CLUSTER, Deployment, cluster, now,
    steps::{certificate, facts_known, first_decision, observe_down, open_request, stop_all},
    until, within,
};

const TEXT: &str = "it's \"so\"\n$(id) 100% ü";

fn restart() -> pb::BuildProposalRequest {
    pb::BuildProposalRequest {
        kind: "restart".to_owned(),
        target: "member:n1".to_owned(),
        reason: "Jürgen sagt:\nhängt".to_owned(),
        ..Default::default()
    }
}

fn param(key: &str, words: &[&str]) -> pb::Param {
    pb::Param { key: key.to_owned(), values: words.iter().map(ToString::to_string).collect() }
}

async fn build(client: &Client, request: pb::BuildProposalRequest) -> Proposal {
    let built = client.build_proposal(request).await.unwrap().proposal.unwrap();
    let proposal = Proposal::parse(str::from_utf8(&built.text).unwrap()).unwrap();
    assert_eq!(built.id, proposal.id().to_string());
    proposal
}

/// Returns the field that a refusal names.
#[track_caller]
fn refused_field<T: std::fmt::Debug>(answer: Result<T, CallError>) -> String {
    let error = answer.unwrap_err();
    let field = error.problem().and_then(|problem| problem.fact("field"));
    field.unwrap_or_else(|| panic!("no field in {error}")).to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_built_proposal_is_decided_with_its_parameters_and_reason() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let values = BTreeMap::from([("note".to_owned(), TEXT.repeat(20))]);
    let request = pb::BuildProposalRequest {
        params: vec![param("ticket", &["ops", "7"])],
        values: values.clone(),
        evidence: vec![Digest::of(b"log").to_string()],
        incident: "hang".to_owned(),
        voting_time: Some(std::time::Duration::from_secs(3_000).into()),
        ..restart()
    };
    let before = now();
    let proposal = build(&ana, request.clone()).await;
    assert_eq!(proposal.executor, [deployment.agents["n1"].vkey().name().clone()]);
    assert_eq!(proposal.evidence, [Digest::of(b"log")]);
    assert_eq!((proposal.cluster.as_str(), proposal.incident.as_str()), (CLUSTER, "hang"));
    assert!(proposal.expires >= before.saturating_add(Span::from_secs(3_000)));
    let listed = ana.list_proposals(pb::ListProposalsRequest::default()).await.unwrap();
    assert!(listed.proposals.is_empty(), "building opens nothing");

    observe_down(&deployment, 1).await;
    facts_known(&ana, 9).await;
    let opened = ana.open_proposal(open_request(&proposal)).await.unwrap().proposal.unwrap();
    assert_eq!(opened.values, values);
    let vote = Vote::on(&proposal, VoteChoice::Approve);
    let submit = |voters: &[&str]| {
        let lines = voters.iter().map(|voter| deployment.agents[*voter].sign(&vote)).collect();
        let note = Signed::new(vote.clone(), lines).to_bytes();
        ana.submit_vote(pb::SubmitVoteRequest { note, ..Default::default() })
    };
    submit(&["n2"]).await.unwrap();
    let decided = submit(&["n2", "n3"]).await.unwrap();
    assert_eq!(decided.already_counted, [deployment.agents["n2"].vkey().name().as_str()]);
    let decision = decided.decision.unwrap();
    assert_eq!((&decision.reason, &decision.values), (&request.reason, &values));
    assert!(decision.params.contains(&request.params[0]), "{:?}", decision.params);
    let ended = pb::GetProposalRequest { id: opened.id, ..Default::default() };
    assert_eq!(
        ana.get_proposal(ended).await.unwrap().proposal.unwrap().approved,
        decision.approved
    );

    let run = pb::BuildProposalRequest {
        kind: "run".to_owned(),
        target: "action:deploy".to_owned(),
        values: values.clone(),
        ..restart()
    };
    let on_all = Run::of(&build(&ana, run.clone()).await).unwrap();
    assert_eq!((on_all.ready, on_all.values), (3, values));
    let params =
        ["1 n3", "2 n1", "3 n2"].map(|turn| param("turn", &Vec::from_iter(turn.split(' '))));
    let in_turn =
        build(&ana, pb::BuildProposalRequest { params: params.into(), ..run.clone() }).await;
    assert_eq!(Run::of(&in_turn).unwrap().turns, ["n3", "n1", "n2"]);
    assert_eq!(in_turn.single("work-ms").unwrap().value.as_str(), "420000", "the last has time");
    let (executors, params) = (vec!["n1".into(), "n3".into()], vec![param("ready", &["1"])]);
    let on_two = build(&ana, pb::BuildProposalRequest { executors, params, ..run }).await;
    assert_eq!((on_two.executor.len(), on_two.executors_needed()), (2, 1));
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistake_in_a_request_or_filter_is_refused_with_its_field() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    type Change = fn(&mut pb::BuildProposalRequest);
    let mistakes: [(&str, Change); 10] = [
        ("kind", |it| it.kind = "restrat".to_owned()),
        ("target", |it| it.target = "member:n1\nkind halt".to_owned()),
        ("reason", |it| it.reason = " ".to_owned()),
        ("params", |it| it.params = vec![param("ticket", &["two words"])]),
        ("params", |it| it.params = vec![param("ticket", &[])]),
        ("params", |it| it.params = vec![param("ticket", &["x"]); 20_000]),
        ("values", |it| it.values = [("Note".to_owned(), String::new())].into()),
        ("executors", |it| it.executors = vec!["n9".to_owned()]),
        ("executors", |it| it.target = "service:x".to_owned()),
        ("evidence", |it| it.evidence = vec!["sha256:00".to_owned()]),
    ];
    for (field, change) in mistakes {
        let mut request = restart();
        change(&mut request);
        assert_eq!(refused_field(ana.build_proposal(request).await), field);
    }

    macro_rules! refuses {
        ($field:ident = $value:expr => $($method:ident($request:ident)),+ $(; watch $($watch:ident),+)?) => {
            $(
                let request = pb::$request { $field: $value, ..Default::default() };
                assert_eq!(refused_field(ana.$method(request).await), stringify!($field));
            )+
            $($(
                let mut watch = ana.watch(pb::$watch { $field: $value, ..Default::default() });
                assert_eq!(refused_field(within("a refusal", watch.next()).await), stringify!($field));
            )+)?
        };
    }
    refuses!(cluster = "eats".to_owned() =>
        list_decisions(ListDecisionsRequest), list_proposals(ListProposalsRequest),
        list_leaves(ListLeavesRequest), list_agents(ListAgentsRequest), list_facts(ListFactsRequest),
        list_budgets(ListBudgetsRequest), list_actions(ListActionsRequest),
        list_incidents(ListIncidentsRequest); watch WatchDecisionsRequest, WatchProposalsRequest);
    refuses!(kind = "ban".to_owned() => list_decisions(ListDecisionsRequest),
        list_proposals(ListProposalsRequest); watch WatchDecisionsRequest);
    refuses!(states = vec![99] => list_decisions(ListDecisionsRequest), list_proposals(ListProposalsRequest));
    refuses!(kinds = vec![99] => list_leaves(ListLeavesRequest));
    refuses!(view = 99 => list_proposals(ListProposalsRequest); watch WatchProposalsRequest);
    stop_all(running).await;
}

/// Opens a new watch at `from_index`, as a program does after a break. Returns the first decision that
/// `is_awaited`, and moves `from_index` to its `next_index`.
async fn resume(
    client: &Client,
    from_index: &mut u64,
    is_awaited: impl Fn(&pb::Decision) -> bool,
) -> pb::Decision {
    let request = pb::WatchDecisionsRequest { from_index: *from_index, ..Default::default() };
    let mut watch = client.watch(request);
    within("the watch reports the decision", async {
        loop {
            let answer = watch.next().await.unwrap();
            *from_index = answer.next_index;
            if let Some(Event::Decision(decision)) = answer.event
                && is_awaited(&decision)
            {
                return decision;
            }
        }
    })
    .await
}

/// Lets the agent of n1 claim the first decision.
async fn claim(deployment: &Deployment) {
    let (charter, n1) = (&deployment.charter.statement, &deployment.agents["n1"]);
    let claim = Claim {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: cluster(),
        number: DecisionNumber::MIN,
        agent: n1.vkey().name().clone(),
        instance: JournalInstance::from_bytes([1; 16]),
        sequence: Sequence::new(1).unwrap(),
        nonce: Nonce::from_bytes([2; 16]),
    };
    let request = pb::ClaimRequest { note: n1.signed(claim).to_bytes(), ..Default::default() };
    assert!(deployment.client(Role::Agent, "n1").claim(request).await.unwrap().fresh);
}

/// Lets the agent of n1 report that the first decision has worked.
async fn report(deployment: &Deployment, decision: &pb::Decision) {
    let (charter, n1) = (&deployment.charter.statement, &deployment.agents["n1"]);
    let report = Report {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: cluster(),
        number: DecisionNumber::MIN,
        proposal: decision.proposal_id.parse().unwrap(),
        agent: n1.vkey().name().clone(),
        answer: Answer::Applied,
        effect: Effect::Effective,
        witness: Digest::of(b"before"),
        evidence: vec![Digest::of(b"after")],
        started: Some(now()),
        finished: now(),
    };
    let request = pb::ReportRequest { note: n1.signed(report).to_bytes(), ..Default::default() };
    deployment.client(Role::Agent, "n1").report(request).await.unwrap();
}

fn log_time(time: Option<Timestamp>) -> LogTime {
    time.unwrap().try_into().unwrap()
}

fn soon() -> LogTime {
    now().saturating_add(Span::from_secs(600))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_resumes_at_next_index_misses_no_change() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let (ana, eve) =
        (deployment.client(Role::Operator, "ana"), deployment.client(Role::Reader, "eve"));
    let decided = first_decision(&deployment, &ana).await;
    let mut next = 0;
    resume(&eve, &mut next, |it| it.state() == DecisionState::Certified).await;
    assert!(next > decided.leaf_index, "a running decision does not make a watch repeat the log");

    claim(&deployment).await;
    let executing = resume(&eve, &mut next, |it| it.state() == DecisionState::Executing).await;
    assert!(log_time(executing.executions[0].claimed_at) >= log_time(decided.time));

    report(&deployment, &decided).await;
    resume(&eve, &mut next, |it| it.state() == DecisionState::Effective).await;

    let charter = &deployment.charter.statement;
    let ack = Act {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: cluster(),
        act: ActKind::Ack,
        subject: decided.token.parse().unwrap(),
        evidence: Vec::new(),
        reason: "seen".parse().unwrap(),
        expires: soon(),
        nonce: Nonce::from_bytes([3; 16]),
    };
    let note = deployment.operators["ana"].signed(ack).to_bytes();
    let act = ana.submit_act(pb::SubmitActRequest { note, ..Default::default() }).await.unwrap();
    resume(&eve, &mut next, |it| it.acknowledged).await;
    assert!(Some(next) > act.leaf_index, "the next watch does not repeat the acknowledgement");
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_and_watches_fill_their_certificates_attempts_and_times() {
    let deployment = Deployment::with(3, 0, |charter| {
        let (rule, value) = ("retry-cap".parse().unwrap(), "3/5/3600000".parse().unwrap());
        charter.rule.insert(2, RuleLine { scope: Scope::All, rule, value });
    });
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let view = View::WithProof.into();
    let proved = |proof: &[u8]| TlogProof::parse(proof).unwrap().index().get();
    let mut decisions = ana.watch(pb::WatchDecisionsRequest { view, ..Default::default() });
    let mut log = ana.watch(pb::WatchLogRequest { from_index: 1, view });
    let first_leaf = async {
        loop {
            if let Some(LogEvent::Leaf(leaf)) = log.next().await.unwrap().event {
                return leaf;
            }
        }
    };
    let first_watched = async {
        loop {
            if let Some(Event::Decision(decision)) = decisions.next().await.unwrap().event {
                return decision;
            }
        }
    };
    let all = async { tokio::join!(first_leaf, first_watched, first_decision(&deployment, &ana)) };
    let (leaf, watched, decided) = within("both watches report", Box::pin(all)).await;
    assert_eq!([proved(&leaf.proof), proved(&watched.certificate)], [1, decided.leaf_index]);

    certificate(&ana, decided.leaf_index).await;
    let listed = ana.list_decisions(pb::ListDecisionsRequest { view, ..Default::default() }).await;
    assert_eq!(proved(&listed.unwrap().decisions[0].certificate), decided.leaf_index);
    let listed = ana.list_leaves(pb::ListLeavesRequest { view, ..Default::default() }).await;
    assert_eq!(Vec::from_iter(listed.unwrap().leaves.iter().map(|it| proved(&it.proof))), [0, 1]);

    let again = open_request(&deployment.proposal("ana", "n1", 2));
    let assessed =
        ana.open_proposal(pb::OpenProposalRequest { validate_only: true, ..again }).await;
    let budgets = assessed.unwrap().assessment.unwrap().budgets;
    let target = budgets.iter().find(|it| it.key.contains("/target/")).unwrap();
    assert_eq!((target.attempts, target.attempts_max, target.breaker_open), (1, 3, false));

    let charter = &deployment.charter.statement;
    let pause = Pause {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: Scope::All,
        automation: Automation::Paused,
        until: None,
        reason: "maintenance".parse().unwrap(),
        expires: soon(),
        nonce: Nonce::from_bytes([4; 16]),
    };
    let note = deployment.operators["ana"].signed(pause).to_bytes();
    ana.submit_pause(pb::SubmitPauseRequest { note, ..Default::default() }).await.unwrap();
    let pause = until("the pause is listed", || async {
        ana.list_pauses(pb::ListPausesRequest::default()).await.ok()?.pauses.pop()
    })
    .await;
    assert!(log_time(pause.since) >= log_time(decided.time));
    stop_all(running).await;
}
