//! Starts without a fresh head: peer statements, the emergency permit, and the operators' guard.
//! Gates, givers and files are real; the agents reach each other by calls instead of TLS.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_attest::agent_statement::Report;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::{Digest, KeyName, MemberId, Nonce};
use quorate_attest::key::{SignRefused, SigningKey, StatementText, VerifierKey};
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::LeafIndex;
use quorate_attest::offline_start::StartRequest;
use quorate_attest::operator_statement::Override;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_member::host::clock::Clock;
use quorate_member::host::{Boot, GateConfig};
use quorate_node::config::Config;
use quorate_node::gate::grounds::{
    Giver, PeerAgents, PermitFiles, StatementReply, StatementRequest, Statements, Uptime,
};
use quorate_node::gate::{Allowed, Gate, GateState, Means, Refusal};
use quorate_node::log::trust::View;
use quorate_node::voter::vote::{Guard, GuardError};
use tokio::sync::watch;

use crate::common::name;
use crate::common::outcomes::effective;
use crate::common::test_gate::{config_text, decision_at};
use crate::common::world::{CLUSTER, World, note_signer};

const MEMBERS: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// Ten seconds and the charter's skew.
const GIVER_WAITS: Duration = Duration::from_secs(12);

/// Four hosts. Each agent keeps the log that it last learnt; the gates' clocks are an hour later.
struct Site {
    world: World,
    directory: tempfile::TempDir,
    views: BTreeMap<&'static str, View>,
    /// The members that every fencing device reports.
    fenced: BTreeMap<MemberId, Digest>,
    uptime_ms: Arc<AtomicU64>,
    /// The host that the agents say they run on.
    host: &'static str,
}

/// The agents that answer one gate. The exchange takes `takes`.
#[derive(Debug)]
struct Peers {
    replies: Replies,
    uptime_ms: Arc<AtomicU64>,
    takes: Duration,
}

type Reply = dyn Fn(&KeyName, &StatementRequest) -> Option<StatementReply> + Send + Sync;

struct Replies(Box<Reply>);

impl std::fmt::Debug for Replies {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Replies")
    }
}

impl PeerAgents for Peers {
    fn ask(
        &self,
        _: &Charter,
        agents: &[KeyName],
        request: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>> {
        let reply =
            |agent: &KeyName| self.replies.0(agent, request).ok_or_else(|| "it is down".to_owned());
        let replies = agents.iter().map(reply).collect();
        advance(&self.uptime_ms, self.takes);
        replies
    }
}

fn advance(uptime_ms: &AtomicU64, by: Duration) {
    uptime_ms.fetch_add(u64::try_from(by.as_millis()).expect("short"), Ordering::Relaxed);
}

fn by_operators(charter: Charter) -> Signed<Charter> {
    let lines = ["ana", "ben", "chen"].map(|id| note_signer("operator", id).sign(&charter));
    Signed::new(charter, lines.into())
}

impl Site {
    fn new() -> Self {
        Self::of(World::new())
    }

    fn of(world: World) -> Self {
        let mut site = Self {
            world,
            directory: tempfile::tempdir().expect("a directory"),
            views: BTreeMap::new(),
            fenced: BTreeMap::new(),
            uptime_ms: Arc::new(AtomicU64::new(1_000_000)),
            host: "host",
        };
        for member in MEMBERS {
            fs::create_dir_all(site.data(member)).expect("a directory");
            let host = site.directory.path().join(member);
            fs::write(host.join("charter.leaf"), site.world.charter.to_bytes()).expect("a file");
            let gate = "host = \"host\"\ndirectory = \"member\"\n";
            fs::write(host.join("agent.toml"), config_text(member, gate)).expect("a file");
            fs::create_dir(host.join("member")).expect("a directory");
        }
        site.learn(&MEMBERS);
        site
    }

    fn data(&self, member: &str) -> std::path::PathBuf {
        self.directory.path().join(member).join("data")
    }

    fn learn(&mut self, members: &[&'static str]) {
        let trust = self.world.trust();
        for member in members {
            let state = GateState {
                cluster: CLUSTER.parse().expect("a cluster"),
                member: member.parse().expect("a member"),
                pinned: trust.pinned().expect("a log"),
                alarm: None,
                dead_since: None,
                heard: Boot::current(),
            };
            state.write(&GateState::path(&self.data(member))).expect("a file");
            self.views.insert(member, trust.view());
        }
    }

    fn uptime(&self) -> Uptime {
        let ms = Arc::clone(&self.uptime_ms);
        Uptime::new(move || Duration::from_millis(ms.load(Ordering::Relaxed)))
    }

    fn statements(&self, member: &str) -> Statements {
        Statements::new(&self.data(member)).with_uptime(self.uptime())
    }

    /// The replies of all agents but those that are `down`, each of them a new process.
    fn replies(&self, caller: &str, down: &[&str]) -> Replies {
        let giver = |(member, view): (&&str, &View)| {
            let giver = Giver::new(
                Arc::new(note_signer("agent", member)),
                self.statements(member),
                watch::channel(view.clone()).1,
                watch::channel(self.fenced.clone()).1,
            );
            let place = GateConfig { host: Some(self.host.to_owned()), ..GateConfig::default() };
            (name(member), giver.on_host(place))
        };
        let up = self.views.iter().filter(|(member, _)| !down.contains(member));
        let (givers, caller): (BTreeMap<_, _>, _) = (up.map(giver).collect(), name(caller));
        Replies(Box::new(move |agent, request| Some(givers.get(agent)?.reply(&caller, request))))
    }

    fn gate_at(&self, member: &str, now: LogTime, replies: Replies, takes: Duration) -> Gate {
        let config = Config::load(&self.directory.path().join(member).join("agent.toml"));
        let gate = Gate::of(&config.expect("a configuration"), Clock::new(move || now));
        let peers = Peers { replies, uptime_ms: Arc::clone(&self.uptime_ms), takes };
        gate.expect("a gate").with_peers(Arc::new(peers), self.uptime())
    }

    fn later(&self) -> LogTime {
        self.world.now.saturating_add(Span::from_secs(3_600))
    }

    fn gate(&self, member: &str, down: &[&str]) -> Gate {
        self.gate_at(member, self.later(), self.replies(member, down), Duration::ZERO)
    }

    fn start(&self, member: &str, down: &[&str]) -> Result<Allowed, Refusal> {
        self.gate(member, down).decide(Means::Ordinary)
    }

    /// An opened declaration with the survivor n1.
    fn declaration(&mut self) -> Proposal {
        let listed = MEMBERS[1..].iter();
        let params =
            listed.flat_map(|id| [format!("fenced {id} attest:off"), format!("identity {id} -")]);
        let params: Vec<String> = params.chain(["survivor n1".to_owned()]).collect();
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        self.world.proposal(Kind::DeclareDead, &format!("cluster:{CLUSTER}"), &["n1"], &params)
    }

    fn report_effective(&mut self, by: &str, index: LeafIndex) {
        let (decision, _) = decision_at(&self.world, index);
        self.world.now = self.world.now.max(decision.not_before);
        let evidence = vec![Digest::of(b"after")];
        let report = Report { evidence, ..effective(&self.world, index, by) };
        self.world.outcome(&note_signer("agent", by).signed(report));
    }

    fn readmit(&mut self, member: &str) {
        let directory = self.directory.path().join(member).join("member");
        let params = [
            format!("member {member}"),
            "host host".into(),
            format!("directory {}", directory.display()),
        ];
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        let proposal =
            self.world.proposal(Kind::Readmit, &format!("member:{member}"), &[member], &params);
        let vote = Vote::on(&proposal, VoteChoice::Approve);
        let lines = ["ana", "ben", "chen"].map(|id| note_signer("operator", id).sign(&vote));
        let known = self.world.history.cluster(&proposal.cluster).expect("a decision");
        let number = known.next_number().expect("a number");
        let now = self.world.now;
        let index = self.world.append(&Leaf::Decision(Decision {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            time: now,
            cluster: proposal.cluster.clone(),
            number,
            continues: None,
            approved: now,
            not_before: now,
            expires: now.saturating_add(Span::from_secs(300)),
            proposal,
            votes: Signed::new(vote, lines.into()),
        }));
        self.report_effective(member, index);
    }

    fn amend(&mut self) {
        let mut charter = self.world.history.charter().clone();
        charter.epoch = charter.epoch.next().expect("an epoch");
        charter.previous = Some(self.world.history.charter_id());
        self.world.append(&Leaf::Charter(by_operators(charter)));
    }

    fn guard(&self) -> Guard {
        Guard::beside(&self.directory.path().join("ana.pem"))
    }

    fn offer(&self, request: &StartRequest, signers: &[(&str, &str)]) {
        let files = PermitFiles::new(&self.data(request.member.as_str()));
        files.offer(&permit(request, signers)).expect("a file");
    }
}

const TWO: [(&str, &str); 2] = [("operator", "ana"), ("operator", "ben")];

fn permit(request: &StartRequest, signers: &[(&str, &str)]) -> Signed<Override> {
    let text = request.permit();
    let lines = signers.iter().map(|(role, id)| note_signer(role, id).sign(&text)).collect();
    Signed::new(text, lines)
}

#[track_caller]
fn assert_missing(decided: Result<Allowed, Refusal>, words: &str) {
    let Err(Refusal::NoFreshHead { missing, .. }) = &decided else { panic!("{decided:?}") };
    assert!(missing.iter().any(|why| why.contains(words)), "{missing:?}");
}

#[test]
fn a_member_starts_on_the_statements_of_all_others_except_under_version_1() {
    let site = Site::new();
    let allowed = site.start("n2", &[]).expect("it starts");
    assert!(allowed.warnings.iter().any(|it| it.contains("statements of 3")), "{allowed:?}");
    assert_missing(site.start("n2", &["n4"]), "no statement from n4: it is down");
    let released = Site::of(World::under(Version::V1));
    assert!(matches!(released.start("n2", &[]), Err(Refusal::Stale { .. })));
}

#[test]
fn a_host_that_booted_during_the_outage_needs_statements_even_with_a_fresh_head() {
    let site = Site::new();
    let path = GateState::path(&site.data("n2"));
    let state = GateState { heard: None, ..GateState::read_any(&path).expect("a state") };
    state.write(&path).expect("a file");
    let decide = |down: &[&str]| {
        let gate = site.gate_at("n2", site.world.now, site.replies("n2", down), Duration::ZERO);
        gate.decide(Means::Ordinary)
    };
    decide(&[]).expect("it starts");
    assert!(matches!(decide(&["n1"]), Err(Refusal::NoFreshHead { is_heard: false, .. })));
}

#[test]
fn statements_are_accepted_although_the_wall_clock_is_behind() {
    let site = Site::new();
    let behind = site.world.now.saturating_sub(Span::from_secs(3_600));
    let gate = |down| site.gate_at("n2", behind, site.replies("n2", down), Duration::ZERO);
    gate(&[]).decide(Means::Ordinary).expect("it starts");
    assert_missing(gate(&["n1"]).decide(Means::Ordinary), "no statement from n1");
}

#[test]
fn statements_count_for_ten_seconds_from_the_nonce() {
    let site = Site::new();
    let taking = |ms| {
        let gate =
            site.gate_at("n2", site.later(), site.replies("n2", &[]), Duration::from_millis(ms));
        gate.decide(Means::Ordinary)
    };
    taking(9_999).expect("it starts");
    assert_missing(taking(10_000), "expired");
}

#[test]
fn a_statement_counts_for_its_own_nonce_member_and_signer_only() {
    let site = Site::new();
    let decide =
        |replies| site.gate_at("n2", site.later(), replies, Duration::ZERO).decide(Means::Ordinary);
    assert_missing(decide(site.replies("n3", &[])), "signed for another start");
    let honest = site.replies("n2", &[]);
    let for_an_old_nonce = Replies(Box::new(move |agent, request| {
        let mut request = request.clone();
        request.nonce = Nonce::from_bytes([1; 16]).to_string();
        honest.0(agent, &request)
    }));
    assert_missing(decide(for_an_old_nonce), "signed for another start");
    let honest = site.replies("n2", &[]);
    let all_by_n3 = Replies(Box::new(move |_, request| honest.0(&name("n3"), request)));
    assert_missing(decide(all_by_n3), "no statement from n1");
}

#[test]
fn a_preflight_waits_for_given_statements_and_only_a_leaf_ends_the_suspension() {
    let mut site = Site::new();
    let (first, second) = (site.declaration(), site.declaration());
    let restart = site.world.proposal(Kind::Restart, "member:n1", &["n1"], &[]);
    assert_eq!(site.statements("n1").suspend(&restart).expect("a file"), Duration::ZERO);
    site.start("n2", &[]).expect("only a declaration suspends");
    advance(&site.uptime_ms, Duration::from_secs(5));
    let suspend = |site: &Site, proposal| site.statements("n1").suspend(proposal).expect("a file");
    assert_eq!(suspend(&site, &first), GIVER_WAITS - Duration::from_secs(5));
    site.statements("n1").restart().expect("a file");
    assert_eq!(suspend(&site, &second), GIVER_WAITS, "a restart counts anew");
    // A day passes on every clock, and heads are cosigned long after both have expired.
    advance(&site.uptime_ms, Duration::from_secs(86_400));
    let opened = site.world.now;
    site.world.advance(Span::from_secs(86_400));
    site.learn(&MEMBERS);
    assert_missing(site.start("n2", &[]), "has preflighted the declaration");
    assert_eq!(suspend(&site, &first), Duration::ZERO, "a refusal is no statement");
    site.world.now = opened;
    site.world.end_undecided(&first);
    site.learn(&["n1"]);
    site.world.advance(Span::from_secs(86_400));
    assert_missing(site.start("n2", &[]), &second.id().to_string());
    let before = site.views["n1"].clone();
    site.world.end_undecided(&second);
    site.learn(&["n1"]);
    site.start("n2", &[]).expect("both have ended");
    // The agent loses its journal and reads an older log.
    site.views.insert("n1", before);
    assert_missing(site.start("n2", &[]), "has not caught up");
}

#[test]
fn a_damaged_or_unwritable_record_gives_no_statement() {
    let mut site = Site::new();
    let path = site.data("n1").join("peer.statements");
    fs::write(&path, b"quorate-peer-statements/v1\n").expect("a file");
    assert_missing(site.start("n2", &[]), "was damaged; delete it");
    let declaration = site.declaration();
    assert!(site.statements("n1").suspend(&declaration).expect("a file") >= GIVER_WAITS);
    advance(&site.uptime_ms, Duration::from_secs(60));
    assert_eq!(site.statements("n1").remaining().expect("a file"), Duration::ZERO);
    fs::remove_file(&path).expect("a file");
    site.start("n2", &[]).expect("it starts");
    fs::create_dir(site.data("n1").join("peer.statements.new")).expect("a directory");
    assert_missing(site.start("n2", &[]), "cannot write");
    assert!(site.statements("n1").suspend(&declaration).is_err());
}

#[test]
fn nothing_overrides_a_tombstone_a_hold_or_a_fence() {
    let mut site = Site::new();
    let with_permit = |site: &Site, member, down: &[&str]| {
        let mut gate = site.gate(member, down);
        site.offer(&gate.request_permit().expect("a request"), &TWO);
        gate.decide(Means::Ordinary)
    };
    fs::write(site.data("n3").join("gate.held"), "held").expect("a file");
    assert!(matches!(with_permit(&site, "n3", &[]), Err(Refusal::Held { .. })));
    site.fenced.insert("n4".parse().expect("a member"), Digest::of(b"off"));
    assert!(matches!(with_permit(&site, "n4", &[]), Err(Refusal::DeadByPeer { .. })));
    let declaration = site.declaration();
    site.world.decide(&declaration, None);
    site.learn(&["n1"]);
    assert!(matches!(with_permit(&site, "n2", &[]), Err(Refusal::DeadByPeer { .. })));
    site.learn(&["n2"]);
    assert!(matches!(with_permit(&site, "n2", &MEMBERS), Err(Refusal::DeclaredDead { .. })));
}

#[test]
fn only_a_listed_agent_of_the_same_cluster_gets_a_statement() {
    let mut site = Site::new();
    let mut charter = site.world.history.charter().clone();
    charter.epoch = charter.epoch.next().expect("an epoch");
    charter.previous = Some(site.world.history.charter_id());
    let (removed, moved) = (MEMBERS[MEMBERS.len() - 1], MEMBERS[MEMBERS.len() - 2]);
    charter.agent.retain(|line| line.member.as_str() != removed);
    charter.member.retain(|line| line.member.as_str() != removed);
    let mut other = charter.cluster[0].clone();
    other.name = "zone-b".parse().expect("a cluster");
    charter.agent.last_mut().expect("an agent").cluster = other.name.clone();
    charter.member.last_mut().expect("a member").cluster = other.name.clone();
    charter.cluster.push(other);
    site.world.append(&Leaf::Charter(by_operators(charter)));
    let request = serde_json::json!({ "nonce": "07".repeat(16), "decision": 0 });
    let request: StatementRequest = serde_json::from_value(request).expect("a request");
    let is_given = |site: &Site, caller| {
        let reply = (site.replies(caller, &[]).0)(&name("n1"), &request);
        matches!(reply, Some(StatementReply::Given { .. }))
    };
    assert_eq!(["n2", moved, removed].map(|caller| is_given(&site, caller)), [true; 3]);
    site.learn(&["n1"]);
    assert_eq!(["n2", moved, removed].map(|caller| is_given(&site, caller)), [true, false, false]);
}

#[test]
fn a_gate_accepts_an_older_epoch_and_no_newer_one() {
    let mut site = Site::new();
    site.amend();
    site.learn(&["n1"]);
    assert_missing(
        site.start("n2", &[]),
        "no statement from n1: its agent knows a charter amendment",
    );
    site.start("n1", &[]).expect("it starts");
}

#[test]
fn statements_work_again_after_a_declaration_and_never_for_a_former_host() {
    let mut site = Site::new();
    let declaration = site.declaration();
    site.statements("n1").suspend(&declaration).expect("a file");
    let index = site.world.decide(&declaration, None);
    site.report_effective("n1", index);
    site.learn(&["n1"]);
    // A later declaration may have made one of the dead the survivor.
    assert_missing(site.start("n1", &["n2"]), "no statement from n2");
    for member in &MEMBERS[1..] {
        site.readmit(member);
    }
    site.learn(&["n1", "n3", "n4"]);
    // The former host of n2 knows neither its death nor its readmission.
    assert!(matches!(site.start("n2", &[]), Err(Refusal::DeadByPeer { .. })));
    assert_missing(site.start("n1", &[]), "n2: its agent has not seen the readmission");
    site.learn(&["n2"]);
    for member in MEMBERS {
        site.start(member, &[]).expect("the cluster is whole again");
    }
    site.host = "former-host";
    assert_missing(site.start("n1", &[]), "its member was readmitted on host");
}

#[test]
fn a_permit_needs_two_operators_and_starts_its_own_gate_once() {
    let mut site = Site::new();
    let mut gate = site.gate("n2", &["n3"]);
    let request = gate.request_permit().expect("a request");
    assert_missing(gate.decide(Means::Ordinary), "no statement from n3");
    site.offer(&request, &TWO[..1]);
    assert_missing(gate.decide(Means::Ordinary), "1 of 2 operators");
    site.offer(&request, &[TWO[0], ("agent", "n1")]);
    assert_missing(gate.decide(Means::Ordinary), "not a key that may sign");
    // Operators who are told that the gate knows more than it does sign nothing that it accepts.
    site.offer(&StartRequest { time: site.later(), ..request.clone() }, &TWO);
    assert_missing(gate.decide(Means::Ordinary), "signed for another start");
    site.offer(&request, &TWO);
    let mut after_a_reboot = site.gate("n2", &["n3"]);
    after_a_reboot.request_permit().expect("a request");
    assert_missing(after_a_reboot.decide(Means::Ordinary), "no statement from n3");
    gate.decide(Means::Ordinary).expect("it starts");
    assert_missing(gate.decide(Means::Ordinary), "no statement from n3");
    let used = fs::read(site.data("n2").join(format!("permit-{}.used", request.nonce)));
    let leaf = Leaf::parse(&used.expect("it is kept for the log")).expect("a leaf");
    // The log takes it once, with two signatures, also in a later epoch.
    site.amend();
    let alone = Leaf::Override(permit(&request, &TWO[..1]));
    assert!(site.world.history.judge(&alone, Signatures::Verify).is_err());
    site.world.append(&leaf);
    assert!(site.world.history.judge(&leaf, Signatures::Verify).is_err());
}

#[test]
fn a_guard_refuses_a_permit_until_the_gate_knows_how_the_approved_declaration_ended() {
    let mut site = Site::new();
    let ana = note_signer("operator", "ana");
    let sign = |site: &Site, member: &str, other: Option<&str>| {
        let request = site.gate(member, &[]).request_permit().expect("a request");
        let other = other.and_then(|other| site.views[other].history());
        match site.guard().sign_permit(&ana, &request, other, LogTime::MIN) {
            Ok(_) => true,
            Err(GuardError::DeclaredDead { .. }) => false,
            Err(other) => panic!("{other}"),
        }
    };
    let (rejected, vetoed, decided) = (site.declaration(), site.declaration(), site.declaration());
    site.guard().sign_vote_on(&ana, &rejected, VoteChoice::Reject).expect("a vote");
    assert!(sign(&site, "n2", None));
    site.guard().sign_vote_on(&ana, &vetoed, VoteChoice::Approve).expect("a vote");
    assert!(sign(&site, "n1", None), "the survivor is not listed");
    assert!(!sign(&site, "n2", None) && !sign(&site, "n2", Some("n1")));
    site.world.end_undecided(&vetoed);
    site.learn(&["n1", "n3"]);
    assert!(sign(&site, "n3", None));
    assert!(!sign(&site, "n2", None) && sign(&site, "n2", Some("n1")));
    site.guard().sign_vote_on(&ana, &decided, VoteChoice::Approve).expect("a vote");
    let index = site.world.decide(&decided, None);
    site.report_effective("n1", index);
    site.learn(&["n1"]);
    assert!(!sign(&site, "n2", Some("n1")));
    site.readmit("n2");
    site.learn(&["n1"]);
    assert!(!sign(&site, "n2", Some("n1")), "this is the host from before the readmission");
    site.learn(&["n2"]);
    assert!(sign(&site, "n2", None));
    // The votes in the same file are guarded as before.
    let other_verdict = site.guard().sign_vote(&ana, Vote::on(&decided, VoteChoice::Reject));
    assert!(matches!(other_verdict, Err(GuardError::SignedOtherwise { .. })));
}

#[test]
fn a_permit_of_the_last_hour_rules_out_a_mere_attestation_that_its_member_is_stopped() {
    let mut site = Site::new();
    let (ana, guard) = (note_signer("operator", "ana"), site.guard());
    let request = site.gate("n2", &[]).request_permit().expect("a request");
    guard.sign_permit(&ana, &request, None, Clock::system().now()).expect("a permit");
    let mut declaration = site.declaration();
    let refused = guard.sign_vote_on(&ana, &declaration, VoteChoice::Approve);
    assert!(matches!(refused, Err(GuardError::Permitted { .. })), "{refused:?}");
    let of_n2 = declaration.param.iter_mut().find(|it| it.to_string() == "fenced n2 attest:off");
    of_n2.expect("it lists n2").extra = "attest:stays-off".parse().ok();
    guard.sign_vote_on(&ana, &declaration, VoteChoice::Approve).expect("no permit survives a boot");
}

#[test]
fn the_frozen_permit_is_written_unchanged_and_binds_its_key() {
    let frozen = include_str!("../fixtures/guard-permit-1/key.pem.guard");
    let request = StartRequest::parse(include_str!("../fixtures/guard-permit-1/request"));
    let mut site = Site::new();
    let (ana, guard) = (note_signer("operator", "ana"), site.guard());
    // An hour before the year 2100.
    let signed_at = LogTime::new(4_102_441_200_000).expect("a time");
    guard.sign_permit(&ana, &request.expect("a request"), None, signed_at).expect("a permit");
    let written = fs::read_to_string(site.directory.path().join("ana.pem.guard"));
    assert_eq!(written.expect("the guard"), frozen);
    let refused = guard.sign_vote_on(&ana, &site.declaration(), VoteChoice::Approve);
    assert!(matches!(refused, Err(GuardError::Permitted { .. })), "{refused:?}");
}

/// A fake of a key whose holder declines every prompt.
struct RefusingKey(VerifierKey);

impl SigningKey for RefusingKey {
    fn vkey(&self) -> &VerifierKey {
        &self.0
    }

    fn signature(&self, _: StatementText<'_>) -> Result<[u8; 64], SignRefused> {
        Err(SignRefused::new("declined".to_owned(), "confirm the prompt".to_owned()))
    }
}

#[test]
fn a_declaration_blocks_permits_only_once_the_key_has_signed_it() {
    let mut site = Site::new();
    let ana = note_signer("operator", "ana");
    let refusing = RefusingKey(ana.vkey().clone());
    let request = site.gate("n2", &[]).request_permit().expect("a request");
    let (declaration, guard) = (site.declaration(), site.guard());
    let vote = |key: &dyn SigningKey, verdict| guard.sign_vote_on(key, &declaration, verdict);
    let permit = |key: &dyn SigningKey| guard.sign_permit(key, &request, None, LogTime::MIN);

    assert!(matches!(vote(&refusing, VoteChoice::Approve), Err(GuardError::Key(_))));
    assert!(matches!(permit(&refusing), Err(GuardError::Key(_))));
    assert!(permit(&ana).is_ok());
    // The verdict was recorded before the key was asked.
    assert!(matches!(vote(&ana, VoteChoice::Reject), Err(GuardError::SignedOtherwise { .. })));
    assert!(vote(&ana, VoteChoice::Approve).is_ok());
    assert!(matches!(permit(&ana), Err(GuardError::DeclaredDead { .. })));
}

/// A fake key that checks, whenever it signs, that this file is locked.
struct LockCheckingKey(VerifierKey, PathBuf);

impl SigningKey for LockCheckingKey {
    fn vkey(&self) -> &VerifierKey {
        &self.0
    }

    fn signature(&self, _: StatementText<'_>) -> Result<[u8; 64], SignRefused> {
        let locked = fs::File::open(&self.1).expect("the guard's file").try_lock();
        assert!(matches!(locked, Err(fs::TryLockError::WouldBlock)), "{locked:?}");
        Ok([0; 64])
    }
}

#[test]
fn the_guard_stays_locked_while_a_permit_is_signed() {
    let site = Site::new();
    let ana = note_signer("operator", "ana").vkey().clone();
    let signer = LockCheckingKey(ana, site.directory.path().join("ana.pem.guard"));
    let request = site.gate("n2", &[]).request_permit().expect("a request");
    assert!(site.guard().sign_permit(&signer, &request, None, LogTime::MIN).is_ok());
}
