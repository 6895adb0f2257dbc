//! A guarded etcd under load, with operators at the command line and a stopwatch.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Output;
use std::time::{Duration, Instant};

use quorate_attest::id::ProposalId;
use quorate_proto::pb::v1::{Decision, DecisionState, MemberState};

use crate::deployment::{Adapter, Deployment, Options, SafetyWaits};
use crate::etcd::{self, KeyspaceSummary, Load};
use crate::process::Process;
use crate::{binary, journals, wait};

/// How long one step may take on a busy machine.
pub const WITHIN: Duration = Duration::from_secs(60);
/// Keys that are there before anything happens.
const KEYS: usize = 50;

/// Each milestone, with its time since the stopwatch started.
pub type Times = Vec<(&'static str, Duration)>;

/// A deployment under load. A wait that times out panics with the facts.
#[derive(Debug)]
pub struct Stage {
    /// The deployment.
    pub deployment: Deployment,
    /// The continuous writer.
    pub load: Load,
    /// The members that joined later.
    pub fresh: BTreeMap<String, Process>,
    /// The milestones so far.
    pub times: Times,
    begin: Instant,
}

impl Stage {
    /// Everything runs, and the load goes on. Silence counts after `grace_ms`.
    pub async fn start(grace_ms: u64) -> Self {
        let holds = SafetyWaits::Short { grace_ms };
        let options = Options { adapter: Adapter::Etcd, holds, ..Options::of(3) };
        let mut deployment = options.build();
        deployment.start_etcd().await;
        let urls: Vec<String> = deployment.seats.iter().map(etcd::Seat::client_url).collect();
        for key in 0..KEYS {
            let written = etcd::put(&urls[key % 3], &format!("before/{key}"), "x").await;
            assert!(written, "a key is written\n{}", deployment.logs());
        }
        let stage = Self::of(deployment);
        stage.load.goes_on(20, WITHIN).await;
        stage
    }

    /// A deployment that the caller has started, or not.
    #[must_use]
    pub fn of(deployment: Deployment) -> Self {
        let urls = deployment.seats.iter().map(etcd::Seat::client_url).collect();
        let (load, fresh, begin) = (Load::start(urls), BTreeMap::new(), Instant::now());
        Self { deployment, load, fresh, begin, times: Vec::new() }
    }

    /// Notes count from here.
    pub fn clock_starts(&mut self) {
        self.begin = Instant::now();
    }

    /// Notes that something was reached now.
    pub fn note(&mut self, what: &'static str) {
        self.times.push((what, self.begin.elapsed()));
    }

    /// Returns a member's client URL.
    #[must_use]
    pub fn url(&self, name: &str) -> String {
        self.deployment.seat(name).client_url()
    }

    /// Reads a member's data at a revision, or at its newest one.
    pub async fn held(&self, name: &str, revision: Option<i64>) -> KeyspaceSummary {
        let url = self.url(name);
        let what = format!("{name} says what it holds");
        wait::until(&what, WITHIN, async || etcd::held(&url, revision).await).await
    }

    /// Reads a member's keys with their values.
    pub async fn entries(&self, name: &str) -> BTreeSet<(Vec<u8>, Vec<u8>)> {
        let url = self.url(name);
        wait::until(&format!("{name} lists its keys"), WITHIN, async || etcd::entries(&url).await)
            .await
    }

    /// Waits until the coordinators see none of these members in a healthy state.
    pub async fn suspected(&self, names: &[&str]) {
        let what = format!("{names:?} are suspected\n{}", self.deployment.logs());
        wait::until(&what, WITHIN, async || {
            let statuses = self.deployment.statuses().await;
            let clusters = statuses.values().next()?.clusters.clone();
            let members: Vec<_> = clusters.into_iter().flat_map(|one| one.members).collect();
            let bad = |name: &&str| {
                let found = members.iter().find(|member| member.member == **name);
                found.is_some_and(|member| member.state() != MemberState::Up)
            };
            names.iter().all(bad).then_some(())
        })
        .await;
    }

    /// kill -9 of the coordinators' leader, which starts again at once.
    pub async fn kill_leader(&mut self) {
        let leader = self.deployment.leader().await;
        self.deployment.kill_coordinators(&[leader]);
        self.deployment.coordinators.get_mut(&leader).expect("it").process.start();
    }

    /// Returns the arguments of a declaration with one survivor, whose dead members are attested.
    #[must_use]
    pub fn declaration(&self, survivor: &str, dead: &[&str]) -> Vec<String> {
        let attested = |member: &&str| ((*member).to_owned(), "attest:powered-off".to_owned());
        self.declaration_by(survivor, &dead.iter().map(attested).collect::<Vec<_>>())
    }

    /// The same, with how each of the others was stopped.
    #[must_use]
    pub fn declaration_by(&self, survivor: &str, dead: &[(String, String)]) -> Vec<String> {
        let cluster = self.deployment.cluster.to_string();
        let mut words: Vec<String> =
            ["proposal", "create", "declare-dead"].map(str::to_owned).to_vec();
        words.push(format!("cluster:{cluster}"));
        words.extend(["--executor".to_owned(), survivor.to_owned()]);
        for param in ["method=force-new-cluster".to_owned(), format!("survivor={survivor}")] {
            words.extend(["--param".to_owned(), param]);
        }
        for (member, how) in dead {
            words.extend(["--param".to_owned(), format!("dead={member} {how}")]);
            words.extend(["--param".to_owned(), format!("identity={member} -")]);
        }
        words.extend(["--reason".to_owned(), "two of three machines are gone".to_owned()]);
        words.extend(["-o".to_owned(), "json".to_owned()]);
        words
    }

    /// Has a member's agent hold it, and returns the signed stop.
    pub async fn hold(&self, name: &str) -> String {
        let config = self.deployment.agents[name].folder.join("agent.toml");
        let config = config.display().to_string();
        let words = ["agent", "hold", "--config", &config, "--reason", "its machine is given up"];
        let words: Vec<&str> = words.into_iter().chain(["--wait=30s", "-o", "json"]).collect();
        let what = format!("{name} is held\n{}", self.deployment.logs());
        let answer = wait::until(&what, WITHIN, async || {
            let output = binary::run(&words, None);
            output.status.success().then_some(output.stdout)
        })
        .await;
        let answer: serde_json::Value = serde_json::from_slice(&answer).expect("JSON");
        assert_eq!(answer["progress"], "signed", "{answer}");
        answer["digest"].as_str().expect("a digest").to_owned()
    }

    /// The flags that confirm what cannot be undone, when `answering` members answer.
    #[must_use]
    pub fn irreversible(&self, answering: usize) -> Vec<String> {
        let cluster = &self.deployment.cluster;
        let number = answering.to_string();
        vec![format!("--confirm={cluster}"), "--expect-answering".to_owned(), number]
    }

    /// Runs a command as an operator.
    #[must_use]
    pub fn run(&self, operator: &str, words: &[String]) -> Output {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        self.deployment.quorate(operator, &words)
    }

    /// Runs a command, and if it asks for a confirmation, with the flags that it names: how many members
    /// answer is what they say at that moment.
    fn run_confirmed(&self, operator: &str, words: &[String]) -> Output {
        let asked = self.run(operator, words);
        let said: serde_json::Value = serde_json::from_slice(&asked.stderr).unwrap_or_default();
        let Some(flags) = said["error"]["metadata"]["flags"].as_str() else { return asked };
        let flags = flags.split(' ').map(str::to_owned);
        self.run(operator, &words.iter().cloned().chain(flags).collect::<Vec<_>>())
    }

    /// Runs a command until it succeeds: a leader may be away, a fact not there yet.
    pub async fn until_ok(&self, operator: &str, words: &[String]) -> serde_json::Value {
        let mut last = String::new();
        let done = wait::until_or(WITHIN, async || {
            let output = self.run_confirmed(operator, words);
            last = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.success().then_some(output.stdout)
        })
        .await;
        let stdout = done.unwrap_or_else(|| {
            panic!("quorate {}: {last}\n{}", words.join(" "), self.deployment.logs())
        });
        serde_json::from_slice(&stdout).expect("JSON")
    }

    /// Opens a proposal and returns its id.
    pub async fn open(&self, words: &[String]) -> String {
        let answered = self.until_ok("o1", words).await;
        answered["proposal"]["id"].as_str().expect("an id").to_owned()
    }

    /// Approves; a proposal that was decided meanwhile, by this vote whose answer was lost or without
    /// it, has what it needs.
    pub async fn approve(&self, operator: &str, id: &str, confirm: &[String]) {
        let mut words = ["vote", "approve", id, "-o", "json"].map(str::to_owned).to_vec();
        words.extend(confirm.iter().cloned());
        let (proposal, first) = (id.parse().expect("an id"), self.deployment.operator("o1"));
        let mut last = String::new();
        let done = wait::until_or(WITHIN, async || {
            let output = self.run_confirmed(operator, &words);
            last = String::from_utf8_lossy(&output.stderr).into_owned();
            let known = first.proposal(&proposal).await.ok().flatten();
            let decided = known.is_some_and(|known| known.decision_number > 0);
            (output.status.success() || decided).then_some(())
        });
        assert!(done.await.is_some(), "{operator} approves {id}: {last}");
    }

    /// Waits until a proposal has become a decision, and returns its number.
    pub async fn decided(&self, id: &str) -> u64 {
        let id: ProposalId = id.parse().expect("an id");
        let first = self.deployment.operator("o1");
        let number = wait::until_or(WITHIN, async || {
            let found = first.proposal(&id).await.ok().flatten()?;
            (found.decision_number > 0).then_some(found.decision_number)
        });
        match number.await {
            Some(number) => number,
            None => {
                let found = first.proposal(&id).await;
                panic!("{id} was not decided: {found:#?}\n{}", self.deployment.logs())
            }
        }
    }

    /// The outcome of a decision, which must be `effective`.
    pub async fn effective(&self, number: u64) -> Decision {
        let first = self.deployment.operator("o1");
        let found = wait::until_or(WITHIN, async || {
            let found = first.decision(&self.deployment.cluster, number).await.ok()?;
            (found.state() == DecisionState::Effective).then_some(found)
        })
        .await;
        match found {
            Some(found) => found,
            None => {
                let found = first.decision(&self.deployment.cluster, number).await;
                panic!(
                    "decision {number} is not effective: {found:#?}\n{}\n{}",
                    self.deployment.logs(),
                    self.member_logs()
                )
            }
        }
    }

    fn member_logs(&self) -> String {
        let logs = self.deployment.members.values().map(|member| member.process.log_tail());
        logs.collect::<Vec<_>>().join("\n---\n")
    }

    /// Adds a new member by a decision that `executor` executes.
    pub async fn join(&mut self, name: &str, executor: &str, seats: &[&str]) {
        let seats: Vec<_> = seats.iter().map(|name| self.deployment.seat(name)).collect();
        let fresh = self.deployment.fresh_etcd(name, &seats);
        self.join_as(name, executor, fresh).await;
    }

    /// The same with a process of the caller's making.
    pub async fn join_as(&mut self, name: &str, executor: &str, mut process: Process) {
        let peer_url = self.deployment.seat(name).peer_url();
        let words = [
            "proposal",
            "create",
            "add-member",
            &format!("member:{name}"),
            "--executor",
            executor,
            "--param",
            &format!("peer-url={peer_url}"),
            "--reason",
            "a fresh machine takes the place of a dead one",
            "--confirm",
            "-o",
            "json",
        ];
        let id = self.open(&words.map(str::to_owned)).await;
        // The survivor's own observer is the other of the two voices it needs.
        self.approve("o1", &id, &["--confirm".to_owned()]).await;
        let number = self.decided(&id).await;
        let url = self.url(executor);
        let what = format!("{name} is a learner\n{}", self.deployment.logs());
        wait::until(&what, WITHIN, async || {
            let members = etcd::members(&url).await?;
            members.iter().any(|member| member.peer_urls.contains(&peer_url)).then_some(())
        })
        .await;
        process.start();
        self.fresh.insert(name.to_owned(), process);
        drop(self.effective(number).await);
    }

    /// Stops the agents. Returns the number of single-node permissions in their journals, and of single-node starts in
    /// the members' logs.
    pub fn started_alone(&mut self) -> (usize, usize) {
        let cluster = self.deployment.cluster.clone();
        let mut consumed = 0;
        for agent in self.deployment.agents.values_mut() {
            agent.process.kill();
            let journal = journals::open(&agent.folder, &agent.name, &cluster);
            let tokens: Vec<_> = journal.entries().map(|entry| entry.token).collect();
            consumed +=
                tokens.iter().filter(|token| journal.consumed(&cluster, **token).is_some()).count();
        }
        // Those that joined later too; who came back under its name writes on in its old log.
        let members = self.deployment.members.values().map(|member| &member.process);
        let logs: BTreeMap<_, _> = members
            .chain(self.fresh.values())
            .map(|process| (process.log_path().to_owned(), process.log_text()))
            .collect();
        let flagged = logs.values().map(|log| log.matches("starts alone under decision").count());
        (consumed, flagged.sum())
    }
}
