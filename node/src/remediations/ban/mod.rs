//! `ban-peer` and `unban-peer`, over a system's [`BanList`](quorate_member::primitive::ban::BanList).
//!
//! Bans are temporary, and others may use the same list. So a peer that is already listed is not banned
//! again, and a rollback removes only the entries that its ban added.

mod addresses;
pub(crate) mod ban_list;
mod change;
pub(crate) mod evidence;
pub(crate) mod nftables;
mod verdict;
mod witness;

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{Digest, ProposalId, Word};
use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::remediation::Kind;
use quorate_member::peers::Peers;
pub(crate) use quorate_member::primitive::ban::PARAMETERS;
use quorate_member::primitive::ban::{Enforcement, Entries, Listing, Naming, Wanted};
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused,
};
use quorate_member::text::list;
use quorate_platform::resolve;
use tokio::sync::watch;

use self::addresses::Peer;
use self::change::Goal;
use crate::action::role::{Bans, Roles};
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};

/// The procedure that bans and unbans peers.
#[derive(Debug)]
pub(crate) struct BanProcedure {
    system: Enforcement,
    peers: Peers,
    /// Whether others got through right before the last change, if that is known.
    was_open: watch::Sender<Option<bool>>,
}

impl BanProcedure {
    /// Returns the procedure for `system`. `peers` has the new hosts of members that have moved.
    pub(crate) fn adapter(system: Enforcement, peers: Peers) -> Arc<dyn Adapter> {
        Arc::new(Self { system, peers, was_open: watch::Sender::default() })
    }

    async fn read(&self, deadline: Duration) -> Result<Listing, String> {
        within(deadline, self.system.list.read()).await
    }

    /// Returns the target's entries, the list, and the condition that says what was measured.
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Entries, Listing, Precondition), PrepareRefused> {
        let target = &action.target;
        let read = async { self.read(deadline).await.map_err(PrepareRefused::no_witness) };
        match &self.system.naming {
            Naming::Entry(entry) => {
                let entry = entry(target.as_str()).map_err(|why| action.refuse_target(why))?;
                let now = read.await?;
                if let Some(why) = now.protected.get(entry) {
                    return Err(action.refuse_target(why));
                }
                let fact = format!("{} banned", now.banned.len());
                let readable = Precondition::check("list-readable", true, fact);
                Ok(([entry.to_owned()].into(), now, readable))
            }
            Naming::Addresses(rules) => {
                let peer = Peer::new(rules, &self.peers, target);
                let (peer, now) = (peer.map_err(|why| action.refuse_target(why))?, read.await?);
                let entries = peer.entries(action, &now, deadline / 3).await?;
                let fact = format!("{target} is {}", list(&entries));
                Ok((entries, now, Precondition::check("addresses-known", true, fact)))
            }
        }
    }

    /// Returns the state that `action` asks for. A timeout is rounded up to seconds.
    fn wanted(&self, action: &Action) -> Result<Wanted, PrepareRefused> {
        if action.kind != Kind::BanPeer {
            return Ok(Wanted::Free);
        }
        let ms: u64 = match self.system.naming {
            Naming::Entry(_) => 0,
            Naming::Addresses(_) => {
                action.number(TTL_PARAM, 1.., "give the ban's duration in milliseconds")?
            }
        };
        Ok(Wanted::Banned { seconds: ms.div_ceil(1_000) })
    }

    /// Returns the entries of a prepared action, the list before it, and the state that it asks for.
    fn recall(&self, prepared: &Prepared) -> Result<(Entries, Listing, Wanted), String> {
        let (entries, before) = witness::read(&self.system.naming, prepared)?;
        Ok((entries, before, self.wanted(&prepared.action).map_err(|why| why.to_string())?))
    }

    /// Returns the entries that a ban added itself, and the list before it. Any other entry is another
    /// client's, which a rollback neither removes nor restores.
    fn added(&self, prepared: &Prepared) -> Result<(Entries, Listing), String> {
        let (entries, mut before) = witness::read(&self.system.naming, prepared)?;
        let added = &entries - &before.banned;
        before.banned.retain(|entry| !entries.contains(entry));
        Ok((added, before))
    }

    /// Returns the entry that `target` spells.
    fn entry<'a>(&self, target: &'a Word) -> Result<&'a str, &'static str> {
        match self.system.naming {
            Naming::Entry(entry) => entry(target.as_str()),
            Naming::Addresses(_) => Err("this list has only addresses"),
        }
    }
}

/// Returns those of `entries` that are not in the `wanted` state. A free entry that was allowed `before`
/// must be allowed again.
fn lacking(entries: &Entries, wanted: Wanted, now: &Listing, before: &Listing) -> Entries {
    let lacks = |entry: &&String| match wanted {
        Wanted::Banned { .. } => !now.banned.contains(*entry),
        Wanted::Free => now.banned.contains(*entry) || before.allows(entry) && !now.allows(entry),
    };
    entries.iter().filter(lacks).cloned().collect()
}

/// Returns the entries that the system has recorded as those of `target`.
fn labelled(now: &Listing, target: &Word) -> Entries {
    let own = now.labels.iter().filter(|(_, label)| label.as_str() == target.as_str());
    own.map(|(entry, _)| entry.clone()).collect()
}

/// Refuses a peer that is already banned, because the undo would lift the earlier ban, and a ban that could
/// not be lifted.
fn ban_conditions(entries: &Entries, now: &Listing) -> Vec<Precondition> {
    let (named, is_new) = (list(entries), !entries.is_subset(&now.banned));
    let fact = match is_new {
        true => format!("{named} is not on the list"),
        false => format!("{named} is already banned; unban it first to change the duration"),
    };
    let mut conditions = vec![Precondition::check("not-banned", is_new, fact)];
    let are_allowed = entries.iter().all(|entry| now.allows(entry));
    let unliftable = now.unliftable.filter(|it| !(it.except_allowed && are_allowed));
    conditions.extend(unliftable.map(|it| Precondition::check("liftable", false, it.why)));
    conditions
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| format!("no answer within {} ms", deadline.as_millis());
    resolve::timeout(deadline, call).await.map_err(late)?
}

#[quorate_macros::async_impl]
impl Adapter for BanProcedure {
    fn describe(&self) -> Description {
        // A readable list is no reason for a ban.
        let judges = Vec::from_iter(self.system.has_evidence.then_some(Kind::BanPeer));
        let all = Description::not_judging("ban list", PARAMETERS.kinds, &self.system.gaps);
        Description { judges, ..all }
    }

    fn goes_on(&self, _kind: Kind) -> bool {
        self.system.is_remote
    }

    fn roles(&self) -> Roles<'_> {
        // One reading tells nothing of targets that have yet to be resolved.
        let spells_entries = matches!(self.system.naming, Naming::Entry(_));
        Roles { bans: spells_entries.then_some(self as &dyn Bans), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let health = async { self.system.health.as_ref()?.signals(action, deadline).await };
        let (now, health) = tokio::join!(self.read(deadline), resolve::timeout(deadline, health));
        let banned = now.ok().map(|now| now.banned);
        let mut seen = Observation::of(&witness::banned(&self.system.naming, banned.as_ref()));
        seen.signals.extend(health.ok().flatten().unwrap_or_default().signals);
        seen
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, deadline, .. } = case;
        let (entries, now, measured) = self.measure(action, deadline).await?;
        let mut preconditions = vec![measured];
        if self.wanted(action)? != Wanted::Free {
            preconditions.extend(ban_conditions(&entries, &now));
        }
        let witness = witness::write(&self.system.naming, &entries, &now);
        Ok(Assessment::new(witness, preconditions))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let target = &prepared.action.target;
        match self.recall(prepared) {
            Ok((entries, _, wanted)) => {
                self.run(Goal { target, entries, wanted, restores: None }, order).await
            }
            Err(why) => Execution::refused(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        match self.recall(prepared) {
            Ok((entries, before, wanted)) => {
                self.judge((&entries, &before), wanted, deadline).await
            }
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind != Kind::BanPeer {
            return Execution::refused("an unban has no rollback; propose a new ban instead");
        }
        let (target, wanted) = (&prepared.action.target, Wanted::Free);
        match self.added(prepared) {
            Ok((entries, before)) => {
                self.run(Goal { target, entries, wanted, restores: Some(before) }, order).await
            }
            Err(why) => Execution::refused(why),
        }
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        _proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        match self.added(prepared) {
            Ok((added, before)) => self.judge((&added, &before), Wanted::Free, deadline).await,
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }
}

#[quorate_macros::async_impl]
impl Bans for BanProcedure {
    async fn evidence(
        &self,
        action: &Action,
        named: &[Digest],
        deadline: Duration,
    ) -> Precondition {
        let (held, fact) = match self.entry(&action.target) {
            Ok(entry) => self.system.list.evidence(entry, named, deadline).await,
            Err(why) => (ConditionResult::No, why.to_owned()),
        };
        Precondition::new("evidence", held, fact)
    }

    async fn listed(&self, targets: &[Word], deadline: Duration) -> Result<Vec<Word>, String> {
        let banned = self.read(deadline).await?.banned;
        let is_listed = |target: &&Word| self.entry(target).is_ok_and(|it| banned.contains(it));
        Ok(targets.iter().filter(is_listed).cloned().collect())
    }

    async fn obstacles(&self, deadline: Duration) -> Vec<String> {
        let (held, why) = self.system.list.evidence("", &[], deadline).await;
        let is_blind = self.system.has_evidence && held == ConditionResult::Unknown;
        let unread = self.read(deadline).await.err();
        let unread = unread.map(|why| format!("the ban list cannot be read: {why}"));
        is_blind.then_some(why).into_iter().chain(unread).collect()
    }
}
