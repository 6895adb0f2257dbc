//! `ban-peer` and `unban-peer` on a server's ban list, which a [`BanList`] reads and writes.
//!
//! The witness is the whole list, because others may change it concurrently: a ban that loses
//! another entry is harmful. A write counts once it is read back. If the server replaces the whole
//! list and another writer undoes the write, it is repeated from the new list under the same order.
//!
//! Bans are temporary. A peer that is already listed is not banned again, and a rollback removes
//! only the entry that this ban added.

pub(crate) mod address;
pub(crate) mod ban_list;
pub(crate) mod evidence;
mod lists;
pub(crate) mod nftables;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{Digest, Word};
use quorate_attest::remediation::Kind;

use self::lists::BANNED;
pub(crate) use self::lists::Lists;
use crate::action::role::{Bans, Detector, Roles};
use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Finding, Measure, MeasuredEffect,
    Observation, Order, Parameters, Plan, Precondition, PrepareRefused, Prepared, Witness,
};
use crate::member::text::list;
use crate::member::wait::Wait;

const PUBLICATION: &str = "publication";
pub(crate) const PARAMETERS: Parameters = Parameters::none(&[Kind::BanPeer, Kind::UnbanPeer]);

/// The signal of a publisher who is proven to have forged.
const FORGED: &str = "forged-event";
/// How often one order writes again what another writer has undone.
const WRITES_MAX: u32 = 5;
/// The longest that the baseline publication delays a change.
const BASELINE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryState {
    Banned,
    Free,
}

#[derive(Debug)]
pub(crate) enum WriteFailed {
    /// The server said no.
    Refused(String),
    /// The write may or may not have taken effect.
    Unknown(String),
}

impl WriteFailed {
    /// Returns the message, for a call that changes nothing.
    pub(crate) fn into_cause(self) -> String {
        match self {
            Self::Refused(why) | Self::Unknown(why) => why,
        }
    }
}

/// The result of a control publication, which checks that a ban does not block others.
#[derive(Debug)]
pub(crate) enum Publication {
    /// Nothing is configured to show it.
    NotAsked,
    /// Others still get through.
    Works(String),
    /// Others do not get through any more.
    ShutsOut(String),
    /// The publication was refused for a reason that the change did not cause.
    Unrelated(String),
    /// It could not be seen.
    Unseen(String),
}

/// Returns the verdict on a list in the wanted state, by the publications that it lets through.
fn by_publication(shown: Publication, after: Witness, listed: String) -> MeasuredEffect {
    let (effect, seen) = match shown {
        Publication::NotAsked => {
            return MeasuredEffect { effect: Effect::Effective, after, difference: listed };
        }
        Publication::Works(seen) | Publication::Unrelated(seen) => (Effect::Effective, seen),
        Publication::ShutsOut(seen) => (Effect::Harmful, seen),
        Publication::Unseen(seen) => (Effect::Inconclusive, seen),
    };
    let after = after.with(PUBLICATION, Measure::Value(seen.clone()));
    MeasuredEffect { effect, after, difference: format!("{listed}; {seen}") }
}

/// A list of banned peers that a server keeps.
#[async_trait]
pub(crate) trait BanList: Send + Sync + fmt::Debug {
    /// The system, and what it cannot do or show.
    fn about(&self) -> (String, Vec<String>);

    /// The entry that `target` names, or why it names none: to ban a key is not to ban a node.
    fn entry(&self, target: &Word) -> Result<String, String>;

    /// How long a write may take to show.
    fn patience(&self) -> Duration;

    async fn read(&self) -> Result<Lists, String>;

    /// Writes one entry. `now` is the list just read; `before` is what was there before the ban.
    async fn write(
        &self,
        entry: &str,
        wanted: EntryState,
        now: &Lists,
        before: &Lists,
    ) -> Result<(), WriteFailed>;

    /// Whether this list's peers sign their events, and a source of such events is configured.
    fn verifies(&self) -> bool {
        false
    }

    /// Whether one of the events named proves a forgery of `entry`, and what was seen.
    async fn evidence(
        &self,
        _entry: &str,
        _named: &[Digest],
        _deadline: Duration,
    ) -> (ConditionResult, String) {
        (ConditionResult::Unknown, "no evidence can be verified here".into())
    }

    /// Returns the entries with proven forgeries, each with the digest of its proof.
    async fn forgers(&self) -> BTreeMap<String, Digest> {
        BTreeMap::new()
    }

    /// Returns the other signals that a probe reads from the server.
    async fn signals(&self) -> BTreeMap<String, Measure> {
        BTreeMap::new()
    }

    /// Checks that a ban of `entry` could be lifted again.
    async fn check_liftable(&self, _entry: &str, _now: &Lists) -> Result<(), String> {
        Ok(())
    }

    /// Publishes once before a change, so that [`Self::show`] blames it only for new refusals.
    async fn take_baseline(&self) {}

    /// Whether it works, by a publication.
    async fn show(&self, _entry: &str, _wanted: EntryState) -> Publication {
        Publication::NotAsked
    }
}

#[derive(Debug, Clone)]
pub(crate) struct BanAdapter<L> {
    list: L,
}

fn wanted(kind: Kind) -> EntryState {
    if kind == Kind::BanPeer { EntryState::Banned } else { EntryState::Free }
}

impl<L: BanList> BanAdapter<L> {
    pub(crate) fn new(list: L) -> Self {
        Self { list }
    }

    async fn read(&self, deadline: Duration) -> Result<Lists, String> {
        quorate_platform::resolve::timeout(deadline, self.list.read())
            .await
            .unwrap_or_else(|_| Err(format!("no answer within {} ms", deadline.as_millis())))
    }

    /// Changes the list and says what came of it. Only what is read back is `Applied`.
    async fn run(
        &self,
        entry: &str,
        wanted: EntryState,
        before: Option<&Lists>,
        order: &Order,
    ) -> Execution {
        let mut begun = false;
        let change = self.change(entry, wanted, before, &mut begun);
        let changed = order.within(order.deadline, change).await;
        match changed {
            Ok(execution) => execution,
            Err(why) if begun => Execution::unknown(why),
            Err(why) => Execution::refused(why),
        }
    }

    async fn change(
        &self,
        entry: &str,
        wanted: EntryState,
        before: Option<&Lists>,
        begun: &mut bool,
    ) -> Execution {
        let mut now = match self.list.read().await {
            Ok(lists) => lists,
            Err(why) => return Execution::refused(why),
        };
        let before = before.cloned().unwrap_or_else(|| now.clone());
        if now.holds(entry, wanted, &before) {
            return Execution::new(Answer::AlreadyApplied, "the ban list needs no change");
        }
        // Without a baseline, fewer refusals count as harm.
        let _late = tokio::time::timeout(BASELINE, self.list.take_baseline()).await;
        for write in 1..=WRITES_MAX {
            *begun = true;
            match self.list.write(entry, wanted, &now, &before).await {
                Ok(()) => {}
                Err(WriteFailed::Refused(why)) => return Execution::failed(why),
                Err(WriteFailed::Unknown(why)) => return Execution::unknown(why),
            }
            match self.shows(entry, wanted, &now, &before).await {
                Ok(lists) if lists.holds(entry, wanted, &before) => {
                    return Execution::applied(format!(
                        "the ban list shows the change (attempt {write})"
                    ));
                }
                // Another client's write replaced ours, so retry from the current list.
                Ok(lists) => now = lists,
                Err(why) => return Execution::unknown(why),
            }
        }
        Execution::failed(format!("another client undid all {WRITES_MAX} writes"))
    }

    /// Returns the list once it shows our write or another client's, or after the timeout.
    async fn shows(
        &self,
        entry: &str,
        wanted: EntryState,
        old: &Lists,
        before: &Lists,
    ) -> Result<Lists, String> {
        let wait = Wait::at_most(self.list.patience(), self.list.patience() / 8);
        loop {
            let lists = self.list.read().await?;
            if lists.holds(entry, wanted, before) || lists != *old || !wait.again().await {
                return Ok(lists);
            }
        }
    }

    /// Waits for the server to apply the change, then verifies the list and its effect on publications.
    async fn judge(&self, prepared: &Prepared, entry: &str, deadline: Duration) -> MeasuredEffect {
        let wanted = wanted(prepared.action.kind);
        let before = Lists::of(&prepared.witness);
        let wait = Wait::at_most(self.list.patience().min(deadline), self.list.patience() / 8);
        let mut after = self.read(deadline).await;
        while let (Ok(lists), Some(before)) = (&after, &before)
            && !lists.holds(entry, wanted, before)
            && wait.again().await
        {
            after = self.read(deadline).await;
        }
        let (before, after) = match (before, after) {
            (Some(before), Ok(after)) => (before, after),
            (_, Err(why)) => {
                return inconclusive(Witness::default().with(BANNED, Measure::Unreachable), why);
            }
            (None, Ok(after)) => {
                return inconclusive(after.witness(), "the witness cannot be read".to_owned());
            }
        };
        let lost: Vec<_> = before.banned.difference(&after.banned).collect();
        let lost: Vec<_> = lost.into_iter().filter(|lost| *lost != entry).collect();
        let witness = after.witness();
        if !after.holds(entry, wanted, &before) {
            let state = if wanted == EntryState::Banned {
                "not on the ban list"
            } else {
                "still banned, or not back on the allow list,"
            };
            let difference = format!("{entry} is {state} after the write");
            return MeasuredEffect { effect: Effect::Ineffective, after: witness, difference };
        }
        if !lost.is_empty() {
            let difference = format!("the write removed other entries: {}", list(lost));
            return MeasuredEffect { effect: Effect::Harmful, after: witness, difference };
        }
        let listed = format!("{} listed before, {} after", before.banned.len(), after.banned.len());
        let shown =
            quorate_platform::resolve::timeout(deadline, self.list.show(entry, wanted)).await;
        let shown =
            shown.unwrap_or_else(|_| Publication::Unseen("no answer within the deadline".into()));
        by_publication(shown, witness, listed)
    }
}

/// Refuses a peer that is already banned, because the undo would lift the earlier ban.
fn not_banned(entry: &str, lists: &Lists) -> Precondition {
    let fact = match lists.banned.contains(entry) {
        true => Err(format!("{entry} is already banned; unban it first to change the duration")),
        false => Ok(format!("{entry} is not on the list")),
    };
    Precondition::of("not-banned", fact)
}

fn inconclusive(after: Witness, difference: String) -> MeasuredEffect {
    MeasuredEffect { effect: Effect::Inconclusive, after, difference }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl<L: BanList> Adapter for BanAdapter<L> {
    fn describe(&self) -> Description {
        let (system, gaps) = self.list.about();
        let kinds = vec![Kind::BanPeer, Kind::UnbanPeer];
        // A readable list is no reason for a ban.
        let judges = if self.list.verifies() { vec![Kind::BanPeer] } else { Vec::new() };
        Description { system, kinds, judges, gaps }
    }

    fn goes_on(&self, _kind: Kind) -> bool {
        true
    }

    fn roles(&self) -> Roles<'_> {
        Roles { detector: Some(self), bans: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        let (lists, signals) = tokio::join!(
            self.read(deadline),
            quorate_platform::resolve::timeout(deadline, self.list.signals())
        );
        let mut signals = signals.unwrap_or_default();
        let banned = lists.map_or(Measure::Unreachable, |lists| lists.banned());
        signals.insert(BANNED.to_owned(), banned);
        Observation { signals }
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        if !matches!(action.kind, Kind::BanPeer | Kind::UnbanPeer) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let entry = self.list.entry(&action.target).map_err(|why| action.refuse_target(why))?;
        let lists = self.read(deadline).await.map_err(PrepareRefused::no_witness)?;
        let fact = format!("{} banned", lists.banned.len());
        let mut preconditions =
            vec![Precondition::new("list-readable", ConditionResult::Yes, fact)];
        if action.kind == Kind::BanPeer {
            preconditions.push(not_banned(&entry, &lists));
            let liftable = self.list.check_liftable(&entry, &lists);
            let liftable = quorate_platform::resolve::timeout(deadline, liftable).await;
            if let Err(fact) = liftable.unwrap_or_else(|_| Err("no answer in time".into())) {
                preconditions.push(Precondition::new("liftable", ConditionResult::No, fact));
            }
        }
        let (action, plan) = (action.clone(), plan.clone());
        Ok(Prepared { action, plan, witness: lists.witness(), preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.list.entry(&prepared.action.target) {
            Ok(entry) => self.run(&entry, wanted(prepared.action.kind), None, order).await,
            Err(why) => Execution::refused(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        match self.list.entry(&prepared.action.target) {
            Ok(entry) => self.judge(prepared, &entry, deadline).await,
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        let entry = match self.list.entry(&prepared.action.target) {
            Ok(entry) => entry,
            Err(why) => return Execution::refused(why),
        };
        if prepared.action.kind != Kind::BanPeer {
            let why = "an unban has no rollback; propose a new ban instead";
            return Execution::refused(why);
        }
        let Some(before) = Lists::of(&prepared.witness) else {
            return Execution::refused("the witness cannot be read");
        };
        // An entry that was listed before belongs to another client: neither remove it nor restore it.
        if before.banned.contains(&entry) {
            let why = "it was listed before this ban, which put nothing on the list";
            return Execution::new(Answer::AlreadyApplied, why);
        }
        self.run(&entry, EntryState::Free, Some(&before), order).await
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl<L: BanList> Detector for BanAdapter<L> {
    /// The proven forgers who are not listed yet.
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind != Kind::BanPeer {
            return Vec::new();
        }
        let forgers = self.list.forgers().await;
        if forgers.is_empty() {
            return Vec::new();
        }
        let Ok(lists) = self.read(deadline).await else { return Vec::new() };
        let found = forgers.into_iter().filter(|(entry, _)| !lists.banned.contains(entry));
        let found = found.filter_map(|(entry, proof)| {
            let target = format!("pubkey:{entry}").parse().ok()?;
            let (signal, evidence) = (FORGED.to_owned(), vec![proof]);
            Some(Finding { signal, target, params: Vec::new(), evidence })
        });
        found.collect()
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl<L: BanList> Bans for BanAdapter<L> {
    async fn evidence(
        &self,
        action: &Action,
        named: &[Digest],
        deadline: Duration,
    ) -> Precondition {
        let (held, fact) = match self.list.entry(&action.target) {
            Ok(entry) => self.list.evidence(&entry, named, deadline).await,
            Err(why) => (ConditionResult::No, why),
        };
        Precondition::new("evidence", held, fact)
    }

    async fn listed(&self, targets: &[Word], deadline: Duration) -> Result<Vec<Word>, String> {
        let banned = self.read(deadline).await?.banned;
        let is_listed =
            |target: &&Word| self.list.entry(target).is_ok_and(|it| banned.contains(&it));
        Ok(targets.iter().filter(is_listed).cloned().collect())
    }
}
