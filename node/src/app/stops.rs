//! Finds out whether a person has stopped the own member.

use std::mem::discriminant;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::mutant;
use quorate_attest::reading::health::{Trouble, cause};
use quorate_member::host::last_run::{Ending, LastRun};
use quorate_member::host::patience;
use quorate_member::service::Manager;
use quorate_platform::blocking;

use crate::adapters::Adapters;
use crate::config::Config;
use crate::state::shut_out::ShutOut;
use crate::state::stopped;

/// The time limit of a question to the member's manager.
const ASK_MAX: Duration = Duration::from_secs(3);

/// The watch over the ends of the own member's runs.
#[derive(Clone)]
pub(super) struct Stops {
    cluster: ClusterId,
    member: MemberId,
    data_dir: PathBuf,
    adapters: Adapters,
}

impl Stops {
    pub(super) fn begin(config: &Config, adapters: &Adapters) -> Self {
        adapters.agent().set_last_run(LastRun::load(&config.data_dir));
        Self {
            cluster: config.cluster.clone(),
            member: config.member.clone(),
            data_dir: config.data_dir.clone(),
            adapters: adapters.clone(),
        }
    }

    /// Records that the member has passed its probe.
    pub(super) async fn note_answer(&self) {
        stopped::forget(&self.data_dir);
        self.adapters.agent().set_stopped_by_hand(false);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        self.remember(LastRun::Answers(now.try_into().unwrap_or(u64::MAX))).await;
    }

    /// Asks how a member that fails its probe has ended, if it has.
    pub(super) async fn examine(&self) {
        let agent = self.adapters.agent();
        self.end_run(false).await;
        let (Some(service), last) = (self.adapters.remains.service(), agent.last_run()) else {
            return;
        };
        if last == LastRun::Unwatched {
            return;
        }
        let ask = async {
            let ending = service.ending(last).await;
            let is_new = last == LastRun::Rebooted && ending == Ending::NotEnded;
            (ending, is_new && !self.adapters.remains.is_member_at_gate().await)
        };
        let Ok((ending, has_started)) = patience::timeout(ASK_MAX, ask).await else { return };
        let is_stopped = ending == Ending::Stopped && last != LastRun::Rebooted
            || self.has_given_stop_code(&service.manager, last);
        if has_started {
            self.remember(LastRun::Interrupted).await;
        } else if is_stopped && !agent.is_stopped_by_hand() && self.may_be_ordered() {
            self.remember(LastRun::Unwatched).await;
        } else {
            agent.set_stopped_by_hand(is_stopped && !mutant::is("stop-by-hand-undone"));
        }
    }

    /// Returns whether a run that has answered ended with its system's code for a requested stop. A
    /// start that fails often gives the same code.
    fn has_given_stop_code(&self, manager: &Manager, last: LastRun) -> bool {
        let Manager::Process(supervisor) = manager else { return false };
        let code = self.adapters.reader().and_then(|reader| reader.style().stop_code);
        code.zip(last.last_answer())
            .is_some_and(|(code, answered)| supervisor.exit_code(answered) == Some(code.into()))
    }

    /// Records that the member is no longer seen to answer. An agent that is killed never does this.
    pub(super) async fn end_run(&self, of_agent: bool) {
        if let LastRun::Answers(time) = self.adapters.agent().last_run() {
            self.remember(LastRun::Answered(time)).await;
        }
        let _late = patience::timeout(ASK_MAX, self.adapters.note_end(of_agent)).await;
    }

    /// Returns whether a decision or a hold may be the cause of a stop.
    fn may_be_ordered(&self) -> bool {
        self.adapters.agent().is_executing()
            || stopped::was_requested(&self.data_dir)
            || self.is_shut_out()
    }

    /// Returns whether a decision has closed the member's gate.
    pub(super) fn is_shut_out(&self) -> bool {
        let view = self.adapters.agent().view();
        view.isolations().closed_by(&self.cluster, &self.member).is_some()
            || view.history().is_some_and(|it| it.tombstoned(&self.cluster).contains(&self.member))
    }

    /// Returns the trouble of a member that has run since a decision shut it out.
    pub(super) fn run_while_shut_out(&self) -> Option<Trouble> {
        let record = self.is_shut_out().then(|| ShutOut::read(&self.data_dir))?;
        let decision = record.filter(|record| record.has_run)?.decision;
        let detail = format!("it has run after decision {decision} shut it out");
        let cure = "find what started it without its gate, and follow `quorate status`";
        Trouble::new(cause::RAN_WHILE_SHUT_OUT, detail, cure)
    }

    async fn remember(&self, last: LastRun) {
        let agent = self.adapters.agent();
        let is_new = discriminant(&agent.last_run()) != discriminant(&last);
        agent.set_last_run(last);
        if is_new {
            let data_dir = self.data_dir.clone();
            let _stopped = blocking::run(move || last.save(&data_dir)).await;
        }
    }
}
