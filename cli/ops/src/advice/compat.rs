//! Released types that are now views of the planner. Quorate's own commands do not use them.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::Proposal as ProposalText;
use quorate_attest::start::StartKind;
use quorate_proto::pb::v1::{Decision, Proposal};
use quorate_proto::planner::{
    Agenda, ClusterState, Declare, Member, Renderer, StartNeed, StopEvidence, VerifiedLog,
};

use super::read;
use super::start_plan::{Choices, Plan};
use super::view::Step;
use crate::failure::Failure;
use crate::session::Session;

/// The text between a member and the word of its attestation.
const ATTESTS: &str = "=attest:";

/// A declaration that can be proposed now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// The member that the advice recommends.
    pub survivor: String,
    /// The members that do not answer, each as `MEMBER=HOW` with the best evidence that exists.
    pub dead: Vec<String>,
    /// The same for those that answer.
    pub fenced: Vec<String>,
    /// The members whose evidence is the operators' word that their hosts are off.
    pub attested: Vec<String>,
    /// The survivor and those attested members whose agents run, so that their hosts are on.
    pub running: Vec<String>,
    /// The advice's warnings.
    pub cautions: Vec<String>,
    /// Whether the system recovers by a reseat, for which a dead member's agent runs on a new host.
    pub reseats: bool,
}

impl Choice {
    fn of(state: &ClusterState, declare: &Declare, why: &str) -> Self {
        let listed = |is_fenced: bool| {
            let others = declare.others.iter().filter(|other| other.is_fenced == is_fenced);
            others.map(ToString::to_string).collect()
        };
        let attested = declare.stopped_by(StopEvidence::Attested);
        let running = state.members.iter().filter(|member| {
            member.has_agent() && (member.id == declare.survivor || attested.contains(&member.id))
        });
        Self {
            survivor: declare.survivor.to_string(),
            dead: listed(false),
            fenced: listed(true),
            attested: names(&attested),
            running: running.map(|member| member.id.to_string()).collect(),
            cautions: why.lines().map(str::to_owned).collect(),
            reseats: state.answers.system.reseats,
        }
    }

    /// Returns the options of `proposal create declare-dead`. With `stays_off`, the operators attest
    /// that the attested hosts stay off until the survivor has started.
    pub fn options(&self, stays_off: bool) -> Vec<String> {
        let mut options = vec![format!("--survivor={}", self.survivor)];
        for (flag, members) in [("--dead", &self.dead), ("--fenced", &self.fenced)] {
            options.extend(members.iter().map(|it| match it.split_once(ATTESTS) {
                Some((member, _)) if stays_off => format!("{flag}={member}{ATTESTS}{STAYS_OFF}"),
                Some(_) | None => format!("{flag}={it}"),
            }));
        }
        options
    }
}

/// The state of one cluster's recovery.
#[derive(Debug, Default)]
pub struct Due {
    /// The situation in one sentence.
    pub summary: String,
    /// Whether the cluster serves.
    pub serves: bool,
    /// The number of members that answer, on which the advice rests.
    pub answering: u32,
    /// Whether the coordinators have just started, and do not know yet which agents run.
    pub is_unsure: bool,
    /// Whether a declaration is proposed, even if it is not due because the cluster seems to serve.
    pub is_proposed: bool,
    /// The declaration, or else the rejoins, that are running or undecided. A running one is first.
    pub proposals: Vec<Proposal>,
    /// The declaration to propose.
    pub choice: Option<Choice>,
    /// The advice, without the step that `choice` replaces.
    pub steps: Vec<Step>,
    /// The members that are declared dead.
    pub dead: Vec<String>,
    /// The dead members whose rejoin can be proposed.
    pub returned: Vec<String>,
    /// The dead members whose new hosts have joined, but run no agent yet.
    pub joined: Vec<String>,
    /// The other dead members without an agent.
    pub lost: Vec<String>,
}

impl Due {
    /// Reads the state of the cluster `name`. The advice's commands repeat `context`.
    ///
    /// # Errors
    /// The coordinators have no quorum, or know no such cluster.
    pub async fn read(
        session: &Session,
        charter: &Charter,
        name: &ClusterId,
        context: Option<&str>,
    ) -> Result<Self, Failure> {
        let state = Box::pin(read::state(session, charter, name)).await?;
        Ok(Self::of(&state, &read::renderer(session, &state, context)))
    }

    pub(super) fn of(state: &ClusterState, renderer: &Renderer) -> Self {
        let agenda = Agenda::of(state);
        let mut guided = renderer.clone();
        guided.is_guided = true;
        Self {
            summary: renderer.summary(state, agenda.plan.as_ref()),
            serves: agenda.serves,
            answering: agenda.answering,
            is_unsure: agenda.is_unsure,
            is_proposed: agenda.is_proposed,
            choice: agenda.declaration().map(|(it, step)| Choice::of(state, it, &guided.why(step))),
            steps: agenda.other_steps().map(|step| Step::of(step, renderer)).collect(),
            dead: names(&agenda.dead),
            returned: names(&agenda.returned),
            joined: names(&agenda.joined),
            lost: names(&agenda.lost),
            proposals: agenda.proposals,
        }
    }
}

fn names(members: &[MemberId]) -> Vec<String> {
    members.iter().map(ToString::to_string).collect()
}

/// The state of one cluster at one moment.
#[derive(Debug)]
pub struct Survey {
    state: Box<ClusterState>,
    open: Vec<(ProposalText, Proposal)>,
}

/// A cluster's past, according to the log. It changes only with a decision or its outcome.
#[derive(Debug)]
pub struct Past {
    pub(super) log: VerifiedLog,
}

/// The start that a cluster needs, if any.
#[derive(Debug)]
pub enum Need {
    /// Nothing: it serves.
    Nothing,
    /// Its members simply start. The text says why.
    Members(String, Vec<Step>),
    /// One member starts alone.
    Start(StartKind),
}

impl Past {
    /// Reads and verifies the log.
    pub async fn read(session: &Session, cluster: &ClusterId) -> Result<Self, Failure> {
        Ok(Self { log: read::log(session, cluster).await? })
    }
}

impl Survey {
    /// Asks the coordinators.
    pub async fn take(session: &Session, cluster: &ClusterId) -> Result<Self, Failure> {
        let charter = session.charter().await?;
        charter.cluster(cluster).ok_or_else(|| {
            Failure::usage(format!("the charter has no cluster {cluster}")).help("quorate status")
        })?;
        let state = Box::pin(read::state(session, &charter, cluster)).await?;
        Ok(Self::of(state))
    }

    pub(super) fn of(state: ClusterState) -> Self {
        Self { open: state.open_starts(), state: Box::new(state) }
    }

    /// Returns the open starts with their texts, newest first.
    pub fn open_starts(&self) -> &[(ProposalText, Proposal)] {
        &self.open
    }

    /// Returns the declaration or start that holds the slot.
    pub fn under_way(&self) -> Option<&Decision> {
        self.state.declaration_in_slot()
    }

    /// Returns whether the cluster takes writes. Without readings, a quorum that answers counts.
    pub fn serves(&self) -> bool {
        self.state.is_started()
    }

    /// Returns the time of the newest reading by which a member serves.
    pub fn last_served(&self) -> Option<LogTime> {
        self.state.last_served()
    }

    /// Lists the members whose agents have not reported lately. They may be starting.
    pub fn unheard(&self) -> Vec<&str> {
        self.state.unheard().into_iter().map(|member| member.id.as_str()).collect()
    }

    /// Lists the members that the newest start has brought back, and that do not participate yet.
    pub fn joining(&self, past: &Past) -> Vec<String> {
        self.state.joining(&past.log).into_iter().map(Member::with_problem).collect()
    }

    /// Works out what is due.
    pub fn need(&self, past: &Past) -> Need {
        match self.state.start_need(&past.log) {
            StartNeed::Alone(kind) => Need::Start(kind),
            StartNeed::Members(holders) => {
                let (steps, renderer) = (self.state.start_members(), Renderer::new(&self.state));
                let steps = steps.iter().map(|step| Step::of(step, &renderer)).collect();
                Need::Members(Renderer::plain_start(&holders), steps)
            }
            StartNeed::Nothing | _ => Need::Nothing,
        }
    }

    /// Plans a start of this `kind`.
    ///
    /// # Errors
    /// No member can start, or a member is neither reachable nor named as dead.
    pub fn plan(&self, past: &Past, kind: StartKind, choices: &Choices) -> Result<Plan, Failure> {
        Plan::of(&self.state, &past.log, kind, choices)
    }
}
