//! Makes the snapshot. It waits only for the journal and for files in the agent's own directory.

use std::time::Duration;

use quorate_attest::history::{History, Slot};
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use super::snapshot::{HeadFacts, LogFacts, OpenFacts, OrderFacts, SlotFacts};
use super::{Memory, Snapshot, WorkHalt, Worker};
use crate::execute::Halt;
use crate::execute::work::Pace;
use crate::gate::grounds::Statements;
use crate::log::trust::View;
use crate::state::held::{self, HeldFile};
use crate::state::hold::{Hold, Stage, enough, readmission};

impl Worker {
    /// Returns the state of this host under `view`, with the answers that have arrived.
    pub async fn snapshot(&self, view: &View, memory: &mut Memory) -> Result<Snapshot, WorkHalt> {
        let Self { executor, stopper, .. } = self;
        let slot = view.order_for(&executor.cluster, &executor.name);
        let (cluster, token) = (executor.cluster.clone(), slot.map(|slot| slot.token));
        let journalled = executor.journal.with(move |journal| {
            let entry = token.and_then(|token| journal.entry(&cluster, token));
            let is_idle = journal.undos().next().is_none()
                && journal.entries().all(|entry| entry.phase.is_final());
            (journal.held().cloned(), entry.map(|entry| entry.phase), is_idle)
        });
        let (hold, phase, is_idle) = journalled.await.map_err(Halt::from)?;
        memory.is_journal_idle = is_idle && slot.is_none();
        let hold_file = match held::read(&stopper.data_dir) {
            Ok(HeldFile::Held(hold)) => Some(hold),
            Ok(HeldFile::None | HeldFile::Unreadable) | Err(_) => None,
        };
        let order = if let Some(slot) = slot {
            Some(OrderFacts {
                token: slot.token,
                kind: slot.kind,
                orders: slot.orders,
                is_outdated: view.history().map(History::epoch) != Some(slot.epoch),
                phase,
                is_due: memory.pace.is_due(view, slot.token),
                statements: self.unexpired_statements(view, slot).await,
            })
        } else {
            memory.pace = Pace::default();
            None
        };
        // Waiting for an answer would delay a stop, so one that has not arrived is left to a later round.
        let (answers, leaf) = memory.asking.take(view, &executor.cluster, hold.as_ref());
        let own = executor.adapters.agent().readings().and_then(|readings| readings.own());
        let takes_part = own.as_ref().is_some_and(|note| {
            note.reading.participating == Some(true) || note.reading.serving == Some(true)
        });
        memory.takes_part = takes_part;
        let (log, decided) = (self.log_facts(view), own.map_or(0, |note| note.decided));
        let to_follow = view.history().and_then(|history| {
            memory.following.facts(self, (history, decided), leaf, answers.turn.is_some())
        });
        let time = executor.clock.now();
        let is_fresh = view.is_fresh(time);
        Ok(Snapshot {
            time,
            stops_for_log: executor.stops_for_log(view),
            awaits_start: executor.adapters.starts().is_some()
                && !takes_part
                && executor.adapters.agent().is_armed(),
            unneeded_for: memory.unneeded_for(&log, hold.as_ref(), answers.open),
            told: *stopper.told.borrow(),
            list: view.history().and_then(|log| memory.relisting.facts(self, log, is_fresh)),
            chore: memory.chore.as_ref().map(|(chore, _)| chore.clone()),
            log,
            hold,
            hold_file,
            is_halted: held::is_halted(&stopper.data_dir),
            order,
            to_follow,
            answers,
        })
    }

    fn log_facts(&self, view: &View) -> LogFacts {
        let (cluster, member) = (&self.stopper.cluster, &self.stopper.member);
        let (log, isolations) = (view.history(), view.isolations());
        let is_unsettled = |topic| view.is_outdated_about(&Subject::of(topic, cluster, member));
        let start = log.and_then(|log| log.start_under_way(cluster));
        LogFacts {
            is_dead: log.map(|log| log.tombstoned(cluster).contains(member)),
            is_life_unsettled: is_unsettled(Topic::Life),
            // A decision that has not started stops nothing.
            is_isolated: isolations.of(cluster, member).is_some()
                && isolations.returning(cluster, member).is_none(),
            is_gate_unsettled: is_unsettled(Topic::Gate),
            readmission: log.and_then(|log| readmission(log, cluster, member)),
            returns_by_start: log
                .and_then(|log| log.newest_start(cluster))
                .is_some_and(|start| start.returning.contains(member)),
            has_alarm: view.alarm().is_some(),
            is_upgrade_pending: view.is_upgrade_pending(),
            head: log.map(History::charter).zip(view.head()).map(|(charter, head)| HeadFacts {
                as_of: head.as_of(),
                skew: charter.skew,
                enough: enough(charter),
            }),
            slot: log.and_then(|log| log.cluster(cluster)?.slot()).map(|slot| SlotFacts {
                kind: slot.kind,
                is_executor: slot.executors.contains(&self.executor.name),
                is_own_start: start.is_some_and(|start| start.survivor == *member),
            }),
        }
    }

    /// Says why a member could still start on a peer statement given here, if `slot` declares members dead.
    async fn unexpired_statements(&self, view: &View, slot: &Slot) -> Option<String> {
        let history = view.history().filter(|history| history.charter().is_v2())?;
        let survivor = history.cluster(&self.executor.cluster)?.standing.survivor.as_ref()?;
        if slot.kind != Kind::DeclareDead && survivor.token != slot.token {
            return None;
        }
        let statements = Statements::new(&self.stopper.data_dir);
        match quorate_platform::blocking::run(move || statements.remaining()).await {
            Ok(Ok(remaining)) if remaining.is_zero() => None,
            Ok(Ok(_)) => Some("a peer statement given here has not expired yet".to_owned()),
            Ok(Err(why)) => Some(why.to_string()),
            Err(why) => Some(why.to_string()),
        }
    }
}

impl Memory {
    /// Returns for how long neither the slot nor an open proposal has needed `hold`.
    fn unneeded_for(
        &mut self,
        log: &LogFacts,
        hold: Option<&Hold>,
        open: Option<OpenFacts>,
    ) -> Duration {
        if hold.is_none_or(|hold| hold.stage != Stage::Holding)
            || log.slot.is_some_and(|slot| slot.kind == Kind::DeclareDead)
            || open.is_some_and(|open| open.cites_hold || open.start.is_some())
        {
            self.unneeded = None;
        } else if open.is_some() {
            self.unneeded.get_or_insert_with(Instant::now);
        }
        self.unneeded.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
