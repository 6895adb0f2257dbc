//! The gate without a fresh head: it starts its member on peer statements or on a permit.
//!
//! Both replace only the head's freshness. The gate has refused a tombstone, a dead disk, a hold
//! and a contradictory log before it comes here.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::{KeyName, MemberId, Nonce};
use quorate_attest::mutant;
use quorate_attest::offline_start::{
    PERMIT_LIFETIME, PeerStatement, STATEMENT_LIFETIME, StartRequest,
};
use quorate_attest::signed::Signed;

use super::judge::Who;
use super::refusal::Refusal;
use crate::config::Config;
use crate::gate::grounds::{
    PeerAgents, PermitFiles, StatementReply, StatementRequest, TlsPeers, Uptime,
};

/// The refusal that statements or a permit can lift.
#[derive(Debug)]
pub(super) struct LiftableRefusal {
    pub(super) cause: Refusal,
    /// Whether the agent has heard the coordinators since this host booted.
    pub(super) is_heard: bool,
}

impl LiftableRefusal {
    pub(super) fn refusal(self, missing: Vec<String>) -> Refusal {
        Refusal::NoFreshHead { cause: Box::new(self.cause), missing, is_heard: self.is_heard }
    }
}

/// The grounds for one start without a fresh head.
#[derive(Debug, Clone)]
pub(super) enum Authorization {
    /// All statements, for the nonce drawn at this uptime.
    Statements { drawn: Duration, count: usize },
    /// A verified permit.
    Permit { nonce: Nonce, operators: Vec<String> },
}

/// The other agents' verified replies to a request for statements.
#[derive(Debug, Clone)]
pub(super) enum PeerReplies {
    All(Authorization),
    /// The statements that are missing, each with its cause.
    Missing(Vec<String>),
    /// The agent of `peer` knows that `member` must not start.
    Dead {
        member: MemberId,
        peer: MemberId,
        why: String,
    },
}

/// The gate's means to start without a fresh head.
#[derive(Debug)]
pub(super) struct Offline {
    pub(super) peers: Option<Arc<dyn PeerAgents>>,
    pub(super) uptime: Uptime,
    /// The request of a gate that waits for a permit. It exists nowhere else.
    pub(super) request: Option<StartRequest>,
    /// The uptime at which that request was drawn.
    pub(super) requested: Duration,
    permits: PermitFiles,
}

impl Offline {
    pub(super) fn of(config: &Config) -> Self {
        let peers = TlsPeers::of(config).map(|peers| Arc::new(peers) as Arc<dyn PeerAgents>);
        let permits = PermitFiles::new(&config.data_dir);
        Self { peers, uptime: Uptime::system(), request: None, requested: Duration::ZERO, permits }
    }

    pub(super) fn drop_old_request(&mut self) -> bool {
        self.is_request_old() && self.request.take().is_some()
    }

    /// A permit has no expiry of its own. Its signers' guards allow a declaration of the member once this
    /// time has passed.
    fn is_request_old(&self) -> bool {
        let end = self.requested + Duration::from_millis(PERMIT_LIFETIME.get());
        self.uptime.now().is_ok_and(|now| now >= end) && !mutant::is("permit-request-never-expires")
    }

    /// Uses the grounds up, as the gate's last step. Returns the words for the member's log.
    pub(super) fn spend(&self, authorization: &Authorization) -> Result<String, String> {
        match authorization {
            Authorization::Statements { drawn, count } => {
                let age = self.uptime.now().map_err(|why| why.to_string())?.checked_sub(*drawn);
                let lifetime = Duration::from_millis(STATEMENT_LIFETIME.get());
                if age.is_none_or(|age| age >= lifetime) && !mutant::is("statements-never-expire") {
                    return Err("the statements expired before the start; start again".to_owned());
                }
                Ok(format!("no fresh head; starting on the statements of {count} other agents"))
            }
            Authorization::Permit { nonce, operators } => {
                let used = self.permits.mark_used(*nonce);
                used.map_err(|why| format!("cannot record the use of the permit: {why}"))?;
                Ok(format!("no fresh head; starting on the permit of {}", operators.join(" and ")))
            }
        }
    }

    /// Asks the other agents for their statements. This call blocks.
    pub(super) fn statements(&self, who: &Who, history: Option<&History>) -> PeerReplies {
        let Some((peers, history)) = self.peers.as_ref().zip(history) else {
            let why = "the agent's configuration has no [peer_statements]";
            return PeerReplies::Missing(vec![why.to_owned()]);
        };
        let (drawn, nonce) = match self.uptime.now().and_then(|now| Ok((now, draw_nonce()?))) {
            Ok(drawn) => drawn,
            Err(why) => return PeerReplies::Missing(vec![why.to_string()]),
        };
        // Tombstoned members too: a later declaration may have made one of them the survivor.
        let agents = history.charter().agents(&who.cluster);
        let givers: Vec<_> = agents.filter(|line| line.member != who.member).collect();
        let names: Vec<KeyName> = givers.iter().map(|line| line.key.name().clone()).collect();
        let decision = history.cluster(&who.cluster).and_then(|cluster| cluster.number);
        let decision = decision.map_or(0, |number| number.get());
        let request = StatementRequest { nonce: nonce.to_string(), decision };
        let mut replies = peers.ask(history.charter(), &names, &request).into_iter();
        let mut missing = Vec::new();
        for giver in &givers {
            let counted = match replies.next().unwrap_or_else(|| Err("no reply".to_owned())) {
                Ok(StatementReply::Given { note }) => Signed::parse(note.as_bytes())
                    .map_err(|why| why.to_string())
                    .and_then(|signed| {
                        PeerStatement::verify(&signed, history, giver, &who.member, nonce)
                            .map_err(|why| why.to_string())
                    }),
                Ok(StatementReply::Dead { why }) => {
                    let (peer, why) = (giver.member.clone(), printable(&why));
                    return PeerReplies::Dead { member: who.member.clone(), peer, why };
                }
                Ok(StatementReply::Withheld { why }) | Err(why) => Err(why),
            };
            if let Err(why) = counted {
                missing.push(format!("no statement from {}: {}", giver.member, printable(&why)));
            }
        }
        let authorization = Authorization::Statements { drawn, count: givers.len() };
        if missing.is_empty() {
            PeerReplies::All(authorization)
        } else {
            PeerReplies::Missing(missing)
        }
    }

    /// Reads and verifies the permit for this gate's request, if one is offered.
    pub(super) fn permit(
        &self,
        history: Option<&History>,
    ) -> Result<Option<Authorization>, String> {
        let Some((request, history)) = self.request.as_ref().zip(history) else { return Ok(None) };
        let offered = self.permits.offered(request.nonce).map_err(|why| why.to_string())?;
        let Some(permit) = offered else { return Ok(None) };
        if self.is_request_old() {
            return Err("its request is over an hour old; start again to request another".into());
        }
        // The operators' guards relied on what the request says this gate knows.
        let decision = history.cluster(&request.cluster).and_then(|cluster| cluster.number);
        let knows_less = history.epoch() < request.epoch
            || history.time() < request.time
            || decision < request.decision;
        if knows_less {
            return Err("gate.state is older than when it was requested; request another".into());
        }
        let signers = request.verify_permit(&permit, history.charter());
        let signers = signers.map_err(|why| why.to_string())?;
        let operators = signers.iter().map(ToString::to_string).collect();
        Ok(Some(Authorization::Permit { nonce: request.nonce, operators }))
    }
}

pub(super) fn draw_nonce() -> std::io::Result<Nonce> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|why| std::io::Error::other(format!("cannot draw a nonce: {why}")))?;
    Ok(Nonce::from_bytes(bytes))
}

/// Escapes the control characters in a peer's words, which end up on a terminal.
fn printable(words: &str) -> String {
    let escape =
        |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    words.chars().map(escape).collect()
}
