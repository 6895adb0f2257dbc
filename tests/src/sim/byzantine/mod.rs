//! Byzantine coordinators: up to f of them, including the leader.
//!
//! Each is a real coordinator behind a [`proxy`] that holds its keys. Now and then the proxy misbehaves
//! ([`lie`]): it acknowledges what it drops, signs twice or shows another log. The product has no such mode. Only the
//! other parties' behaviour is checked. After the faults it is stopped, because progress is not promised under a
//! Byzantine leader.

pub mod lie;
pub mod proxy;

mod entries;
mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;

use self::lie::{ALL, Forger, Lie};
use self::proxy::Proxy;
use super::genesis::host;
use super::stage::{Phase, Stage};
use crate::seed::Seed;

/// One in this many runs with f > 0 has no Byzantine coordinator.
const HONEST_ONE_IN: u64 = 4;
/// Between two changes of mind, in milliseconds.
const PAUSE_MS: (u64, u64) = (300, 4_000);

/// The Byzantine coordinators of one run.
pub struct ByzantineSet {
    stage: Rc<Stage>,
    lies: BTreeMap<u64, watch::Sender<Option<Lie>>>,
    chance: Seed,
    next: Duration,
    counts: BTreeMap<&'static str, u64>,
}

impl ByzantineSet {
    /// Chooses up to `bears` among the first `coordinators`. They use their own generator, so that a seed without them
    /// has the same other events.
    #[must_use]
    pub fn new(stage: &Rc<Stage>, coordinators: u64, bears: u64, mut chance: Seed) -> Self {
        let most = if chance.below(HONEST_ONE_IN) == 0 { 0 } else { bears };
        let mut chosen = BTreeSet::new();
        while (chosen.len() as u64) < most {
            chosen.insert(1 + chance.below(coordinators));
        }
        Self::of(stage, chosen, chance)
    }

    /// Makes the `chosen` coordinators Byzantine.
    #[must_use]
    pub fn of(stage: &Rc<Stage>, chosen: BTreeSet<u64>, chance: Seed) -> Self {
        let lies = chosen.iter().map(|id| (*id, watch::Sender::new(None))).collect();
        *stage.faulty.borrow_mut() = chosen;
        let (stage, next, counts) = (Rc::clone(stage), Duration::ZERO, BTreeMap::new());
        Self { stage, lies, chance, next, counts }
    }

    /// Returns this coordinator's proxy, if it is Byzantine.
    #[must_use]
    pub fn proxy(&self, id: u64) -> Option<Proxy> {
        let lie = self.lies.get(&id)?.subscribe();
        let genesis = &self.stage.genesis;
        let forger = Forger::new(lie, genesis.cosigner(id), self.stage.lies_told());
        Some(Proxy::new(id, genesis.everybody(), forger))
    }

    /// Returns how often each misbehaviour began.
    #[must_use]
    pub fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// Has all of them tell `lie` from now on, or the truth.
    pub fn tell(&mut self, lie: Option<Lie>) {
        self.stage.note("fault", format_args!("all tell {}", lie.map_or("the truth", Lie::kind)));
        self.counts.extend(lie.map(|lie| (lie.kind(), 1)));
        for told in self.lies.values() {
            told.send_replace(lie);
        }
    }

    /// Changes a coordinator's misbehaviour when that is due.
    pub fn step(&mut self) {
        if self.stage.phase() != Phase::Storm || self.stage.now() < self.next {
            return;
        }
        let (least, most) = PAUSE_MS;
        let pause = Duration::from_millis(least + self.chance.below(most - least));
        self.next = self.stage.now() + pause;
        let at = usize::try_from(self.chance.below(self.lies.len().max(1) as u64)).expect("few");
        let Some((id, lie)) = self.lies.iter().nth(at) else { return };
        // Sometimes it tells the truth: others have to trust it first.
        let chosen = usize::try_from(self.chance.below(ALL.len() as u64 + 2)).expect("few");
        let next = ALL.get(chosen).copied();
        let said = next.map_or("the truth", Lie::kind);
        self.stage.note("fault", format_args!("{} tells {said}", host(*id)));
        if let Some(next) = next {
            *self.counts.entry(next.kind()).or_default() += 1;
        }
        lie.send_replace(next);
    }
}
