//! Tells operators that a peer reports this coordinator's disk as rolled back, without proof.
//!
//! The peer may be the leader, and may lie, so the event goes through this coordinator's own outbox.

use quorate_attest::{ladder::Severity, shell};
use quorate_proto::pb::v1::Alarm;

use super::{
    Notifier,
    event::{self, Topic},
    sink::Sink,
};
use crate::replica::raft::rollback::RolledBack;

const NAME: &str = "rollback-reported";

impl Notifier {
    /// Sends one event, and raises an alarm that lasts until the next start repeats the check.
    pub(crate) fn report_rollback(&self, found: &RolledBack) {
        let (own, peer, now) = (self.handle.own(), found.peer, self.handle.clock().now());
        let message = format!(
            "coordinator {peer} reports that coordinator {own} has lost {} {}; replace coordinator \
             {own} if its disk was restored from a copy, or else coordinator {peer}",
            found.what, found.theirs
        );
        tracing::error!("{message}");
        let charters = self.handle.roster().watch().borrow().clone();
        if let Some(newest) = charters.presented.or(charters.known) {
            let origin = &newest.charter.origin;
            let (name, cluster) = (format!("alarm/{NAME}/{own}"), origin.network.to_string());
            let topic = Topic { origin, name, cluster, since: now, severity: Severity::P2 };
            let list = shell::quorate("quorum list");
            let event = event::finish(event::with_cluster(topic.event(
                (event::ALARM_RAISED, &now),
                now,
                &message,
                list,
            )));
            self.send_directly(event, false, Sink::wants);
        }
        let alarm = Alarm { name: NAME.to_owned(), message, since: Some(now.into()) };
        self.rollbacks.send_modify(|all| all.push(alarm));
    }
}
