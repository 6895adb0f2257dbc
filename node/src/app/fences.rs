//! Reads the power devices of members whose probes fail, for the fact `fenced`.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use quorate_attest::id::{Digest, MemberId};
use tokio::sync::watch;
use tokio::time::Instant;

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
pub(super) fn publish(says: &watch::Sender<Fenced>, member: &MemberId, answer: Option<Digest>) {
    says.send_if_modified(|known| match answer {
        Some(digest) => known.insert(member.clone(), digest) != answer,
        None => known.remove(member).is_some(),
    });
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
