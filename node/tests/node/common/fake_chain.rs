//! A FAKE chain of n1 to n4 and one foreign validator, beside the stage's ban list. It makes a block
//! whenever it is asked.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::chain::{
    Chain, ChainState, Conflict, Peer, PeerMinimum, Validator, ValidatorName,
};
use quorate_member::primitive::{Action, Observation, PrepareRefused};
use quorate_node::action::role::Roles;
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use tokio::sync::watch;

use super::stage::Target;

/// What a ban of n4 does to the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterBan {
    GoesOn,
    Relayed,
    Stops,
    NodeDies,
}

#[derive(Debug)]
pub(crate) struct FakeChain {
    bans: Target,
    after_ban: AfterBan,
    height: AtomicU64,
    vote_of_n4: AtomicU64,
    pub(crate) conflicts: watch::Sender<Vec<Conflict>>,
    /// Whether it executes `declare-dead`, which no real chain's adapter does.
    pub(crate) can_declare: bool,
    /// Whether n2 has stopped signing too.
    pub(crate) lacks_n2: bool,
}

impl FakeChain {
    pub(crate) fn new(bans: Target, after_ban: AfterBan) -> Self {
        let (height, vote_of_n4) = (AtomicU64::new(100), AtomicU64::new(100));
        let conflicts = watch::Sender::new(Vec::new());
        Self { bans, after_ban, height, vote_of_n4, conflicts, can_declare: true, lacks_n2: false }
    }
}

pub(crate) fn member(name: &str) -> ValidatorName {
    ValidatorName::Member(name.parse().expect("a member"))
}

pub(crate) fn foreign() -> ValidatorName {
    ValidatorName::Foreign("02ab".parse().expect("a word"))
}

/// Hosts 1 to 4 are the members'.
fn peers(hosts: [u8; 4]) -> Vec<Peer> {
    let peer = |host: u8| Peer {
        address: [192, 0, 2, host].into(),
        member: (host <= 4).then(|| format!("n{host}").parse().expect("a member")),
    };
    hosts.map(peer).to_vec()
}

#[async_trait]
impl Chain for FakeChain {
    async fn state(&self, _: Duration) -> Result<ChainState, String> {
        let after_ban = (self.bans.count() > 0).then_some(self.after_ban);
        if after_ban == Some(AfterBan::NodeDies) {
            return Err("connection refused".to_owned());
        }
        let stands = after_ban == Some(AfterBan::Stops);
        self.height.fetch_add(u64::from(!stands), Ordering::SeqCst);
        let height = self.height.load(Ordering::SeqCst);
        if matches!(after_ban, None | Some(AfterBan::Relayed)) {
            self.vote_of_n4.store(height, Ordering::SeqCst);
        }
        let validator = |name, power, voted| Validator { name, power, voted: Some(voted) };
        Ok(ChainState {
            height,
            age: Duration::from_secs(if stands { 9 } else { 0 }),
            block_time: Duration::from_secs(1),
            overdue_at: Some(Duration::from_secs(8)),
            validators: vec![
                validator(member("n1"), 10, height),
                validator(member("n2"), 10, if self.lacks_n2 { 40 } else { height }),
                validator(member("n3"), 2, 40),
                validator(member("n4"), 10, self.vote_of_n4.load(Ordering::SeqCst)),
                validator(foreign(), 5, height),
            ],
            votes_show_within: 2,
            peers: peers([2, 3, 4, 9]),
            peer_minimum: Some(PeerMinimum { setting: "MinPeers", count: 5, local: 1 }),
        })
    }

    async fn conflicts(&self, _: Duration) -> Vec<Conflict> {
        self.conflicts.borrow().clone()
    }

    async fn explain_stall(&self, _: &ChainState, _: Duration) -> String {
        "n4 is missing".to_owned()
    }
}

#[async_trait]
impl Adapter for FakeChain {
    fn describe(&self) -> Description {
        let mut description = self.bans.describe();
        let relies_on_stops = |kind: &Kind| matches!(kind, Kind::DeclareDead | Kind::IsolateMember);
        description.kinds.retain(|kind| self.can_declare || !relies_on_stops(kind));
        description
    }

    fn roles(&self) -> Roles<'_> {
        Roles { chain: Some(self), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.bans.probe(action, deadline).await
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.bans.assess(case).await
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.bans.execute(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.bans.verify(prepared, deadline).await
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.bans.rollback(prepared, order).await
    }
}
