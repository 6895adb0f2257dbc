//! Tests the fences of members that work, and reads those of the others for the fact `fenced`.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use quorate_attest::id::{ClusterId, Digest, MemberId};
use quorate_member::host::confirmations::{Check, Standing};
use quorate_member::probe::Fence;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::observe::agent_state::AgentState;
use crate::remediations::failover::PowerProofs;
use crate::telemetry::Readings;

/// The members that are fenced, each with the digest that a declaration cites.
pub(super) type Fenced = BTreeMap<MemberId, Digest>;

/// The interval at which the newest probe is looked at.
const LOOK: Duration = Duration::from_millis(500);
/// The pause between two readings of a device.
const PAUSE: Duration = Duration::from_secs(3);
/// The time for which an answer still counts while the device is asked again, beyond the time that it took.
const ANSWER_LASTS: Duration = Duration::from_secs(10);

/// Publishes the newest answer about `member`.
fn publish(says: &watch::Sender<Fenced>, member: &MemberId, answer: Option<Digest>) {
    says.send_if_modified(|known| match answer {
        Some(digest) => known.insert(member.clone(), digest) != answer,
        None => known.remove(member).is_some(),
    });
}

/// Compares the device of `member` with that member while it runs, for ever.
pub(super) async fn test_power(member: MemberId, devices: PowerProofs) {
    loop {
        devices.test(&member).await;
        tokio::time::sleep(LOOK / 2).await;
    }
}

/// The program of a `[[fence]]` table, and the receivers of its answers.
pub(super) struct FenceProbe {
    pub(super) fence: Fence,
    pub(super) cluster: ClusterId,
    pub(super) agent: AgentState,
    /// Gets every answer.
    pub(super) cut_off: watch::Sender<Fenced>,
    /// Gets the answers that count.
    pub(super) proofs: watch::Sender<Fenced>,
}

impl FenceProbe {
    /// Runs the program until nobody reads its proofs.
    pub(super) async fn run(self, interval: Duration, timeout: Duration) -> Result<(), String> {
        let (member, checks) = (&self.fence.member, self.agent.confirmations());
        let mut tick = tokio::time::interval(interval);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (mut told, mut has_failed) = (None, false);
        let mut disputed: Option<Instant> = None;
        while !self.proofs.is_closed() {
            tick.tick().await;
            let result = self.fence.ask(timeout).await;
            if let (Err(why), false) = (&result, has_failed) {
                tracing::warn!(%member, why, "a fencing probe has failed");
            }
            has_failed = result.is_err();
            let answer = result.ok().flatten();
            let runs = self.agent.answers(member);
            if !runs {
                disputed = None;
            } else if answer.is_some() {
                // The member's probe needs some time to notice a true fence.
                let since = disputed.get_or_insert_with(Instant::now);
                if since.elapsed() > interval + timeout + ANSWER_LASTS {
                    checks.record(Check::FenceProbe, member, Standing::Contradicted);
                }
            } else if !has_failed {
                // A failure ends no dispute, or a program that often fails would escape it.
                disputed = None;
                checks.record(Check::FenceProbe, member, Standing::Confirmed);
            }
            let why =
                self.agent.check_device((&self.cluster, member), "[[fence]]", self.fence.host_key);
            let unreliable = checks.counts(Check::FenceProbe, member).map_err(|it| it.to_string());
            let why = why.and(unreliable).err().filter(|_| answer.is_some());
            if let Some(why) = why.as_ref().filter(|_| why != told) {
                tracing::warn!(%member, why, "a fencing probe's answer does not count");
            }
            publish(&self.cut_off, member, answer);
            publish(&self.proofs, member, answer.filter(|_| why.is_none()));
            told = why;
        }
        Ok(())
    }
}

/// Publishes for ever whether the host of `member` is off. The device of a working member is not asked.
pub(super) async fn watch_power(
    member: MemberId,
    devices: PowerProofs,
    probed: Readings,
    says: watch::Sender<Fenced>,
) -> Result<(), String> {
    let (mut told, mut took) = (None, Duration::ZERO);
    loop {
        if !probed.is_failing(&member) {
            told = None;
            publish(&says, &member, None);
            tokio::time::sleep(LOOK).await;
            continue;
        }
        let (asked, mut reading) = (Instant::now(), pin!(devices.read(&member)));
        let answer = match tokio::time::timeout(took + ANSWER_LASTS, &mut reading).await {
            Ok(answer) => answer,
            Err(_) => {
                publish(&says, &member, None);
                reading.await
            }
        };
        took = asked.elapsed();
        publish(&says, &member, answer.as_ref().ok().copied());
        let why = answer.err();
        if let Some(why) = why.as_ref().filter(|why| told.as_ref() != Some(*why)) {
            tracing::info!(%member, why, "the power device gives no fencing proof");
        }
        told = why;
        tokio::time::sleep(PAUSE).await;
    }
}
