//! The action that somebody asks for, and its completion to a proposal.
//!
//! The command line and the coordinators' `BuildProposal` both write proposals here.
//! Completion adds only what follows from the charter and the request. It never adds an attestation or
//! an accepted loss, because those are the word of the people who vote.

use std::collections::BTreeSet;
use std::time::Duration;

use thiserror::Error;

use crate::charter::Charter;
use crate::executors::can_perform;
use crate::id::{ClusterId, Digest, IdError, IncidentId, KeyName, Nonce, Sentence, Word};
use crate::log_time::{LogTime, Span};
use crate::plan::{ROLLBACK_PARAM, plan};
use crate::proposal::{Param, Proposal};
use crate::remediation::{Executors, Kind};
use crate::run;
use crate::text::{Statement as _, TextError};

/// The time for voting, unless a draft names another.
pub const VOTING_TIME: Duration = Duration::from_secs(600);

/// The action that an operator or a program requests.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Draft {
    pub kind: Kind,
    pub target: Word,
    pub cluster: ClusterId,
    pub reason: Sentence,
    pub incident: Option<IncidentId>,
    pub params: Vec<Param>,
    /// Agents by key name or id; empty for the default executors.
    pub executors: Vec<String>,
    /// Digests of the supporting evidence.
    pub evidence: Vec<Digest>,
    /// The voting period, or `None` for [`VOTING_TIME`].
    pub expires: Option<Duration>,
}

/// The reason why a draft gives no proposal.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum DraftError {
    #[error("the charter has no cluster {cluster}; it has {known}")]
    UnknownCluster { cluster: ClusterId, known: String },
    #[error("the cluster has no agent {0}")]
    UnknownAgent(String),
    #[error("{kind} {target} has no default executor")]
    NoExecutor { kind: Kind, target: Word },
    #[error("the duration is too long")]
    VotingTime,
    #[error("invalid incident: {0}")]
    Incident(IdError),
    #[error("invalid proposal: {0}")]
    Text(TextError),
}

impl Draft {
    /// Creates a draft with a new incident, no parameters, and the default executors and period.
    pub fn new(kind: Kind, target: Word, cluster: ClusterId, reason: Sentence) -> Self {
        let (params, executors, evidence) = Default::default();
        Self {
            kind,
            target,
            cluster,
            reason,
            incident: None,
            params,
            executors,
            evidence,
            expires: None,
        }
    }

    /// Writes the proposal. `default_executors` execute it unless the draft names its own.
    pub fn complete(
        self,
        charter: &Charter,
        proposer: KeyName,
        default_executors: Vec<KeyName>,
        now: LogTime,
        nonce: Nonce,
    ) -> Result<Proposal, DraftError> {
        let Some(cluster) = charter.cluster(&self.cluster) else {
            let known = Vec::from_iter(charter.cluster.iter().map(|line| line.name.as_str()));
            return Err(DraftError::UnknownCluster {
                cluster: self.cluster,
                known: known.join(", "),
            });
        };
        let executor = self.choose_executors(charter, default_executors)?;
        let mut param = self.params_for(executor.len());
        let plan = plan(&cluster.adapter, self.kind, &self.target, &param);
        param.extend(plan.rollback_param());
        let new_incident = || IncidentId::new(format!("{}-{}", self.kind, now.get() / 1_000));
        let incident = self.incident.map_or_else(new_incident, Ok).map_err(DraftError::Incident)?;
        let voting_ms = u64::try_from(self.expires.unwrap_or(VOTING_TIME).as_millis()).ok();
        let voting_time = voting_ms.and_then(|ms| Span::new(ms).ok());
        let mut proposal = Proposal {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            charter: charter.id(),
            cluster: self.cluster,
            incident,
            kind: self.kind,
            target: self.target,
            proposer,
            executor,
            param,
            plan: plan.digest,
            reason: self.reason,
            evidence: self.evidence,
            expires: now.saturating_add(voting_time.ok_or(DraftError::VotingTime)?),
            nonce,
        };
        if !charter.keeps_start_window(&proposal) {
            // A declaration's wait before its start is added to the voting time.
            proposal.expires = charter.earliest_start(&proposal, proposal.expires);
        } else if self.expires.is_none() {
            // The default leaves the whole voting time, however long the grace and the veto window are.
            proposal.expires =
                proposal.expires.saturating_add(charter.decision_wait(&proposal.cluster));
        }
        // The canonical text sorts repeated lines; what is returned is exactly what will be signed.
        Proposal::parse(&proposal.text()).map_err(DraftError::Text)
    }

    /// Returns the first field in which `proposal`, which somebody else wrote, is not what this asks for.
    ///
    /// `charter` need not be verified: a proposal that names a false one is never decided. The writer's word
    /// that a member is dead is not taken, so a kind for all agents must have all, unless this names some.
    pub fn differs_from(&self, proposal: &Proposal, charter: &Charter) -> Option<&'static str> {
        let asked = self.params_for(proposal.executor.len());
        // Every executor computes the rollback for itself, and refuses another.
        let written = proposal.param.iter().filter(|param| param.key.as_str() != ROLLBACK_PARAM);
        let is_named = |agent: &KeyName| self.executors.iter().any(|typed| names(typed, agent));
        let is_there = |typed: &String| proposal.executor.iter().any(|agent| names(typed, agent));
        let has_executors = if !self.executors.is_empty() {
            proposal.executor.iter().all(is_named) && self.executors.iter().all(is_there)
        } else if matches!(self.kind.row().executors, Executors::All) {
            charter.agents(&self.cluster).all(|line| proposal.executor.contains(line.key.name()))
        } else {
            can_perform(charter, proposal)
        };
        let evidence = BTreeSet::from_iter(&self.evidence);
        [
            ("charter", charter.id() == proposal.charter),
            ("cluster", self.cluster == proposal.cluster),
            ("kind", self.kind == proposal.kind),
            ("target", self.target == proposal.target),
            ("reason", self.reason == proposal.reason),
            ("incident", self.incident.as_ref().is_none_or(|named| *named == proposal.incident)),
            ("parameters", BTreeSet::from_iter(&asked) == written.collect()),
            ("executors", has_executors),
            ("evidence", evidence == proposal.evidence.iter().collect()),
        ]
        .into_iter()
        .find_map(|(field, is_same)| (!is_same).then_some(field))
    }

    /// Returns the parameters, with the defaults of those that the kind's text must state.
    fn params_for(&self, executors: usize) -> Vec<Param> {
        let is_missing = |default: &Param| self.params.iter().all(|param| param.key != default.key);
        let defaults = run::default_params(self.kind, &self.params, executors);
        let defaults = defaults.into_iter().filter(is_missing);
        self.params.iter().cloned().chain(defaults).collect()
    }

    fn choose_executors(
        &self,
        charter: &Charter,
        default: Vec<KeyName>,
    ) -> Result<Vec<KeyName>, DraftError> {
        let find = |typed: &String| {
            let mut agents = charter.agents(&self.cluster).map(|line| line.key.name());
            let found = agents.find(|agent| names(typed, agent));
            found.cloned().ok_or_else(|| DraftError::UnknownAgent(typed.clone()))
        };
        if !self.executors.is_empty() {
            let named: BTreeSet<KeyName> =
                self.executors.iter().map(find).collect::<Result<_, _>>()?;
            Ok(Vec::from_iter(named))
        } else if self.kind == Kind::Abandon {
            Ok(Vec::new())
        } else if default.is_empty() {
            Err(DraftError::NoExecutor { kind: self.kind, target: self.target.clone() })
        } else {
            Ok(default)
        }
    }
}

/// Returns whether `typed` is the key name or the id of `agent`.
fn names(typed: &str, agent: &KeyName) -> bool {
    let before = agent.as_str().strip_suffix(typed);
    before.is_some_and(|before| before.is_empty() || before.ends_with("/agent/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::Leaf;

    #[test]
    fn every_departure_from_the_request_is_named() {
        let leaf = include_bytes!("../tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let charter = signed.statement;
        let [own, other, ..] = &charter.agent[..] else { panic!("fewer than two agents") };
        let draft = Draft {
            params: vec!["ttl-ms 1000".parse().unwrap()],
            executors: vec![own.key.name().to_string()],
            incident: Some("flood".parse().unwrap()),
            ..Draft::new(
                Kind::BanPeer,
                "peer:10.0.0.4".parse().unwrap(),
                own.cluster.clone(),
                "it floods".parse().unwrap(),
            )
        };
        let (proposer, nonce) = (own.key.name().clone(), Nonce::from_bytes([1; 16]));
        let built = draft.clone().complete(&charter, proposer, Vec::new(), LogTime::MIN, nonce);
        let built = built.unwrap();
        assert_eq!(draft.differs_from(&built, &charter), None);

        let after = |change: &dyn Fn(&mut Proposal)| {
            let mut changed = built.clone();
            change(&mut changed);
            draft.differs_from(&changed, &charter).unwrap()
        };
        assert_eq!(after(&|it| it.cluster = "other".parse().unwrap()), "cluster");
        assert_eq!(after(&|it| it.kind = Kind::UnbanPeer), "kind");
        assert_eq!(after(&|it| it.target = "peer:10.0.0.5".parse().unwrap()), "target");
        assert_eq!(after(&|it| it.reason = "another".parse().unwrap()), "reason");
        assert_eq!(after(&|it| it.incident = "other".parse().unwrap()), "incident");
        assert_eq!(after(&|it| it.param.push("accept-loss 9".parse().unwrap())), "parameters");
        assert_eq!(after(&|it| it.param.clear()), "parameters");
        assert_eq!(after(&|it| it.executor.push(other.key.name().clone())), "executors");
        assert_eq!(after(&|it| it.executor.clear()), "executors");
        assert_eq!(after(&|it| it.evidence.push(Digest::of(b"x"))), "evidence");
        assert_eq!(after(&|it| it.charter = crate::id::CharterId(Digest::of(b"x"))), "charter");

        // A run for all hosts, which its writer has narrowed to one that is then enough.
        let run = Draft::new(Kind::Run, "action:a".parse().unwrap(), draft.cluster, draft.reason);
        let on = |hosts| {
            let written =
                run.clone().complete(&charter, built.proposer.clone(), hosts, LogTime::MIN, nonce);
            run.differs_from(&written.unwrap(), &charter)
        };
        let all = Vec::from_iter(charter.agents(&run.cluster).map(|line| line.key.name().clone()));
        assert_eq!((on(all[..1].to_vec()), on(all)), (Some("executors"), None));
    }
}
