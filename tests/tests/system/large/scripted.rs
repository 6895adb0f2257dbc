//! Real coordinators and the real CLI, with fake agents: the test signs in their names.

use std::path::Path;
use std::process::Command;

use futures::{StreamExt as _, stream};
use quorate_attest::agent_statement::{Answer, Claim, Effect, Report};
use quorate_attest::certificate::verify_certificate;
use quorate_attest::id::{Digest, JournalInstance, Nonce};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::number::Sequence;
use quorate_attest::preflight::{Check, CheckResult, Preflight, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::VoteChoice;
use quorate_proto::client::Route;
use quorate_proto::pb::v1::{self as pb, DecisionState};
use quorate_tests::client::{Party, now, vote_note};
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::statements::observation;
use quorate_tests::wait;
use serde_json::Value;

use super::{WITHIN, confirmed, declare, options, qualified, start_coordinators};

/// Fake agents that call at once.
const TOGETHER: usize = 4;

struct Site {
    deployment: Deployment,
    /// In the order of their members.
    agents: Vec<Party>,
}

impl Site {
    async fn start(options: Options) -> Self {
        let freshness = Some(Span::from_secs(3_600));
        let mut deployment = Options { freshness, ..options }.build();
        start_coordinators(&mut deployment).await;
        let agents = deployment.members.keys().map(|member| deployment.agent_party(member));
        Self { agents: agents.collect(), deployment }
    }

    /// Submits an agent's facts to every coordinator.
    async fn submit(&self, agent: &Party, facts: impl Iterator<Item = String>) {
        let charter = &self.deployment.charter.statement;
        let (cluster, now) = (self.deployment.cluster.clone(), now());
        let facts = facts.map(|fact| fact.parse().expect("a fact")).collect();
        let observe = observation(agent.signer(), charter, cluster, now.get(), now, facts);
        let request = pb::ObserveRequest { note: observe.to_bytes() };
        wait::until("an observation is held", WITHIN, async || {
            let answers = agent.client.observe_everywhere(request.clone()).await;
            answers.into_iter().all(|(_, answer)| answer.is_ok()).then_some(())
        })
        .await;
    }

    /// Waits until `count` replicated observations say that `member` is `state`.
    async fn replicated(&self, member: &str, state: &str, count: usize) {
        let mut agents = self.agents[..count].iter().peekable();
        wait::until("the observations are replicated", WITHIN, async || {
            while let Some(agent) = agents.peek() {
                let (agent, about) = (agent.name.to_string(), vec![member.to_owned()]);
                let request = pb::ListFactsRequest { agent, about, ..Default::default() };
                let facts = self.agents[0].client.list_facts(request).await.ok()?.facts;
                facts.iter().find(|fact| fact.values == [member, state])?;
                agents.next();
            }
            Some(())
        })
        .await;
    }

    /// Has every agent report every member as `state`, and the facts that `more` gives for its own.
    async fn all_observe(&self, state: &str, more: impl Fn(&str) -> Option<String>) {
        let members = || self.deployment.members.keys();
        for (agent, own) in self.agents.iter().zip(members()) {
            let seen = members().map(|member| format!("member {member} {state}"));
            self.submit(agent, seen.chain(more(own))).await;
        }
        let all = self.agents.len();
        self.replicated(&qualified(all), state, all).await;
    }

    async fn opened(&self, answer: Result<Value, String>) -> Proposal {
        let answer = answer.unwrap_or_else(|error| panic!("it is not opened: {error}"));
        let id = answer["proposal"]["id"].as_str().expect("its id").parse().expect("an id");
        let shown = self.agents[0].proposal(&id).await.expect("an answer").expect("it is open");
        Proposal::parse(std::str::from_utf8(&shown.text).expect("a text")).expect("a proposal")
    }

    async fn create(&self, words: &[&str]) -> Proposal {
        let words = [&["proposal", "create"], words, &["--reason", "the test"]].concat();
        self.opened(confirmed(&self.deployment, "o1", &words)).await
    }

    /// Waits for the certificate of a proposal, and verifies it offline in all three ways.
    async fn certified(&self, proposal: &Proposal) -> Decision {
        let (deployment, reader) = (&self.deployment, &self.agents[0]);
        let number = reader.decided(&proposal.id(), WITHIN).await;
        let certificate = wait::until("a certificate", WITHIN, async || {
            let decision = reader.decision(&deployment.cluster, number).await.ok()?;
            Some(decision.certificate).filter(|bytes| !bytes.is_empty())
        })
        .await;
        let file = deployment.root.join(format!("{number}.tlog-proof"));
        std::fs::write(&file, &certificate).expect("it is written");
        let charter = deployment.root.join("charter.leaf");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/verify-certificate.sh");
        let by_hand = Command::new("bash").args([&script, &file, &charter]).output().expect("bash");
        assert!(by_hand.status.success(), "{}", String::from_utf8_lossy(&by_hand.stderr));
        let [file, charter] = [&file, &charter].map(|path| path.to_str().expect("a path"));
        drop(quorate_tests::binary::stdout_of(
            &["log", "verify", file, "--charter", charter],
            None,
        ));
        let trusted = WholeLog::trusted(&deployment.charter.statement);
        verify_certificate(&certificate, &trusted, now()).expect("it verifies").decision
    }

    /// Has every executor claim the decision and report it as effective.
    async fn carry_out(&self, decision: &Decision) {
        let executors =
            self.agents.iter().filter(|it| decision.proposal.executor.contains(&it.name));
        let proposal = decision.proposal.id();
        let act = async |agent: &Party| {
            let claim = Claim {
                origin: decision.origin.clone(),
                epoch: decision.epoch,
                cluster: decision.cluster.clone(),
                number: decision.number,
                agent: agent.name.clone(),
                instance: JournalInstance::from_bytes([7; 16]),
                sequence: Sequence::new(now().get()).expect("a sequence"),
                nonce: Nonce::from_bytes([7; 16]),
            };
            agent.claim(claim).await.expect("the claim is taken");
            let report = Report {
                origin: decision.origin.clone(),
                epoch: decision.epoch,
                cluster: decision.cluster.clone(),
                number: decision.number,
                proposal,
                agent: agent.name.clone(),
                answer: Answer::Applied,
                effect: Effect::Effective,
                witness: Digest::of(b"before"),
                evidence: vec![Digest::of(b"after")],
                started: Some(now()),
                finished: now(),
            };
            let note = agent.signer().signed(report).to_bytes();
            let request = pb::ReportRequest { note, ..Default::default() };
            agent.client.report(request).await.expect("the report is taken");
        };
        stream::iter(executors).for_each_concurrent(TOGETHER, act).await;
        let (cluster, number) = (&decision.cluster, decision.number.get());
        drop(self.agents[0].ends(cluster, number, DecisionState::Effective, WITHIN).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn a_ban_a_view_change_and_a_declaration_are_certified_at_200_members() {
    let start = Some(Span::from_secs(1_200));
    let site = Site::start(Options { start, ..options(200) }).await;
    let deployment = &site.deployment;
    site.all_observe("up", |_| None).await;

    let ban = site.create(&["ban-peer", "peer:x", "--param", "ttl-ms=3600000"]).await;
    assert_eq!(ban.executor.len(), 200);
    // All 200 approvals arrive in one note, which is more than the leaf needs.
    let mut note = vote_note(&site.agents[0], &ban, VoteChoice::Approve);
    note.lines = site.agents.iter().map(|agent| agent.signer().sign(&note.statement)).collect();
    let request = pb::SubmitVoteRequest { note: note.to_bytes(), ..Default::default() };
    deployment.operator("o1").client.submit_vote(request).await.expect("the votes count");
    let decision = site.certified(&ban).await;
    assert!((134..200).contains(&decision.votes.lines.len()), "{}", decision.votes.lines.len());
    site.carry_out(&decision).await;

    let target = format!("member:{}", qualified(200));
    let change = site.create(&["force-view-change", &target, "--param", "height=7"]).await;
    for agent in &site.agents[..133] {
        agent.vote(&change, VoteChoice::Approve).await.expect("the vote counts");
    }
    let decision = site.certified(&change).await;
    assert_eq!(decision.votes.lines.len(), 133);
    site.carry_out(&decision).await;

    // Signed stops and known disks make the longest declaration.
    let digest = |member: &str| Digest::of(member.as_bytes());
    let stop = |own: &str| (own != qualified(1)).then(|| format!("stopped {own} {}", digest(own)));
    site.all_observe("down", stop).await;
    let flags = |it: &str| vec![format!("--dead={it}=stop"), format!("--disk={it}={}", digest(it))];
    let declaration = site.opened(declare(deployment, flags)).await;
    let survivor = &site.agents[0];
    let mut preflight = Preflight::of(&declaration, survivor.name.clone(), Purpose::Opened, now());
    preflight.check.push(Check::new(CheckResult::Passed, "witness", "faked"));
    let preflight = survivor.signer().signed(preflight).to_bytes();
    let request = pb::SubmitPreflightRequest { preflight };
    survivor.client.submit_preflight(Route::Leader, request).await.expect("the preflight is taken");
    for operator in &deployment.operators {
        let approve = ["vote", "approve", &declaration.id().to_string()];
        confirmed(deployment, operator, &approve).expect("the vote counts");
    }
    let decision = site.certified(&declaration).await;
    site.carry_out(&decision).await;

    let reader = deployment.operator("o1");
    let size = reader.client.status_of(deployment.leader().await, false).await.expect("a status");
    deployment.certified(size.log_size).await;
    let log = WholeLog::read(&reader).await;
    assert!(log.leaves.iter().all(|leaf| leaf.len() <= 65_535));
    drop(log.verify(&deployment.charter.statement));
    assert_eq!((log.decisions().len(), log.outcomes().len()), (3, 202));
}
