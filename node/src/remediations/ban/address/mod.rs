//! `ban-peer` and `unban-peer` by IP address, for the adapters `nftables` and `setban`.
//!
//! The target is resolved when the action is prepared, and the witness keeps its addresses. Each
//! address is blocked with a timeout, so a ban ends even if the agent is down.

mod peers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{ProposalId, Word};
use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::remediation::Kind;
use quorate_platform::resolve;

pub(crate) use self::peers::{Members, MembersConfig};
use super::{PARAMETERS, WriteFailed};
use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Measure, MeasuredEffect, Observation,
    Order, Plan, Precondition, PrepareRefused, Prepared, Witness,
};
use crate::member::wait::Wait;

/// The measurement of the target's addresses.
const ADDRESSES: &str = "addresses";
/// The measurement of those that are blocked.
const BLOCKED: &str = "blocked";
/// The longest wait for a banned peer's connections to close.
const DISCONNECT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

pub(crate) type Addresses = BTreeSet<IpAddr>;
/// The blocked addresses, each with the target that it was blocked as, if the system records that.
pub(crate) type BlockedAddresses = BTreeMap<IpAddr, Option<String>>;

/// A system that blocks IP addresses for a limited time. The caller sets the deadlines.
#[async_trait]
pub(crate) trait Blocker: Send + Sync + fmt::Debug {
    /// Returns the system's name and its limitations.
    fn about(&self) -> (String, Vec<String>);

    /// Returns whether a call may still take effect after the agent has given up on it.
    fn is_remote(&self) -> bool;

    /// Checks that it can block `target`, whose addresses name `ports`.
    fn check(&self, _target: &Word, _ports: &[u16]) -> Result<(), String> {
        Ok(())
    }

    /// Lists the addresses that are blocked now.
    async fn blocked(&self) -> Result<BlockedAddresses, String>;

    /// Lists the addresses that can exchange messages with the member even if they are blocked.
    async fn connected(&self) -> Result<Addresses, String> {
        Ok(Addresses::new())
    }

    async fn block(
        &self,
        addresses: &Addresses,
        target: &Word,
        seconds: u64,
    ) -> Result<(), WriteFailed>;

    /// Unblocks `addresses`, ignoring those that are not blocked.
    async fn unblock(&self, addresses: &Addresses) -> Result<(), WriteFailed>;
}

#[derive(Debug)]
pub(crate) struct AddressBan<B> {
    pub(crate) blocker: B,
    pub(crate) members: Members,
}

impl<B: Blocker> AddressBan<B> {
    async fn blocked(&self, deadline: Duration) -> Result<BlockedAddresses, String> {
        within(deadline, self.blocker.blocked()).await
    }

    /// Returns the target's addresses, and the blocked addresses of all peers.
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Addresses, BlockedAddresses), PrepareRefused> {
        let (target, each) = (&action.target, deadline / 3);
        let unmeasured = PrepareRefused::no_witness;
        let peer = self.members.peer(target).map_err(|why| action.refuse_target(why))?;
        let ports: Vec<u16> = peer.endpoints.iter().filter_map(|it| it.port).collect();
        self.blocker.check(target, &ports).map_err(|why| action.refuse_target(why))?;
        let blocked = self.blocked(deadline).await.map_err(unmeasured)?;
        let resolved = peer.resolve(each).await;
        if action.kind == Kind::UnbanPeer {
            // A host name may have had other addresses when it was banned.
            let own = blocked_as(&blocked, target);
            if !own.is_empty() {
                return Ok((own, blocked));
            }
            // A ban under another name would stay in force, and the agent would apply it again.
            let addresses = resolved.map_err(unmeasured)?;
            if let Some(other) = addresses.iter().find_map(|ip| blocked.get(ip)?.as_ref()) {
                return Err(
                    action.refuse_target(format!("it is banned as {other}; unban that target"))
                );
            }
            if peer.member.is_none() {
                let exclusive = self.members.check_exclusive(&peer, &addresses, each).await;
                exclusive.map_err(|why| action.refuse_target(why))?;
            }
            return Ok((addresses, blocked));
        }
        let addresses = resolved.map_err(unmeasured)?;
        if let Some(ip) = addresses.iter().find(|ip| ip.is_unspecified() || ip.is_multicast()) {
            return Err(
                action.refuse_target(format!("{ip} is not a host's address; name the peer's"))
            );
        }
        let exclusive = self.members.check_exclusive(&peer, &addresses, each).await;
        exclusive.map_err(|why| action.refuse_target(why))?;
        Ok((addresses, blocked))
    }

    async fn ban(&self, prepared: &Prepared, deadline: Duration) -> Execution {
        let seconds = match seconds(&prepared.action) {
            Ok(seconds) => seconds,
            Err(why) => return Execution::refused(why),
        };
        let mut addresses = read(&prepared.witness, ADDRESSES);
        match self.blocked(deadline).await {
            Ok(blocked) => addresses.retain(|ip| !blocked.contains_key(ip)),
            Err(why) => return Execution::refused(why),
        }
        if addresses.is_empty() {
            return Execution::new(Answer::AlreadyApplied, "every address is blocked");
        }
        let written = self.blocker.block(&addresses, &prepared.action.target, seconds).await;
        answer(written, format!("blocked {} for {seconds} s", list(&addresses)))
    }

    async fn unban(&self, addresses: &Addresses) -> Execution {
        answer(self.blocker.unblock(addresses).await, format!("unblocked {}", list(addresses)))
    }

    /// Checks that all of `addresses` are blocked and disconnected, or for an unban that none is blocked.
    async fn verdict(
        &self,
        kind: Kind,
        addresses: &Addresses,
        deadline: Duration,
    ) -> MeasuredEffect {
        let blocked = match self.blocked(deadline).await {
            Ok(blocked) => among(addresses, &blocked),
            Err(difference) => {
                let after = Witness::default().with(BLOCKED, Measure::Unreachable);
                return MeasuredEffect { effect: Effect::Inconclusive, after, difference };
            }
        };
        let is_ban = kind == Kind::BanPeer;
        let (effect, difference) = if is_ban && blocked == *addresses {
            self.disconnected(addresses, deadline).await
        } else if is_ban {
            (Effect::Ineffective, format!("not blocked: {}", list(&(addresses - &blocked))))
        } else if blocked.is_empty() {
            (Effect::Effective, format!("not blocked: {}", list(addresses)))
        } else {
            (Effect::Ineffective, format!("still blocked: {}", list(&blocked)))
        };
        MeasuredEffect { effect, after: witness(addresses, &blocked), difference }
    }

    async fn disconnected(&self, addresses: &Addresses, deadline: Duration) -> (Effect, String) {
        let wait = Wait::at_most(DISCONNECT.min(deadline), POLL);
        loop {
            let connected = match within(deadline, self.blocker.connected()).await {
                Ok(connected) => &connected & addresses,
                Err(why) => return (Effect::Inconclusive, why),
            };
            if connected.is_empty() {
                return (Effect::Effective, format!("blocked: {}", list(addresses)));
            }
            if !wait.again().await {
                let why = format!(
                    "{} is banned but still connected; remove it from the node's manual and \
                     allow-listed peers",
                    list(&connected)
                );
                return (Effect::Ineffective, why);
            }
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl<B: Blocker> Adapter for AddressBan<B> {
    fn describe(&self) -> Description {
        let (system, gaps) = self.blocker.about();
        Description { system, kinds: PARAMETERS.kinds.to_vec(), judges: Vec::new(), gaps }
    }

    fn goes_on(&self, _kind: Kind) -> bool {
        self.blocker.is_remote()
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        let measure = match self.blocked(deadline).await {
            Ok(blocked) => Measure::Value(list(&blocked.into_keys().collect())),
            Err(_) => Measure::Unreachable,
        };
        Observation::of(&Witness::default().with(BLOCKED, measure))
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        if !PARAMETERS.kinds.contains(&action.kind) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let (addresses, all) = self.measure(action, deadline).await?;
        let blocked = among(&addresses, &all);
        let fact = format!("{} is {}", action.target, list(&addresses));
        let mut preconditions =
            vec![Precondition::new("addresses-known", ConditionResult::Yes, fact)];
        if action.kind == Kind::BanPeer {
            seconds(action)?;
            let (held, fact) = match blocked == addresses {
                true => (
                    ConditionResult::No,
                    "it is blocked already; unban it first to change the duration",
                ),
                false => (ConditionResult::Yes, "it is not blocked"),
            };
            preconditions.push(Precondition::new("not-banned", held, fact));
        }
        let witness = witness(&addresses, &blocked);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind == Kind::BanPeer {
            return under(order, self.ban(prepared, order.deadline / 2)).await;
        }
        under(order, self.unban(&read(&prepared.witness, ADDRESSES))).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.verdict(prepared.action.kind, &read(&prepared.witness, ADDRESSES), deadline).await
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind != Kind::BanPeer {
            let why = "an unban has no rollback; propose another ban";
            return Execution::refused(why);
        }
        let undo = async {
            // A ban that was applied again may have found other addresses.
            match self.blocked(order.deadline).await {
                Ok(all) => {
                    let recorded = blocked_as(&all, &prepared.action.target);
                    self.unban(&(&added(prepared) | &recorded)).await
                }
                Err(why) => Execution::refused(why),
            }
        };
        under(order, undo).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        _proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        self.verdict(Kind::UnbanPeer, &added(prepared), deadline).await
    }
}

/// Returns a ban's time to live, rounded up to seconds.
fn seconds(action: &Action) -> Result<u64, PrepareRefused> {
    let ms: u64 = action.number(TTL_PARAM, 1.., "give the ban's duration in milliseconds")?;
    Ok(ms.div_ceil(1_000))
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| format!("no answer within {} ms", deadline.as_millis());
    resolve::timeout(deadline, call).await.map_err(late)?
}

/// Runs `change` until the order's deadline, or until operators abandon it.
async fn under(order: &Order, change: impl Future<Output = Execution>) -> Execution {
    order.within(order.deadline, change).await.unwrap_or_else(Execution::unknown)
}

fn answer(written: Result<(), WriteFailed>, done: String) -> Execution {
    match written {
        Ok(()) => Execution::applied(done),
        Err(WriteFailed::Refused(why)) => Execution::failed(why),
        Err(WriteFailed::Unknown(why)) => Execution::unknown(why),
    }
}

fn among(addresses: &Addresses, blocked: &BlockedAddresses) -> Addresses {
    addresses.iter().copied().filter(|ip| blocked.contains_key(ip)).collect()
}

fn blocked_as(blocked: &BlockedAddresses, target: &Word) -> Addresses {
    let own = blocked.iter().filter(|(_, label)| label.as_deref() == Some(target.as_str()));
    own.map(|(ip, _)| *ip).collect()
}

/// Returns the addresses that a ban blocked itself. Its rollback leaves the others blocked.
fn added(prepared: &Prepared) -> Addresses {
    &read(&prepared.witness, ADDRESSES) - &read(&prepared.witness, BLOCKED)
}

fn list(addresses: &Addresses) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn witness(addresses: &Addresses, blocked: &Addresses) -> Witness {
    let measure = |addresses| Measure::Value(list(addresses));
    Witness::default().with(ADDRESSES, measure(addresses)).with(BLOCKED, measure(blocked))
}

fn read(witness: &Witness, name: &str) -> Addresses {
    let words = witness.get(name).value().unwrap_or_default().split(' ');
    words.filter_map(|word| word.parse().ok()).collect()
}
