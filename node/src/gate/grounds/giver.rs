//! Decides whether this agent gives a statement to another member's gate, and signs it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_attest::charter::AgentLine;
use quorate_attest::history::{ClusterHistory, History};
use quorate_attest::id::{Digest, KeyName, MemberId};
use quorate_attest::key::NoteSigner;
use quorate_attest::mutant;
use quorate_attest::offline_start::PeerStatement;
use quorate_attest::remediation::Kind;
use quorate_member::host::{GateConfig, Place};
use quorate_platform::key_file;
use tokio::sync::watch;

use super::{Recalled, StatementReply, StatementRequest, Statements, TlsPeers};
use crate::log::trust::View;
use crate::observe::agent_state::AgentState;
use crate::state::identity::HostIdentity;

/// The part of an agent that gives peer statements. It needs no fresh head.
#[derive(Clone)]
pub struct Giver {
    signer: Arc<NoteSigner>,
    statements: Statements,
    view: watch::Receiver<View>,
    fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
    place: Option<GateConfig>,
    peers: Option<Arc<TlsPeers>>,
    /// The host's identity, and its key file.
    host: Option<(HostIdentity, PathBuf)>,
    agent: Option<AgentState>,
}

impl Giver {
    /// Creates a giver. `fenced` lists the members that a fencing device reports as cut off.
    #[must_use]
    pub fn new(
        signer: Arc<NoteSigner>,
        statements: Statements,
        view: watch::Receiver<View>,
        fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
    ) -> Self {
        Self { signer, statements, view, fenced, place: None, peers: None, host: None, agent: None }
    }

    /// Names this agent's host. It gives no statements once its member is readmitted on another.
    #[must_use]
    pub fn on_host(self, place: GateConfig) -> Self {
        Self { place: Some(place), ..self }
    }

    /// Names this host. It gives no statements once it is replaced, and after a rotation it signs
    /// with the key that it finds in `key_file`.
    #[must_use]
    pub(crate) fn identified(self, identity: HostIdentity, key_file: PathBuf) -> Self {
        Self { host: Some((identity, key_file)), ..self }
    }

    /// Returns the signer of the key that the charter lists in `own`, if that is this host's.
    fn signer(&self, history: &History, own: &AgentLine) -> Result<Arc<NoteSigner>, String> {
        let Some((identity, path)) = &self.host else { return Ok(Arc::clone(&self.signer)) };
        if !identity.standing(Some(history)).is_current() {
            return Err("it is not the host whose key the charter lists".to_owned());
        }
        if *self.signer.vkey() == own.key {
            return Ok(Arc::clone(&self.signer));
        }
        let key = key_file::load(path).map_err(|why| why.to_string())?;
        let signer = NoteSigner::new(own.key.name().clone(), key);
        if *signer.vkey() != own.key {
            return Err(format!("its key was rotated; put the new one in {}", path.display()));
        }
        Ok(Arc::new(signer))
    }

    /// Names what it passes on with its testimony: the other agents' addresses, and its own reading.
    pub(crate) fn passing_on(self, peers: Option<Arc<TlsPeers>>, agent: AgentState) -> Self {
        Self { peers, agent: Some(agent), ..self }
    }

    /// Returns this agent's testimony.
    pub(super) fn recall(&self) -> Recalled {
        let view = self.view.borrow().clone();
        Recalled::of(
            &view,
            self.peers.as_deref(),
            self.agent.as_ref().and_then(AgentState::readings),
        )
    }

    /// Answers the gate that authenticated as the agent `caller`. Blocks on the disk.
    #[must_use]
    pub fn reply(&self, caller: &KeyName, request: &StatementRequest) -> StatementReply {
        self.give(caller, request).unwrap_or_else(|why| StatementReply::Withheld { why })
    }

    fn give(&self, caller: &KeyName, request: &StatementRequest) -> Result<StatementReply, String> {
        let nonce =
            request.nonce.parse().map_err(|why| format!("the request is invalid: {why}"))?;
        let giving = self.statements.begin().map_err(|why| why.to_string())?;
        let view = self.view.borrow().clone();
        let history = view.history().ok_or("it has not verified any log yet")?;
        let charter = history.charter();
        if !charter.is_v2() {
            return Err("the charter that it knows has rules of version 1".to_owned());
        }
        let own = charter.agent(self.signer.vkey().name()).ok_or("it is not in the charter")?;
        let line = charter.agent(caller).filter(|line| line.cluster == own.cluster);
        let member = &line.ok_or_else(|| format!("its charter has no agent {caller}"))?.member;
        if self.fenced.borrow().contains_key(member) {
            let why = format!("its fencing device reports that {member} is fenced");
            return Ok(StatementReply::Dead { why });
        }
        if !view.differences().is_empty() {
            return Err("it remembers what the log lacks; run `quorate recover settle`".to_owned());
        }
        let cluster = history.cluster(&own.cluster);
        if let Some(refusal) = cluster.and_then(|known| by_log(known, member, request.decision)) {
            return Ok(refusal);
        }
        let closed = view.isolations().closed_by(&own.cluster, member);
        if let Some(decision) = closed.filter(|_| !mutant::is("statement-despite-isolation")) {
            let why = format!("decision {decision} isolated {member}");
            // A gate that knows more decisions than this agent may have seen the member's return.
            let newest = cluster.and_then(|known| known.number).map_or(0, |number| number.get());
            return if newest < request.decision {
                Err(why)
            } else {
                Ok(StatementReply::Dead { why })
            };
        }
        if let Some(alarm) = view.alarm() {
            return Err(alarm.to_string());
        }
        // The agent on the new host has the same key, and this one would not see its preflights.
        let readmitted = cluster.and_then(|known| known.standing.readmitted.get(&own.member));
        if let (Some(readmitted), Some(place)) = (readmitted, &self.place) {
            let here = Place::look(&GateConfig { directory: None, ..place.clone() });
            let (here, host) = (here.map_err(|why| why.to_string())?.host, &readmitted.place.host);
            if here != host.as_str() {
                return Err(format!("it runs on {here}, and its member was readmitted on {host}"));
            }
        }
        let signer = self.signer(history, own)?;
        giving.record(history)?;
        let statement = PeerStatement::new(history, own, member.clone(), nonce);
        Ok(StatementReply::Given { note: signer.signed(statement).note().to_string() })
    }
}

/// Returns the refusal that the log calls for, for a gate that knows decisions up to `known`.
fn by_log(cluster: &ClusterHistory, member: &MemberId, known: u64) -> Option<StatementReply> {
    if mutant::is("statement-despite-tombstone") {
        return None;
    }
    let standing = &cluster.standing;
    if let Some(decision) = standing.dead_members.get(member) {
        let why = format!("decision {decision} declared {member} dead or fenced");
        // A gate that knows more decisions than this agent has seen the readmission.
        let is_behind = cluster.number.is_some_and(|newest| newest.get() < known);
        return Some(if is_behind {
            StatementReply::Withheld { why: format!("{why}, and it has seen no readmission") }
        } else {
            StatementReply::Dead { why }
        });
    }
    let readmission = standing.readmitted.get(member).map(|readmitted| readmitted.token.number);
    // A settled readmission may have a higher number than the log has reached.
    let newest = cluster.number.map_or(0, |number| number.get());
    if let Some(decision) = readmission.filter(|decision| decision.get().min(newest) > known) {
        let why = format!("decision {decision} readmitted {member}, and this host has not seen it");
        return Some(StatementReply::Dead { why });
    }
    let slot = cluster.slot().filter(|slot| slot.kind == Kind::DeclareDead)?;
    Some(StatementReply::Withheld { why: format!("the declaration {} is under way", slot.token) })
}
