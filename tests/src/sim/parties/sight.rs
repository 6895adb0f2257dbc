//! The state that any party can read at an honest coordinator, and the ban that the honest parties propose.

use quorate_attest::id::Digest;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_core::Machine;

use super::cast::{Cast, agent};
use crate::invariants::text;
use crate::sim::draft::Draft;
use crate::sim::genesis::Genesis;

/// The parameter of a ban that honest observers approve: it lasts one day.
pub const BAN_TTL: &str = "ttl-ms 86400000";

/// The public state at one moment.
#[derive(Debug, Clone)]
pub struct Sight {
    /// The time.
    pub now: LogTime,
    /// The open proposals.
    pub open: Vec<Proposal>,
    /// The newest decision.
    pub decision: Option<Decision>,
    /// The leaf which proves that the accused party's agent has equivocated.
    pub evidence: Option<Digest>,
}

impl Sight {
    /// Reads a state machine and its leaves.
    #[must_use]
    pub fn of(cast: &Cast, machine: &Machine, leaves: &[Vec<u8>], now: LogTime) -> Self {
        let of_kind = |kind: &'static str| {
            leaves.iter().filter(move |bytes| bytes.starts_with(kind.as_bytes()))
        };
        let accused = format!("/agent/{}+", agent(cast.accused()));
        let evidence = of_kind("quorate-evidence/")
            .find(|bytes| text::Leaf::read(0, bytes).word("key").contains(&accused));
        let decision = match of_kind("quorate-decision/").next_back().map(|it| Leaf::parse(it)) {
            Some(Ok(Leaf::Decision(decision))) => Some(decision),
            Some(_) | None => None,
        };
        let open = machine.state().open().values().map(|open| open.proposal().clone()).collect();
        Self { now, open, decision, evidence: evidence.map(|bytes| Digest::of(bytes)) }
    }

    /// Returns the ban of the accused, as the first honest party's agent proposes it.
    #[must_use]
    pub fn honest_ban(&self, cast: &Cast, genesis: &Genesis) -> Proposal {
        let by = agent(*cast.honest.keys().next().expect("an honest party"));
        let others: Vec<String> =
            cast.all().filter(|party| *party != cast.accused()).map(agent).collect();
        let draft = Draft {
            by: &by,
            kind: Kind::BanPeer,
            target: &format!("member:{}", agent(cast.accused())),
            executors: &Vec::from_iter(others.iter().map(String::as_str)),
            params: &[BAN_TTL],
        };
        let expires = self.now.saturating_add(Span::from_secs(600));
        let ban = draft.write(genesis, &genesis.charter, expires, [0xba; 16]);
        Proposal { evidence: vec![self.evidence.expect("evidence against the accused")], ..ban }
    }
}

/// Returns whether `ban` has been approved.
///
/// # Errors
/// The Byzantine parties have ended it, or their pause holds it.
pub fn is_approved(
    ban: &Proposal,
    machine: &Machine,
    leaves: &[Vec<u8>],
    now: LogTime,
) -> Result<bool, String> {
    if is_held(ban, machine, now) {
        return Err("the Byzantine parties' pause holds a ban on valid evidence".to_owned());
    }
    if let Some(standing) = machine.standing(now, &ban.id()) {
        return Ok(standing.approved.is_some());
    }
    let id = Some(ban.id().to_string());
    let mut leaves = leaves.iter().map(|bytes| text::Leaf::read(0, bytes));
    let Some(end) = leaves.find(|leaf| leaf.proposal() == id) else { return Ok(false) };
    // A ban is not decided once another one on the same target is.
    let is_needless =
        ["is already out", "does the same"].iter().any(|why| end.word("detail").ends_with(why));
    if end.kind() == "decision" || is_needless {
        return Ok(true);
    }
    Err(format!("a ban on valid evidence ends as {}", end.word("cause")))
}

/// Returns whether a pause holds the open `proposal`. No honest party pauses.
#[must_use]
pub fn is_held(proposal: &Proposal, machine: &Machine, now: LogTime) -> bool {
    let standing = machine.standing(now, &proposal.id());
    let mut blockers = standing.iter().flat_map(|standing| &standing.waiting_for);
    blockers.any(|blocker| blocker.rule().is_some_and(|rule| rule.as_str() == "pause"))
}
