//! The executor's last look at the whole cluster, before it claims a decision (*no-harm*, *last-copy*).

use quorate_attest::history::Orders;
use quorate_attest::mutant;
use quorate_attest::preflight::{self, AcceptedLoss, Loss, PreflightFailure};
use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use tokio::sync::watch;

use super::act::PrepareError;
use super::preflight::{Discard, Forecast, adds_no_writer};
use super::verdict::{Baseline, ended_by};
use super::{Executor, VerifiedDecision};
use crate::action::{Adapter, Prepared, measure_preflight};
use crate::reading::Readings;

impl Executor {
    /// Returns the access to the cluster's readings. Outside a running agent it lacks the own member's.
    pub(super) fn readings(&self) -> Readings {
        self.adapters.agent().readings().cloned().unwrap_or_else(|| Readings {
            name: self.name.clone(),
            cluster: self.cluster.clone(),
            quorum: self.quorum.clone(),
            view: self.view.clone(),
            clock: self.clock.clone(),
            memory: watch::channel(Default::default()).1,
        })
    }

    /// Adds the cluster's state to the witness, and checks that the action stays within the voted loss
    /// and adds no writer.
    pub(super) async fn check_cluster(
        &self,
        order: &VerifiedDecision,
        adapter: &dyn Adapter,
        prepared: &mut Prepared,
    ) -> Result<(), PrepareError> {
        let (view, readings) = (self.view.borrow().clone(), self.readings());
        let Some(history) = view.history().filter(|_| order.orders == Orders::Action) else {
            return Ok(());
        };
        let (charter, proposal) = (history.charter(), &order.decision().proposal);
        let Some(own) = charter.agent(&self.name).map(|line| &line.member) else { return Ok(()) };
        let discard = Discard::of(charter, proposal, own);
        let is_binding = preflight::is_required(charter, proposal);
        let has_readings = self.adapters.reader().is_some() || readings.own().is_some();
        if !(has_readings || is_binding && discard.is_some()) || prepared.why_not().is_some() {
            return Ok(());
        }
        let mut measured = None;
        if discard.is_some() {
            let Prepared { action, plan, .. } = &*prepared;
            measured =
                Some(measure_preflight(adapter, action, plan, self.deadlines.measure).await?);
        }
        let mut all = match readings.fetch(history).await {
            Ok(all) => all,
            Err(_) if discard.is_none() => return Ok(()),
            Err(why) => {
                return Err(PrepareError::Waits(format!("cannot check the data loss: {why}")));
            }
        };
        let forecast = discard.as_ref().zip(measured).map(|(discard, measured)| {
            Forecast::of((discard, proposal, own), &measured, (&mut all, &readings))
        });
        if let Some((forecast, discard)) = forecast.as_ref().zip(discard.as_ref()) {
            // A binding preflight has judged what is unknown; a host may have been powered off since.
            let loss =
                Loss { has_unknown: forecast.loss.has_unknown && !is_binding, ..forecast.loss };
            let accepted = AcceptedLoss::of(proposal);
            // A charter of version 1 has no way to accept a loss.
            if charter.is_v2() && !accepted.covers(loss) && !mutant::is("loss-unchecked-at-start") {
                let other = match discard {
                    _ if proposal.single("backup").is_some() => "a newer backup",
                    Discard::Declaration(_) => "another survivor",
                    Discard::Promotion => {
                        "a standby that has caught up; an unisolate-member brings a stopped primary back"
                    }
                    Discard::Replacement => "a resync from the member that holds the data",
                };
                let loss = forecast.loss;
                return Err(PrepareError::Never(format!(
                    "{}; propose it again with --accept-loss {loss}, or with {other}",
                    PreflightFailure::Loss { loss, accepted }
                )));
            }
            prepared.preconditions.extend(forecast.one_writer.clone());
        }
        // Only a disk tells the role in which a member would start again.
        let disk = all.of(own).filter(|note| note.source == Source::Disk);
        if let Some(disk) = disk.filter(|_| proposal.kind == Kind::Restart) {
            prepared.preconditions.extend(adds_no_writer(&all, own, &disk.reading));
        }
        let ended = ended_by(charter, proposal, &order.action);
        let baseline = Baseline::of(all, (&readings, &ended), forecast);
        prepared.witness = baseline.add_to(std::mem::take(&mut prepared.witness));
        Ok(())
    }
}
