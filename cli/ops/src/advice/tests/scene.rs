//! The language of the scripts: a cluster's state as clauses, which semicolons separate.
//!
//! | clause | meaning |
//! |---|---|
//! | `WORDS, WORDS, ...` | the [members](super::member) n1, n2 and so on |
//! | `n2 WORDS`, `all WORDS` | more words for one member, or for each |
//! | `system ADAPTER`, `bft`, `upgrade-pending` | the charter; by default, a system that declares |
//! | `recovery WORDS` | the agents' fact of that name: `first`, `cold`, `declare`, `has-run` |
//! | `watching MEMBERS` | the members whose hosts are not armed |
//! | `verdict STATE [CAUSE]` | the coordinator's verdict; by default none |
//! | `proposal ID KIND TARGET [start] [signed] [approved] [held-up] [cooldown] [refused] [unreported] [running] [survivor=MEMBER] [fenced=MEMBER] [lacks=OPERATOR]...` | oldest first |
//! | `slot KIND TARGET [stuck] [rebooted] [awaits=MEMBER]` | the decision in the slot |
//! | `declared STATE [by=MEMBER] [rollback]` | a declaration as the coordinators list it, oldest first |
//! | `log start`, `log declaration`, `log new-host MEMBER` | effective changes of the verified log, which has four members. The start is the one that is planned at that point |
//! | `after SECONDS` | the time since those changes |
//! | `incarnation N`, `no-leader`, `no-charter`, `unsettled`, `hosts-wait` (after a verdict), `other-clusters` | the coordinators |
//! | `--context NAME`, `--member MEMBER`, `--dead MEMBER=HOW` | the operator's flags |

use std::sync::LazyLock;

use quorate_attest::agent_statement::{Effect, FactKind};
use quorate_attest::charter::{MemberLine, RuleLine, Version};
use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{Incarnation, LeafIndex};
use quorate_attest::operator_statement::Scope;
use quorate_attest::reading::ClusterReadings;
use quorate_attest::start::START_PARAM;
use quorate_proto::pb::v1::{
    Action, ClusterStatus, ClusterVerdict, Decision, DecisionState, Execution, Param, Proposal,
    ProposalState, Refusal, ServiceState, Tally, ValidatorRole, Voter,
};
use quorate_proto::planner::{Answers, ClusterState, FirstStep, Renderer, StartNeed, VerifiedLog};
use quorate_proto::wkt::Timestamp;
use quorate_world::{CLUSTER, NETWORK, START_MS, World, agent_secret, note_signer};

use super::DECLARES;
use super::member::{self, agent, fact};
use crate::advice::read;
use crate::advice::start::{Choices, ProposedStart};

/// The log of a scene that adds no leaf. Signing one for each scene would take most of the tests' time.
static FOUNDED: LazyLock<History> = LazyLock::new(|| World::new().history);

/// One cluster, and the operator who looks at it.
pub(super) struct Scene {
    /// The answers without the members, whose words may still change.
    answers: Answers,
    members: Vec<String>,
    has_charter: bool,
    elapsed_seconds: u64,
    world: Option<World>,
    declared: LeafIndex,
    context: Option<String>,
    pub(super) choices: Choices,
}

impl Scene {
    pub(super) fn parse(text: &str) -> Self {
        let status = ClusterStatus { name: CLUSTER.to_owned(), ..ClusterStatus::default() };
        let readings = ClusterReadings::new([], LogTime::MIN);
        let mut scene = Self {
            answers: Answers::new(status, readings, read::system(DECLARES)),
            members: Vec::new(),
            has_charter: true,
            elapsed_seconds: 0,
            world: None,
            declared: LeafIndex::MIN,
            context: None,
            choices: Choices::default(),
        };
        scene.answers.charter = Some(FOUNDED.charter().clone());
        scene.apply(&format!("system {DECLARES}"));
        text.split(';').for_each(|clause| scene.apply(clause));
        scene
    }

    fn apply(&mut self, clause: &str) {
        let answers = &mut self.answers;
        let charter = answers.charter.as_mut().unwrap();
        match Vec::from_iter(clause.split_whitespace())[..] {
            ["system", adapter] => {
                charter.cluster[0].adapter = adapter.parse().unwrap();
                answers.status.adapter = adapter.to_owned();
                answers.system = read::system(adapter);
            }
            ["upgrade-pending"] => charter.set_version(Version::V3),
            ["bft"] => {
                let (rule, value) = ("quorum".parse().unwrap(), "bft".parse().unwrap());
                charter.rule.push(RuleLine { scope: Scope::All, rule, value });
            }
            ["recovery", ref words @ ..] => {
                answers
                    .facts
                    .extend(words.iter().map(|word| fact("n1", FactKind::Recovery, &[word])));
            }
            ["verdict", state, ref cause @ ..] => answers.verdict = Some(verdict(state, cause)),
            ["proposal", id, kind, target, ref words @ ..] => {
                let [id, kind, target] = [id, kind, target].map(str::to_owned);
                propose(answers, Proposal { id, kind, target, ..Proposal::default() }, words);
            }
            ["slot", kind, target, ref words @ ..] => {
                answers.status.action = Some(action(kind, target, words));
            }
            ["declared", state, ref words @ ..] => declare(answers, state, words),
            ["log", "start"] => self.log_start(),
            ["log", "declaration"] => self.log_effective("n1", |world| world.declare_dead("n1")),
            ["log", "new-host", member] => self.log_new_host(member),
            ["after", seconds] => self.elapsed_seconds = seconds.parse().unwrap(),
            ["incarnation", number] => {
                answers.incarnation = Incarnation::new(number.parse().unwrap()).ok();
            }
            ["hosts-wait"] => {
                answers.verdict.as_mut().unwrap().step = FirstStep::PermitHosts.as_str().to_owned();
            }
            ["watching", ref members @ ..] => {
                answers
                    .facts
                    .extend(members.iter().map(|it| fact(it, FactKind::Host, &[it, "watching"])));
            }
            ["no-leader"] => answers.has_leader = false,
            ["no-charter"] => self.has_charter = false,
            ["unsettled"] => answers.facts.push(fact("n1", FactKind::Unsettled, &[])),
            ["other-clusters"] => answers.has_other_clusters = true,
            ["--context", name] => self.context = Some(name.to_owned()),
            ["--member", member] => self.choices.member = Some(member.parse().unwrap()),
            ["--dead", evidence] => self.choices.dead.push(evidence.to_owned()),
            ["all", ref words @ ..] => {
                self.members.iter_mut().for_each(|it| *it += &format!(" {}", words.join(" ")));
            }
            [member, ref words @ ..] if member.starts_with('n') => {
                let number: usize = member[1..].parse().expect(clause);
                self.members[number - 1] += &format!(" {}", words.join(" "));
            }
            _ => self.members = clause.split(',').map(str::to_owned).collect(),
        }
    }

    /// Puts the planned start into the log, which must accept it.
    fn log_start(&mut self) {
        let (state, log) = (self.state(), self.log());
        let StartNeed::Alone(kind) = state.start_need(&log) else { panic!("no start is due") };
        let plan = ProposedStart::of(&state, &log, kind, &self.choices).unwrap();
        let params = Vec::from_iter(plan.params().unwrap().iter().map(ToString::to_string));
        let params = Vec::from_iter(params.iter().map(String::as_str));
        let survivor = plan.survivor.as_str();
        self.log_effective(survivor, |world| world.declare_as(&[survivor], &params));
        assert_eq!(self.log().history.newest_start(&state.id).unwrap().kind, kind);
    }

    fn log_effective(&mut self, survivor: &str, decide: impl FnOnce(&mut World) -> LeafIndex) {
        let world = self.world.get_or_insert_with(World::new);
        self.declared = decide(world);
        declare(&mut self.answers, "effective", &[&format!("by={survivor}")]);
        let listed = &mut self.answers.declarations[0];
        listed.leaf = world.leaves.last().unwrap().clone();
        listed.epoch = world.history.epoch().get();
        world.finish(survivor, Effect::Effective);
    }

    fn log_new_host(&mut self, member: &str) {
        let world = self.world.get_or_insert_with(World::new);
        let mut next = world.next_charter();
        let line = next.agent.iter_mut().find(|line| line.member.as_str() == member).unwrap();
        line.key = NoteSigner::new(line.key.name().clone(), agent_secret("new")).vkey().clone();
        world.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
    }

    pub(super) fn state(&self) -> ClusterState {
        let mut answers = self.answers.clone();
        let ids = (1..=self.members.len()).map(|number| format!("n{number}").parse().unwrap());
        let ids: Vec<MemberId> = ids.collect();
        let now = LogTime::new(START_MS + 1_000 * self.elapsed_seconds).unwrap();
        answers.readings = ClusterReadings::new(ids.clone(), now);
        let line = |member| MemberLine { cluster: CLUSTER.parse().unwrap(), member, domain: None };
        answers.charter.as_mut().unwrap().member = ids.iter().cloned().map(line).collect();
        for (id, words) in ids.iter().zip(&self.members) {
            member::add(&mut answers, id, words);
        }
        answers.charter = answers.charter.filter(|_| self.has_charter);
        let log = self.log();
        let survivor = log
            .history
            .cluster(&CLUSTER.parse().unwrap())
            .and_then(|it| it.standing.survivor.as_ref());
        let runs =
            survivor.is_some_and(|it| it.runs && it.member.as_str() == answers.status.survivor);
        answers.status.survivor_runs = Some(runs);
        ClusterState::new(answers).unwrap()
    }

    pub(super) fn log(&self) -> VerifiedLog {
        let history = self.world.as_ref().map_or(&*FOUNDED, |world| &world.history);
        VerifiedLog::new(history.clone(), self.declared)
    }

    /// Returns the renderer for an operator who also has the context of ben.
    pub(super) fn renderer(&self, state: &ClusterState) -> Renderer {
        let mut renderer = Renderer::new(state);
        renderer.context.clone_from(&self.context);
        renderer.contexts = vec!["ben".to_owned()];
        renderer
    }
}

/// Returns the name of a protobuf enum's value.
fn constant(prefix: &str, word: &str) -> String {
    format!("{prefix}_{}", word.replace('-', "_").to_uppercase())
}

fn verdict(state: &str, cause: &[&str]) -> ClusterVerdict {
    let state = ServiceState::from_str_name(&constant("SERVICE_STATE", state)).expect(state).into();
    let summary = "so the coordinator says".to_owned();
    ClusterVerdict { state, cause: cause.concat(), summary, ..ClusterVerdict::default() }
}

fn propose(answers: &mut Answers, mut proposal: Proposal, words: &[&str]) {
    let mut tally = Tally { operators_need: 2, ..Tally::default() };
    proposal.set_state(ProposalState::Open);
    for word in words {
        match *word {
            "start" => {
                let values = vec!["cold".to_owned()];
                proposal.params.push(Param { key: START_PARAM.to_owned(), values });
            }
            "signed" => tally.operators_have = 1,
            "approved" => proposal.set_state(ProposalState::Approved),
            "held-up" => {
                let rule = "preflight".to_owned();
                proposal.waiting_for.push(Refusal { rule, ..Refusal::default() });
            }
            "cooldown" => proposal.waiting_for.push(Refusal {
                reason: "COOLDOWN".to_owned(),
                command: "quorate decision ack demo/1 --comment WHY".to_owned(),
                ..Refusal::default()
            }),
            "refused" => {
                let metadata = [("state".to_owned(), "failed".to_owned())].into();
                proposal.waiting_for.push(Refusal {
                    rule: "preflight".to_owned(),
                    metadata,
                    ..Refusal::default()
                });
                proposal.approved = Some(LogTime::new(START_MS).unwrap().into());
                proposal.proposer = format!("{NETWORK}/operator/ben");
            }
            "unreported" => {
                let rule = "partition-not-death".to_owned();
                proposal.waiting_for.push(Refusal { rule, ..Refusal::default() });
            }
            _ if ["survivor=", "fenced=", "backup="].iter().any(|key| word.starts_with(key)) => {
                let (key, member) = word.split_once('=').unwrap();
                proposal
                    .params
                    .push(Param { key: key.to_owned(), values: vec![member.to_owned()] });
            }
            "running" => proposal.set_state(ProposalState::Decided),
            _ => tally.missing.push(Voter {
                name: format!("{NETWORK}/operator/{}", word.strip_prefix("lacks=").expect(word)),
                role: ValidatorRole::Operator.into(),
                ..Voter::default()
            }),
        }
    }
    proposal.tally = Some(tally);
    let seconds = answers.proposals.len().try_into().unwrap();
    proposal.opened = Some(Timestamp { seconds, nanos: 0 });
    if proposal.state() == ProposalState::Decided {
        answers.running = Some(proposal);
    } else {
        answers.proposals.insert(0, proposal);
    }
}

fn decision(number: usize, kind: &str, target: &str, state: DecisionState) -> Decision {
    Decision {
        cluster: CLUSTER.to_owned(),
        number: number.try_into().unwrap(),
        token: format!("1.{number}"),
        kind: kind.to_owned(),
        target: target.to_owned(),
        state: state.into(),
        ..Decision::default()
    }
}

fn action(kind: &str, target: &str, words: &[&str]) -> Action {
    let decision = Some(decision(1, kind, target, DecisionState::Executing));
    let mut action = Action { decision, ..Action::default() };
    for word in words {
        if *word == "stuck" {
            (action.stuck, action.command) = (true, format!("quorate action reissue {CLUSTER}/1"));
        } else if *word == "rebooted" {
            let waits =
                Execution { claimed: true, detail: "it waits".to_owned(), ..Execution::default() };
            action.decision.as_mut().unwrap().executions.push(waits);
        } else {
            action.awaited.push(agent(word.strip_prefix("awaits=").expect(word)));
        }
    }
    action
}

fn declare(answers: &mut Answers, state: &str, words: &[&str]) {
    let state = DecisionState::from_str_name(&constant("DECISION_STATE", state)).expect(state);
    let number = answers.declarations.len() + 1;
    let mut decision = decision(number, "declare-dead", &format!("cluster:{CLUSTER}"), state);
    for word in words {
        if *word == "rollback" {
            decision.rollback = true;
        } else {
            let agent = agent(word.strip_prefix("by=").expect(word));
            let finished = Some(LogTime::new(START_MS).unwrap().into());
            decision.executions.push(Execution { agent, finished, ..Execution::default() });
        }
    }
    answers.declarations.insert(0, decision);
}
