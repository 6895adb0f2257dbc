//! The steps of `declare-dead` that every system with a start-alone setting shares: stop the
//! survivor, copy its data, start it once through the gate, and roll that back.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::{MemberId, ProposalId};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::action::{
    Action, Execution, Measure, MeasuredEffect, Order, PermitOffers, Precondition, Witness,
};
use crate::member::copies::Copies;
use crate::member::service::{MANAGERS, Service};
use crate::member::wait::Wait;
use crate::probe::{Presence, Probe};

/// The parameters that list the members which a declaration ends.
pub(crate) const ENDED: &[&str] = &["dead", "fenced"];
/// The timeout of one probe.
pub(crate) const PROBE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);
/// The assumed speed of a forensic copy, which is written once and read twice.
const COPY_BYTES_PER_SECOND: u64 = 50 << 20;

/// Estimates the duration of a forensic copy of `bytes`.
pub(crate) fn copy_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes.div_ceil(COPY_BYTES_PER_SECOND))
}

/// Checks that no member listed under one of `sets` accepts a connection.
pub(crate) async fn silent(
    peers: &[(MemberId, Probe)],
    action: &Action,
    sets: &[&str],
) -> Vec<Precondition> {
    silent_within(peers, action, sets, |_| PROBE).await
}

/// Like [`silent`], with the time that each member gets to accept.
pub(crate) async fn silent_within(
    peers: &[(MemberId, Probe)],
    action: &Action,
    sets: &[&str],
    limit: impl Fn(&str) -> Duration,
) -> Vec<Precondition> {
    let mut probes = JoinSet::new();
    for param in action.params.iter().filter(|param| sets.contains(&param.key.as_str())) {
        let name = param.value.to_string();
        let peer = peers.iter().find(|(member, _)| member.as_str() == name);
        let probe = peer.map(|(_, probe)| probe.clone());
        let limit = limit(&name);
        probes.spawn(async move {
            let result = match probe {
                None => Err(format!("{name} cannot be probed; add a [[peer]] table for it")),
                Some(probe) if probe.presence(limit).await == Presence::Somebody => {
                    Err(format!("{name} accepts connections; stop it first"))
                }
                Some(_) => Ok(format!("{name} does not answer")),
            };
            Precondition::of(&format!("silent-{name}"), result)
        });
    }
    let mut conditions = probes.join_all().await;
    conditions.sort_by(|one, other| one.name.cmp(&other.name));
    conditions
}

/// Checks that the agent could stop the member that `own` probes, and describes its state.
pub(crate) async fn can_stop(service: &Service, own: &Probe) -> Result<String, String> {
    service.remains.can_stop().await?;
    let running = service.running().await?;
    if running.is_none() && own.presence(PROBE).await == Presence::Somebody {
        let setting = service.command_setting();
        return Err(format!("the member answers, but no process of {setting} runs; stop it"));
    }
    Ok(running.map_or("stopped".to_owned(), |run| run.to_string()))
}

/// Waits until the started member passes its probe. `limit` names the setting that `end` comes from.
pub(crate) async fn until_healthy(
    service: &Service,
    own: &Probe,
    end: Instant,
    limit: &str,
) -> Result<(), String> {
    while !own.confirms_health(PROBE).await {
        if !service.is_starting_or_running().await {
            return Err("the process ended during its start; see its log".to_owned());
        }
        Wait::until(end, POLL).again_or(format!("its probe did not pass within {limit}")).await?;
    }
    Ok(())
}

/// The member beside this agent, as the survivor of a declaration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Survivor<'a> {
    pub(crate) service: &'a Service,
    pub(crate) copies: &'a Copies,
    pub(crate) permits: &'a PermitOffers,
}

impl Survivor<'_> {
    /// Stops the member within `grace`, copies its data and offers its gate the permission.
    ///
    /// `silent` checks after the copy that the other members are still silent. `start` starts the
    /// member and waits for it until the given instant. Returns its result and a description.
    pub(crate) async fn start_alone<T, Started: Future<Output = Result<T, String>>>(
        self,
        order: &Order,
        grace: Duration,
        silent: impl Future<Output = Vec<Precondition>>,
        start: impl FnOnce(Instant) -> Started,
    ) -> Result<(T, String), Execution> {
        let stopped = self.service.stop_within(grace).await;
        stopped.map_err(Execution::unknown)?;
        let kept = match self.copies.keep(&order.proposal, order.copy).await {
            Ok(kept) => kept,
            Err(why) => return Err(self.start_normally(order, &why.to_string()).await),
        };
        // The stop and the copy took time, in which a member may have come back.
        if let Err(why) = Precondition::require(&silent.await) {
            return Err(self.start_normally(order, &why).await);
        }
        let end = Instant::now() + order.deadline;
        let permission = match self.permits.offer(order.token, order.deadline) {
            Ok(permission) => permission,
            Err(why) => return Err(self.start_normally(order, &why.to_string()).await),
        };
        // From here on it may start alone, exactly once, whatever becomes of this process.
        let answered = start(end).await;
        match (permission.withdraw(), answered) {
            (true, Ok(alone)) => Ok((alone, format!("started alone; forensic copy {kept}"))),
            (true, Err(why)) => Err(Execution::unknown(format!("{why}; copy {kept}"))),
            (false, answered) => {
                self.kill().await;
                let why = answered.err().unwrap_or_else(|| "its gate was not asked".to_owned());
                Err(Execution::failed(format!("it did not start alone: {why}")))
            }
        }
    }

    /// Gives the permission up and starts the member as a part of its old cluster.
    async fn start_normally(self, order: &Order, why: &str) -> Execution {
        // A permission that is not armed keeps no gate closed either.
        let _not_armed = self.permits.forgo(order.token).err();
        let started = match self.service.start().await {
            Ok(()) => "started normally".to_owned(),
            Err(failure) => format!("the member is stopped: {failure}"),
        };
        Execution::failed(format!("not started alone: {why}; {started}"))
    }

    /// Kills the member because operators abandoned the declaration.
    pub(crate) async fn abandon(self) -> Execution {
        self.kill().await;
        Execution::unknown("abandoned; the member was killed")
    }

    async fn kill(self) {
        if let Err(why) = self.service.kill().await {
            tracing::error!(why, "the member cannot be stopped");
        }
    }
}

/// Stops the member and restores the forensic copy. It stays stopped: with the copy it is one
/// member of a cluster without a quorum, and operators decide whether it starts.
pub(crate) async fn put_back(
    service: Option<&Service>,
    copies: &Copies,
    order: &Order,
) -> Execution {
    let Some(service) = service else {
        return Execution::refused(format!("only {MANAGERS} could stop it"));
    };
    if let Err(why) = service.stop().await {
        return Execution::unknown(why);
    }
    match copies.put_back(&order.proposal, order.copy).await {
        Ok(digest) => Execution::applied(format!("copy {digest} is back")),
        Err(failure) => Execution::failed(failure),
    }
}

/// Verifies that the survivor is stopped and that its directory equals the forensic copy.
pub(crate) async fn verify_put_back(
    service: Option<&Service>,
    copies: &Copies,
    proposal: &ProposalId,
) -> MeasuredEffect {
    let verdict = |effect, difference: String| {
        let after = Witness::default().with("member", Measure::Unreachable);
        MeasuredEffect { effect, after, difference }
    };
    if let Some(service) = service {
        match service.running().await {
            Ok(None) => {
                if let Err(why) = service.remains.check().await {
                    return verdict(Effect::Inconclusive, why);
                }
            }
            Ok(Some(_)) => return verdict(Effect::Harmful, "the survivor still runs".to_owned()),
            Err(why) => return verdict(Effect::Inconclusive, why),
        }
    }
    match copies.is_back(proposal).await {
        Ok(true) => verdict(Effect::Effective, "stopped; the copy is back".to_owned()),
        Ok(false) => verdict(Effect::Ineffective, "the copy is not back".to_owned()),
        Err(failure) => verdict(Effect::Inconclusive, failure.to_string()),
    }
}
