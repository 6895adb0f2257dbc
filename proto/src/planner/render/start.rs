//! The words for the parts and refusals of a start.

use std::fmt::{self, Display, Formatter};

use quorate_attest::id::MemberId;
use quorate_attest::shell::quorate;

use super::command::attesting;
use super::{Renderer, START_AGENT, names};
use crate::planner::member::Member;
use crate::planner::start::{Exclusion, StartEvidence, StartRefusal};
use crate::planner::state::ClusterState;

impl Display for StartEvidence {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stop(None) => out.write_str("stop"),
            Self::Stop(Some(digest)) => write!(out, "stop:{digest}"),
            Self::Given(word) => out.write_str(word),
        }
    }
}

impl Member {
    /// Returns the member's name, with the problem that its agent reports.
    pub fn with_problem(&self) -> String {
        let id = &self.id;
        self.problem().map_or_else(|| id.to_string(), |problem| format!("{id} ({problem})"))
    }
}

impl Exclusion {
    /// Says why a member cannot join `survivor`.
    pub fn describe(&self, survivor: &MemberId) -> String {
        match self {
            Self::Listed(evidence) => format!("listed as dead ({evidence})"),
            Self::Parted => format!("a decision has parted it from {survivor}"),
            Self::ChosenBefore => {
                "it was chosen before, and may have taken writes alone".to_owned()
            }
            Self::Unreadable(Some(problem)) => problem.clone(),
            Self::Unreadable(None) => "its disk cannot be read".to_owned(),
            Self::Unrelated => format!("its data has another history than that of {survivor}"),
            Self::Ahead(by) => format!("it is ahead of {survivor} by {by}"),
        }
    }
}

impl Renderer {
    /// Says why the members simply start, without the cluster's name. `holders` have unexpected data.
    pub fn plain_start(holders: &[MemberId]) -> String {
        let why = "needs no member to start alone";
        if holders.is_empty() {
            return why.to_owned();
        }
        format!(
            "{why}: there is data on {}. If it is left from a failed first start, move it aside \
             and run this command again",
            names(holders)
        )
    }

    /// Returns the cause of a refusal, and the way forward.
    pub fn refusal(&self, state: &ClusterState, refusal: &StartRefusal) -> (String, String) {
        let again = self.proposing(quorate("system start"));
        match refusal {
            StartRefusal::NeedsEveryAgent(silent) => (
                format!(
                    "a first start needs the word of the agent of {} that it holds no data",
                    if silent.is_empty() { "each member".to_owned() } else { names(silent) }
                ),
                format!("run {START_AGENT} there, then: {again}"),
            ),
            StartRefusal::NeedsEveryMember { member, exclusion, survivor } => (
                format!(
                    "a first start needs every member, but not {member}: {}",
                    exclusion.describe(survivor)
                ),
                format!("repair {member}, then: {again}"),
            ),
            StartRefusal::NeedsAttestation { silent, dead } => {
                let again = dead.iter().fold(again, |command, (member, evidence)| {
                    command.option("--dead", format_args!("{member}={evidence}"))
                });
                (
                    format!(
                        "no agent reports for {}, which may hold the newest data",
                        names(silent)
                    ),
                    format!(
                        "run {START_AGENT} there, and nothing is lost. To go on without that data, \
                         make sure that the hosts are off, then: {}",
                        attesting(again, silent)
                    ),
                )
            }
            StartRefusal::NoData { dead } => {
                let describe = |member: &Member| {
                    let is_dead = dead.iter().any(|(name, _)| *name == member.id);
                    let why = is_dead.then_some("listed as dead").or(member.problem());
                    let why = why.or(member.is_unrelated().then_some("another history"));
                    format!("{}: {}", member.id, why.unwrap_or("empty"))
                };
                (
                    format!(
                        "cluster {} has run before, so it gets no second first start, and no \
                         member has data to start from ({})",
                        self.cluster,
                        Vec::from_iter(state.members.iter().map(describe)).join("; ")
                    ),
                    format!(
                        "mount the members' volumes, or put a backup into one member's data \
                         directory, then: {again}. `quorate status` prints how to adopt another \
                         history. A cluster without the old data needs a new deployment: quorate init"
                    ),
                )
            }
            StartRefusal::Unreadable(members) => {
                let unreadable = state.members.iter().filter(|member| members.contains(&member.id));
                (
                    format!(
                        "cluster {} cannot start, because no disk with data can be read: {}",
                        self.cluster,
                        Vec::from_iter(unreadable.map(Member::with_problem)).join("; ")
                    ),
                    format!(
                        "keep the data, which may be intact. Correct the cause on each host, and \
                         check that the agent may use all of the member's directories, then: {again}"
                    ),
                )
            }
            StartRefusal::Unfit { named, best } => (
                format!(
                    "{named} cannot start alone: it is listed as dead, or holds no readable data of \
                     this cluster"
                ),
                again.option("--member", best).into(),
            ),
        }
    }
}
