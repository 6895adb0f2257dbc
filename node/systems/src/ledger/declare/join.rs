//! A ledger's primitives for a rejoin: an empty node takes the place of a lost one.
//!
//! It gets a new node id, because an empty voter under the old one would have forgotten its votes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::shell;
use quorate_member::host::GateConfig;
use quorate_member::lineage::Lineage;
use quorate_member::membership::{
    Compared, Entry, Goal, Joiner, Joins, Membership, OldData, Promotion, Standing, Survey,
};
use quorate_member::primitive::Precondition;
use quorate_member::primitive::step::Step;
use quorate_member::service::Service;
use quorate_platform::file;
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::super::catch_up::cannot_catch_up;
use super::super::cluster::{Cluster, NodeStatus, Vault};
use super::super::judge::{floor, lost};
use super::super::replica::Comparison;
use super::super::version::Version;
use super::super::{ASK, Ledger, POLL, preflight};
use super::{Declare, Recoverable};

/// The longest undo of a failed join on a starved host: three surveys of 16 s, 40 s for the removal, and
/// two kills of 20 s.
const UNDO_MAX: Duration = Duration::from_secs(130);

/// The time allowed for a membership change. The node abandons one whose caller hangs up.
const CHANGE: Duration = Duration::from_secs(20);

/// Returns the time until `end`, but no more than `limit`.
fn until(end: Instant, limit: Duration) -> Duration {
    end.saturating_duration_since(Instant::now()).min(limit)
}

struct Joining<'a> {
    ledger: &'a Ledger,
    declare: &'a Declare,
    comparison: Comparison,
}

impl Ledger {
    pub(in super::super) fn joiner(&self) -> Option<Joiner> {
        Some(Joiner {
            system: Arc::new(Recoverable { ledger: self.clone(), declare: self.declare.clone()? }),
            lineage: Lineage::default(),
            disk: None,
            promotion: Promotion::BeforeCatchUp,
            copies: false,
            undo: UNDO_MAX,
            patience: self.verify,
        })
    }
}

#[async_trait]
impl Joins for Recoverable {
    async fn survey(
        &self,
        _: &GateConfig,
        _: Option<&str>,
        _: Duration,
    ) -> (Survey, Box<dyn Membership + '_>) {
        let Self { ledger, declare } = self;
        let it = Joining { ledger, declare, comparison: Comparison::new(ledger.caller) };
        let now = ledger.ask(ASK).await;
        let (mut conditions, witness) = (it.conditions(&now).await, now.witness());
        conditions.extend(cannot_catch_up(&now, None));
        let preflight = preflight(conditions);
        let is_learner =
            |id| now.leader().is_some_and(|(_, says)| says.members.get(&id) == Some(&false));
        let entry = it.own_id(&now).map(|id| Entry { id, votes: !is_learner(id) });
        let survey = Survey {
            donor: now.leader().map(|(leader, _)| leader.member.clone()),
            old_ids: Vec::from_iter(it.listed_id(&now)),
            listed: Ok(Vec::from_iter(entry)),
            ..Survey::new(preflight, witness, OldData::Refused { is_vacant: None }, it.service())
        };
        (survey, Box::new(it))
    }
}

impl Joining<'_> {
    fn service(&self) -> Result<Service, String> {
        self.ledger.service.clone().ok_or_else(|| "configure [member_process]".to_owned())
    }

    /// Finds the id under which the leader lists this member's address.
    fn listed_id(&self, now: &Cluster<'_>) -> Option<u64> {
        let own = self.ledger.node(&self.ledger.member)?;
        now.leader()?.1.id_at(&own.address())
    }

    /// Returns the id of the node on this host.
    fn own_id(&self, now: &Cluster<'_>) -> Option<u64> {
        let text =
            file::read_text(self.declare.copies.data_dir.join("node_id"), file::LINE_BYTES_MAX);
        text.ok().and_then(|id| id.trim().parse().ok()).or(self.listed_id(now))
    }

    /// Returns whether the leader lists the new node as a voter, if there is a leader.
    fn is_voter(&self, now: &Cluster<'_>) -> Option<bool> {
        let (_, led) = now.leader()?;
        let id = now.of(&self.ledger.member).map(|(_, says)| says.id).or(self.own_id(now));
        Some(id.is_some_and(|id| led.members.get(&id) == Some(&true)))
    }

    /// Checks that nothing even accepts a connection at the member's address, as a paused process does.
    async fn silent(&self) -> Precondition {
        let (accepts, fact) = match self.ledger.node(&self.ledger.member) {
            None => (true, "its address is not in adapter.inferadb-ledger.nodes"),
            Some(own) if own.client.accepts(ASK).await => (true, "its address accepts connections"),
            Some(_) => (false, "no answer"),
        };
        Precondition::check(&format!("silent:{}", self.ledger.member), !accepts, fact)
    }

    /// Calls `LeaveCluster` at the leader until no responding node lists the id. The call also reports success for
    /// unknown ids, and for removals without effect.
    async fn take_out(&self, id: u64, end: Instant) -> Result<(), String> {
        let (mut is_asked, mut why) = (false, format!("{id} is still a member"));
        loop {
            let now = self.ledger.ask(until(end, ASK)).await;
            if let Some((leader, says)) = now.leader() {
                if now.live().all(|(_, says)| says.id == id || !says.retains(id)) {
                    return Ok(());
                }
                let floor = floor(&says.members, Some(id), &now);
                if !floor.holds() {
                    why = format!("{id} stays: quorum-floor: {}", floor.fact);
                }
                if floor.holds() && !is_asked && says.retains(id) {
                    let said = leader.client.leave(id, until(end, CHANGE)).await;
                    is_asked = said.is_ok_and(|said| said.success);
                }
            }
            Wait::until(end, POLL).again_or(why.clone()).await?;
        }
    }

    async fn conditions(&self, now: &Cluster<'_>) -> Vec<Precondition> {
        let (ledger, declare) = (self.ledger, self.declare);
        let mut conditions = declare.can_start();
        conditions.push(self.silent().await);
        conditions.push(now.leader_known());
        let Some((leader, says)) = now.leader() else { return conditions };
        let old = self.listed_id(now);
        let known = match old {
            Some(id) => now.live().all(|(_, says)| says.id != id),
            None => says.members.len() < ledger.nodes.len(),
        };
        let fact = match (known, old) {
            (true, Some(id)) => format!("{id} leaves first"),
            (true, None) => "it is not listed".to_owned(),
            (false, _) => format!(
                "no silent member ({}) has this node's address; propose `remove-member` for its id \
                 first, or set `address` in its entry of `nodes`",
                says.roster()
            ),
        };
        conditions.push(Precondition::check("old-id-known", known, fact));
        conditions.push(declare.scratch_exists(says));
        conditions.extend(vaults_led(says, now));
        conditions.push(floor(&says.members, old, now));
        conditions.push(has_data(&leader.member, says));
        conditions
    }
}

#[quorate_macros::async_impl]
impl Membership for Joining<'_> {
    async fn remove(&mut self, id: u64, end: Instant) -> Result<(), String> {
        self.take_out(id, end).await.map_err(|stuck| {
            let remove = shell::quorate("proposal create remove-member")
                .argument(format_args!("member:{}", self.ledger.member))
                .option("--param", format_args!("node-id={id}"))
                .option("--param", "alive=yes")
                .option("--reason", "REASON");
            format!("{stuck}; run `{remove}`")
        })
    }

    async fn enter(&mut self, step: &Step) -> Result<(), String> {
        self.service()?.start().await?;
        let (member, end, mut said) = (&self.ledger.member, step.end, String::new());
        loop {
            let now = self.ledger.ask(ASK).await;
            let own = now.of(member);
            // Version B asks to join by itself.
            if own.is_some_and(|(_, says)| says.version == Version::B)
                || self.is_voter(&now) == Some(true)
            {
                return Ok(());
            }
            let why = match (own, now.leader()) {
                (None, _) => now.silence(member),
                (_, None) => now.leader_known().fact,
                (Some((own, says)), Some((leader, _))) => {
                    if Instant::now() < end {
                        let (address, limit) = (own.address(), until(end, CHANGE));
                        said = match leader.client.join(says.id, &address, limit).await {
                            Ok(answer) if answer.success => String::new(),
                            Ok(answer) => format!("; JoinCluster: {}", answer.message),
                            Err(why) => format!("; JoinCluster: {why}"),
                        };
                    }
                    format!("{member} is not a voter")
                }
            };
            if !self.declare.runs() {
                return Err("the process ended during its start; see its log".to_owned());
            }
            Wait::until(end, POLL).again_or(format!("{why}{said}")).await?;
        }
    }

    async fn compare(&mut self, goal: Goal<'_>) -> Compared {
        let (ledger, runs) = (self.ledger, self.declare.runs());
        let now = ledger.ask(ASK).await;
        let standing = if runs {
            match ledger
                .serves(&ledger.member, goal.before.digest(), &now, &mut self.comparison)
                .await
            {
                Ok(()) => lost(goal.before, None, &now).map_or_else(
                    || {
                        Standing::Serves(
                            "it votes, holds the leader's data and takes writes".into(),
                        )
                    },
                    Standing::Apart,
                ),
                Err(why) if self.is_voter(&now) == Some(false) => Standing::Outside(why),
                Err(why) => Standing::Unknown(why),
            }
        } else {
            Standing::Outside("the member does not run".to_owned())
        };
        Compared { standing, may_vote: false, witness: now.witness() }
    }
}

/// Checks at version B that every vault has a leader, which alone reports a root. Removing a member
/// before its successor is elected can leave the vault without one.
fn vaults_led(leader: &NodeStatus, now: &Cluster<'_>) -> Option<Precondition> {
    let is_led = |vault: &Vault| {
        now.members().any(|(_, says)| says.tips.get(vault).is_some_and(|tip| !tip.lacks_root()))
    };
    let without = leader.tips.keys().find(|vault| !is_led(vault));
    let fact = without.map_or("each has a leader".to_owned(), |vault| {
        format!("vault {vault} has no leader; wait for its election")
    });
    (leader.version == Version::B)
        .then(|| Precondition::check("vaults-led", without.is_none(), fact))
}

/// Checks that the node from which a new one is filled has not been emptied by a restart.
fn has_data(member: &str, says: &NodeStatus) -> Precondition {
    let fact = match says.emptied() {
        None => format!("{member} has {} blocks", says.position()),
        Some(vault) => format!(
            "{member} was restarted and has lost the data of vault {vault}, as version A does. Only \
             its raft.db may still hold the writes: copy it, and recover from it or from a backup \
             with --param method=exec"
        ),
    };
    Precondition::check("has-data", says.emptied().is_none(), fact)
}

impl Declare {
    /// Checks that nothing runs here, and that a start would join with the gate's directory.
    fn can_start(&self) -> Vec<Precondition> {
        let fact = if self.runs() { "the member's process runs; stop it" } else { "no process" };
        let bootstraps =
            |word: &&String| *word == "--single" || word.split('=').next() == Some("--cluster");
        let flag = self.supervisor.config().command.iter().find(bootstraps);
        let start = flag.map_or("it does not bootstrap".to_owned(), |flag| {
            format!("{flag} would create a second cluster; replace it with --join in [member_process] command")
        });
        let mut conditions = vec![
            Precondition::check("not-running", !self.runs(), fact),
            Precondition::check("start-joins", flag.is_none(), start),
        ];
        if self.place.directory.as_ref() != Some(&self.copies.data_dir) {
            let fact = "set [gate] directory and declare.data_dir to the same path".to_owned();
            conditions.push(Precondition::check("directory", false, fact));
        }
        conditions
    }
}
