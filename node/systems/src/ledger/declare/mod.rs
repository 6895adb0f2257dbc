//! The Ledger's primitives for a declaration: the survivor becomes the only voter, and keeps its log.
//!
//! * Only a running node shows its heights, so the survivor must answer before it is stopped. A node that a
//!   start would empty is not stopped.
//! * The start changes nothing: the node still has no quorum. It gets one ([`raft`](super::raft)) only after it
//!   has shown the data that was voted on.
//! * State roots are no evidence. A sound node may report none, or an old one.
//!
//! [`act`] reads the parameters, [`conditions`] has the checks, [`measure`] the witness, [`verdict`] the
//! comparison with it, and [`write`] the test write. [`join`] brings the other members back.

pub(super) mod act;
mod conditions;
pub(super) mod join;
mod measure;
mod verdict;
mod write;

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_member::copies::Copies;
use quorate_member::host::program::Program;
use quorate_member::host::{GateConfig, Supervisor};
use quorate_member::primitive::alone::{
    AloneSettings, Attempt, Depth, Flaw, Liveness, Occasion, Request, Seen, StartAlone,
};
use quorate_member::primitive::{Preflight, PrepareRefused, Witness};
use quorate_platform::wait::Wait;

use self::act::{Declaration, Method};
use super::cluster::{Vault, ask};
use super::{ASK, Ledger, POLL, catch_up};

/// The time that the survivor gets to shut down. Without a quorum it has nothing to finish, and would wait
/// for 50 s.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// A key whose value must be the same afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) vault: Vault,
    pub(super) key: String,
}

/// The settings for a declaration and a rejoin of this agent's member.
#[derive(Debug)]
pub(super) struct Declare {
    pub(super) copies: Copies,
    pub(super) scratch: Vault,
    pub(super) samples: Vec<Sample>,
    pub(super) full_check: bool,
    pub(super) procedure: Option<Program>,
    pub(super) supervisor: Supervisor,
    pub(super) place: GateConfig,
}

/// A ledger with the table `declare`.
#[derive(Debug)]
pub(super) struct Recoverable {
    pub(super) ledger: Ledger,
    pub(super) declare: Arc<Declare>,
}

impl Declare {
    pub(super) fn settings(&self) -> AloneSettings {
        AloneSettings {
            grace: Some(STOP_GRACE),
            pause: Some(POLL),
            peers_setting: "`nodes` of [adapter.inferadb-ledger]",
            procedure: self.procedure.clone(),
            ..AloneSettings::default()
        }
    }

    /// Returns whether the member's process runs, as far as this agent's supervisor knows it.
    fn runs(&self) -> bool {
        self.supervisor.find().is_some()
    }
}

impl Recoverable {
    /// Appends the membership, unless the node has lost data or found a leader since the vote.
    async fn make_sole_voter(&self, before: &Witness) -> Result<(), String> {
        let (ledger, member) = (&self.ledger, &self.ledger.member);
        let now = ledger.ask(ASK).await;
        let (node, own) = now.of(member).ok_or_else(|| now.silence(member))?;
        verdict::lower(before, member, own).map_or(Ok(()), Err)?;
        let alone = conditions::no_quorum(own, &now);
        alone.holds().ok_or_else(|| format!("it has a quorum again: {}", alone.fact))?;
        let address = own.addresses.get(&own.id).ok_or("it is not among its own members")?;
        node.client.append_sole_voter(own.id, address, ASK).await
    }
}

#[quorate_macros::async_impl]
impl StartAlone for Recoverable {
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        let declaration = Declaration::of(request.action, request.declared)?;
        if declaration.method == Method::Exec && self.declare.procedure.is_none() {
            let why = "no procedure is configured: set [adapter.inferadb-ledger.declare] procedure";
            return Err(request.action.refuse_param("method", why));
        }
        let survivor = &request.declared.survivor;
        // The procedure's limit for the last check is that of one call, and a node needs many.
        let each = if matches!(request.occasion, Occasion::Again(_)) { ASK } else { request.ask };
        let (now, witness) = Box::pin(self.measure(survivor, each)).await;
        let Some((_, own)) = now.of(survivor) else {
            let why = format!(
                "{}. Only a running node shows its data, so start it with `quorate agent \
                 start-member`, which refuses if that would empty it",
                now.silence(survivor)
            );
            return Err(PrepareRefused::NoWitness { why });
        };
        let mut preflight = super::preflight(self.conditions(&declaration, own, &now));
        if request.survives {
            // The vote must give up each block that the survivor may lack.
            self.ledger.blocks.hurry();
            let at_risk = self.ledger.shortfall(own, each).await.at_risk;
            preflight.position = Some(own.position().saturating_sub(at_risk));
            preflight.warnings.extend((at_risk > 0).then(|| {
                format!(
                    "{at_risk} of its blocks count as lost: it lacks them after a snapshot, or may \
                     lack them and could not be compared with the other nodes."
                )
            }));
            preflight.warnings.extend(declaration.losses(own));
            let growth = catch_up::obstacle(own, None);
            preflight.warnings.extend(
                growth.map(|(why, next)| {
                    format!("No member can rejoin empty: {why}. Instead, {next}.")
                }),
            );
        }
        Ok((witness, preflight))
    }

    async fn liveness(&self, member: &str, limit: Duration) -> Liveness {
        let Some(node) = self.ledger.node(member) else { return Liveness::Unknown };
        // A process that is paused accepts connections, and may go on.
        if !node.client.accepts(limit).await {
            return Liveness::No;
        }
        // A leader that has lost its majority still names itself.
        let now = ask(&self.ledger.nodes, self.ledger.caller, limit).await;
        let is_led = now.of(member).is_some_and(|(_, own)| {
            let voters = own.voters();
            let live = now.live().filter(|(_, says)| voters.contains(&says.id));
            let following = live.filter(|(_, says)| says.leader == own.leader).count();
            own.leader != 0 && following * 2 > voters.len()
        });
        if is_led { Liveness::WithLeader } else { Liveness::Alone }
    }

    async fn after(&self, attempt: &mut Attempt, within: Duration) -> Result<(), String> {
        let wait = Wait::at_most(self.ledger.verify.min(within / 2), POLL);
        while let Err(why) = Box::pin(self.make_sole_voter(&attempt.witness)).await {
            wait.again_or(format!("it was not made the only voter: {why}")).await?;
        }
        attempt.notes.push("a membership with one voter was appended to its log".to_owned());
        Ok(())
    }

    /// A loss counts only if it lasts. The node may still replay its log, or apply an entry between two calls.
    async fn observe(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen {
        let wait = Wait::at_most(self.ledger.verify.min(within / 3), POLL);
        loop {
            let seen = Box::pin(self.observe_once(attempt, depth, within)).await;
            if !matches!(seen.flaw, Some(Flaw::Lost(_))) || !wait.again().await {
                return seen;
            }
        }
    }
}

impl Recoverable {
    async fn observe_once(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen {
        let survivor = attempt.action.param("survivor").unwrap_or(&self.ledger.member);
        let (now, measures) = Box::pin(self.measure(survivor, ASK.min(within / 2))).await;
        let checked = async {
            let own = now.of(survivor).ok_or_else(|| Flaw::Silent(now.silence(survivor)))?;
            self.holds(&attempt.witness, &measures, own)?;
            // It is up before it has a quorum.
            if depth == Depth::Status {
                return Ok(None);
            }
            verdict::is_free(&attempt.action, own.1, &now).map_err(Flaw::Unfit)?;
            if depth == Depth::Write {
                let name = format!("{}\n{}\n", attempt.name, attempt.witness.digest());
                let key = Digest::of(name.as_bytes());
                Box::pin(self.commits(own, key, &now)).await.map_err(Flaw::Unfit)?;
            }
            let (vaults, blocks) = (own.1.tips.len(), own.1.position());
            Ok(Some(format!("it takes writes, and has its {vaults} vaults with {blocks} blocks")))
        };
        match checked.await {
            Ok(compared) => Seen { measures, compared, ..Seen::default() },
            Err(flaw) => Seen { measures, ..Seen::of(Err(flaw)) },
        }
    }
}
