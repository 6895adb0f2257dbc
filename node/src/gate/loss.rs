//! The question what a start or a stop on this host would lose (*last-copy*).
//!
//! The agent answers it, because it also has the other agents' readings and knows what a vote has
//! accepted. Without an agent, the gate asks the members itself.

use std::io;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::health::{MemberCondition, Trouble, cause};
use quorate_attest::reading::{ClusterReadings, Reading, Role, Source};
use quorate_attest::remediation::Touch;
use quorate_attest::shell;
use quorate_member::footprint;
use quorate_member::primitive::{DiskRead, Precondition, Unsaved};
use quorate_systems as systems;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::ask::{ask_loss, within_time};
use super::disk::as_owner;
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::reading::{Forecast, MemberMemory};
use crate::state::shut_out::ShutOut;

/// The name of the check that a stop or a start loses no data.
pub(crate) const KEEPS_DATA: &str = "restart-keeps-data";
/// The name of the check that a member which is stopped could start again.
const CAN_START: &str = "can-start";
/// The time that the members get to answer. With [`FETCH_MAX`] it is shorter than a conversation.
const READ_MAX: Duration = Duration::from_secs(2);
/// The longest delay of a start by coordinators that do not answer.
const FETCH_MAX: Duration = Duration::from_secs(1);

/// The refusal of a start or a stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{check}: {fact}")]
pub struct HeldBack {
    /// The name of the check that has failed.
    pub check: String,
    /// The loss and its cause.
    pub fact: String,
    /// The step that keeps the data.
    pub cure: String,
    /// The command with which operators give the data up, if a vote can.
    pub vote: Option<String>,
}

impl HeldBack {
    fn new(names: (&ClusterId, &MemberId), forecast: &Forecast, unsaved: Unsaved) -> Self {
        let vote = shell::quorate("restart")
            .argument(names.1)
            .option("--cluster", names.0)
            .option("--accept-loss", forecast.to_accept(&unsaved))
            .option("--reason", "lost");
        let fact = format!("{}, so the data loss would be {}", unsaved.cause, forecast.loss);
        Self { check: KEEPS_DATA.to_owned(), fact, cure: unsaved.cure, vote: Some(vote.into()) }
    }

    fn unknown(why: &str) -> Self {
        let fact = format!("its data loss is unknown: {why}");
        let cure = "start its agent, or wait until that answers".to_owned();
        Self { check: KEEPS_DATA.to_owned(), fact, cure, vote: None }
    }

    /// Returns both ways forward.
    #[must_use]
    pub fn next_step(&self) -> String {
        let vote = self.vote.as_ref().map(|vote| format!("; or give the data up: `{vote}`"));
        format!("{}{}", self.cure, vote.unwrap_or_default())
    }

    /// Returns it as the trouble of a stopped member.
    pub(crate) fn trouble(&self) -> Option<Trouble> {
        Trouble::new(cause::WOULD_LOSE_DATA, self.fact.as_str(), self.next_step())
    }
}

/// Returns the fault of a running member's disk, with which it may not come back from a restart.
fn disk_fault(adapters: &Adapters, touch: Touch) -> Option<Trouble> {
    let health = adapters.agent().own_health().get().filter(|_| touch == Touch::Restart)?;
    let runs = matches!(health.condition, MemberCondition::Participating | MemberCondition::Alive);
    let is_of_disk =
        |it: &Trouble| matches!(it.cause.as_str(), cause::DISK_FULL | cause::DISK_READ_ONLY);
    health.trouble.filter(|trouble| runs && is_of_disk(trouble))
}

/// Returns a failed condition if `touch` would stop a member that may not start again (*no-harm*).
pub(crate) fn can_start_again(adapters: &Adapters, touch: Touch) -> Option<Precondition> {
    let Trouble { detail, cure, .. } = disk_fault(adapters, touch)?;
    Some(Precondition::check(CAN_START, false, format!("{detail}; first {cure}")))
}

/// Reads the disk of the stopped member `own` into `all`, unless its agent has. Its host may have been
/// powered on just now.
pub(crate) async fn read_unless_current(
    adapters: &Adapters,
    (all, own): (&mut ClusterReadings, &MemberId),
    deadline: Duration,
) {
    let last = all.of(own).filter(|note| note.source == Source::Memory).cloned();
    if let Some((mut note, reader)) = last.zip(adapters.reader())
        && adapters.remains.is_member_stopped().await
        && let Ok(Ok(disk)) = timeout(deadline, reader.read_disk(DiskRead::Whole, deadline)).await
        && disk.position.is_some()
    {
        let copies = disk.copies.or(note.reading.copies);
        (note.source, note.reading) = (Source::Disk, Reading { copies, ..disk });
        all.insert(own, note);
    }
    // A run by hand since it was shut out may have waited for no other copy.
    let shut_out = adapters.agent().data_dir().ok().and_then(ShutOut::read);
    let has_run = shut_out.is_some_and(|it| it.has_run);
    if let Some(mut note) = all.of(own).filter(|_| has_run).cloned() {
        note.reading.copies = None;
        all.insert(own, note);
    }
}

/// Answers the question in the running agent. It fails while that has no verified log.
pub(crate) async fn ask_in_agent(
    adapters: &Adapters,
    touch: Touch,
) -> Result<Option<HeldBack>, &'static str> {
    if let Some(Trouble { detail, cure, .. }) = disk_fault(adapters, touch) {
        return Ok(Some(HeldBack { check: CAN_START.to_owned(), fact: detail, cure, vote: None }));
    }
    let Some(unsaved) = adapters.unsaved(touch, READ_MAX).await else { return Ok(None) };
    let (agent, view) = (adapters.agent(), adapters.agent().view());
    let unready = "the agent has no verified log yet";
    let (readings, history) = agent.readings().zip(view.history()).ok_or(unready)?;
    let own = &history.charter().agent(&readings.name).ok_or(unready)?.member;
    // A decision has changed or accepted this data, so falling behind the old mark is what was voted.
    if touch == Touch::Start && readings.known_data().is_decided {
        return Ok(None);
    }
    let fetched = timeout(FETCH_MAX, readings.fetch(history)).await.ok().and_then(Result::ok);
    // An outage of the coordinators must not become the cluster's, so the own readings have to do.
    let all = fetched.unwrap_or_else(|| readings.own_only(history));
    let known = (&all, &readings.names(history));
    let forecast =
        Forecast::of_unsaved((touch, own), &unsaved, known, |all| readings.drop_given_up(all));
    let is_accepted = |it: &Forecast| {
        touch == Touch::Start && agent.accepted_loss().is_some_and(|loss| loss.covers(it.loss))
    };
    let forecast = forecast.filter(|it| !is_accepted(it));
    Ok(forecast.map(|it| HeldBack::new((&readings.cluster, own), &it, unsaved)))
}

/// Has the question answered for a gate or a command. This call blocks.
pub(super) fn check(
    config: &Config,
    (touch, may_have_agent): (Touch, bool),
    charter: impl FnOnce() -> Charter,
    now: LogTime,
) -> Result<(), HeldBack> {
    if may_have_agent && let Ok(answer) = ask_loss(&config.data_dir, touch) {
        return answer.map_or(Ok(()), Err);
    }
    let memory = MemberMemory::load(&config.data_dir);
    if touch == Touch::Start && memory.known().is_decided {
        return Ok(());
    }
    let here = || {
        let unsaved = match read_without_agent(config, touch) {
            Ok(Some(unsaved)) => unsaved,
            Ok(None) => return Ok(None),
            Err(why) if why.kind() == io::ErrorKind::TimedOut => {
                return Ok(Some(HeldBack::unknown("the members were not read in time")));
            }
            Err(why) => return Err(why.to_string()),
        };
        let (charter, Config { cluster, member, name, .. }) = (charter(), config);
        let all = memory.alone(&charter, name, now);
        let names = (charter.origin, cluster.clone(), name.clone());
        let forecast = Forecast::of_unsaved((touch, member), &unsaved, (&all, &names), |_| {});
        Ok(forecast.map(|it| HeldBack::new((cluster, member), &it, unsaved)))
    };
    match as_owner(config, &["--loss", touch.as_str()], here) {
        Ok(answer) => answer.map_or(Ok(()), Err),
        // An unknown loss is not none. But most members lose nothing by a start or a stop, and a failed check must
        // not hold those back.
        Err(why) if may_lose(config, &memory) => Err(HeldBack::unknown(&why)),
        Err(_) => Ok(()),
    }
}

/// Returns whether the member, as it was last read, is one that a stop or a start can cost data.
fn may_lose(config: &Config, memory: &MemberMemory) -> bool {
    let Some(last) = memory.note().map(|note| &note.reading) else { return false };
    let is_lazy = last.copies == Some(0) || footprint::is_kept(&config.data_dir);
    last.role == Some(Role::Writer) && is_lazy
        || systems::profiles().any(|it| it.may_forget && config.adapter.contains_key(&*it.name))
}

fn read_without_agent(config: &Config, touch: Touch) -> io::Result<Option<Unsaved>> {
    let config = config.clone();
    within_time(move || {
        let adapters = config.adapters(&Permits::default());
        let adapters = adapters.map_err(|why| io::Error::other(why.to_string()))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(runtime.block_on(adapters.unsaved(touch, READ_MAX)))
    })
}
