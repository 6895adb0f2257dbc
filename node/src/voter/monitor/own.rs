//! Publishes facts about the stopped member and fencing devices, and tracks their delivery.

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::charter::Charter;
use quorate_attest::log_time::LogTime;
use quorate_attest::watch::HostMode;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::Suspicion;

use super::{CallResult, Monitor, MonitorState, beside, candidates};
use crate::gate::grounds::report_roster;
use crate::log::quorum::Taken;
use crate::observe::own_health::needs_restart;
use crate::reading::Readings;
use crate::state::hold::{Standstill, StopDelivery, enough};
use crate::voter::observe::{Observer, add_place, facts, fit};

impl Monitor {
    /// Passes an answer of the own member to its adapter, or asks the adapter whether it is starting.
    pub(super) fn follow_startup(&self, state: &mut MonitorState, reading: Reading) {
        let Some(member) = self.adapters.member_control() else { return };
        if reading == Reading::Up {
            member.note_answer();
            state.is_starting = false;
            return;
        }
        let (tell, adapters) = (state.tell.clone(), self.adapters.clone());
        beside(async move {
            let _stopped =
                tell.send(CallResult::Starting(adapters.is_member_starting().await)).await;
        });
    }

    /// The facts to sign now. A standstill that the own probe contradicts is not among them.
    pub(super) fn own_facts(
        &self,
        state: &MonitorState,
        own: Standstill,
        now: LogTime,
    ) -> (Standstill, Vec<Fact>) {
        let mut readings = state.liveness.readings(now);
        let runs = readings.any(|(of, seen)| *of == self.member && seen == Reading::Up);
        let said = own.unless_seen(runs);
        let fenced = self.fenced.borrow().clone();
        let mut facts = facts(state.liveness.readings(now), (&self.member, said), &fenced);
        if let (Standstill::Stopped(_), Some(token)) = (said, self.adapters.agent().shut_out_by()) {
            facts.extend(FactKind::ShutOut.fact(format!("{} {token}", self.member)));
        }
        facts.extend(state.guard.fact());
        facts.extend(state.voters.facts());
        let view = self.view.borrow().clone();
        if let Some(history) = view.history() {
            if let Some(place) = &self.adapters.place {
                add_place(&mut facts, place);
            }
            if state.is_starting && !runs {
                facts.extend(FactKind::Starting.fact(&self.member));
            }
            if self.adapters.agent().is_unstarted() && !runs {
                facts.extend(FactKind::Unstarted.fact(&self.member));
            }
            if self.adapters.agent().is_stopped_by_hand() && !runs {
                facts.extend(self.stopped_by_hand());
            }
            if !runs {
                facts.extend(self.no_restart(history.charter(), now));
            }
            let is_idle = self.adapters.agent().readings().is_some_and(Readings::is_idle);
            if is_idle && runs {
                facts.extend(FactKind::Idle.fact(&self.member));
            }
            facts.extend(state.chain_facts.facts());
            if let open @ 1.. = view.differences().len() {
                facts.extend(FactKind::Unsettled.fact(open));
            }
            facts.extend(self.recovery_facts(history));
            let mode = self.adapters.agent().host_mode();
            if mode != HostMode::Armed || history.charter().is_watched(&self.cluster) {
                facts.extend(FactKind::Host.fact(format!("{} {mode}", self.member)));
            }
            // Nothing is decided for a silent agent, so one without probes still reports.
            if facts.is_empty() {
                facts.extend(FactKind::Agent.fact(format!("{} running", self.member)));
            }
            report_roster(&view, &self.cluster, &mut facts);
            let signals = self.shelf.signals();
            let addresses = self.adapters.current_addresses();
            let drills = signals.drill.iter().chain(&signals.drill_votes);
            let stall = candidates::facts(&state.found);
            let measured = signals.measured(now).iter().chain(drills).chain(&stall);
            let optional =
                addresses.iter().chain(measured).cloned().chain(state.abstentions.facts());
            facts = fit(facts, optional, &self.member, history.charter().version());
        }
        (said, facts)
    }

    /// Returns the fact that keeps automation from restarting the own member.
    fn no_restart(&self, charter: &Charter, since: LogTime) -> Option<Fact> {
        self.adapters.agent().own_health().condition().filter(|it| !needs_restart(*it))?;
        let failure =
            Suspicion { member: self.member.clone(), reading: Reading::Down, since, failures: 0 };
        let fact = FactKind::NoRestart.fact(&self.member);
        fact.filter(|_| !self.leads_to_failover(charter, &failure))
    }

    /// Returns the fact of a stop by hand, if this host can start its member.
    fn stopped_by_hand(&self) -> Option<Fact> {
        self.adapters.remains.service()?;
        FactKind::StoppedByHand.fact(&self.member)
    }

    /// Takes note of who has it; what too few have is due again. A withdrawal counts where it is durable
    /// alone: a coordinator that starts anew has forgotten what it only held, and would cosign what rests
    /// on the stop (*dead-stays-dead*).
    pub(super) fn published(&self, state: &mut MonitorState, said: Standstill, taken: Taken) {
        let (by, wanted) = match said {
            Standstill::Free | Standstill::Stopped(_) => (taken.held, 1),
            Standstill::Releasing(_) => {
                let view = self.view.borrow().clone();
                let wanted = view.history().map_or(1, |history| enough(history.charter()));
                (taken.replicated, wanted)
            }
        };
        self.tell(StopDelivery { said, heard: self.clock.now(), by });
        if by < wanted {
            state.observer = Observer::new(self.settings.freshness);
        }
    }

    /// The first answer by the most coordinators stands until something else is said: what waits for
    /// a head newer than it would else wait for ever.
    fn tell(&self, told: StopDelivery) {
        self.told.send_if_modified(|before| {
            let stands = before.is_some_and(|old| old.said == told.said && old.by >= told.by);
            if !stands {
                *before = Some(told);
            }
            !stands
        });
    }
}
