//! The executor's last look at the whole cluster, before it claims a decision (*no-harm*, *last-copy*).

use quorate_attest::history::Orders;
use quorate_attest::mutant;
use quorate_attest::preflight::{self, AcceptedLoss, Extent, Loss, PreflightFailure};
use quorate_attest::reading::Reading;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use tokio::sync::watch;

use super::act::PrepareError;
use super::preflight::start;
use super::verdict::{Baseline, ended_by};
use super::{Executor, VerifiedDecision};
use crate::action::{Adapter, Precondition, Preflight, Prepared, measure_preflight};
use crate::gate::disk::restart_condition;
use crate::reading::{Discard, Forecast, Readings, restarts_no_writer};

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

    /// Returns the reading of a disk that is otherwise read only on request, if a restart is due on it.
    async fn read_before_restart(&self, kind: Kind) -> Option<Reading> {
        let opener = self.adapters.disk_opener().filter(|_| kind == Kind::Restart)?;
        if !self.adapters.remains.is_member_stopped().await {
            return None;
        }
        opener.open_before_start().await;
        let reader = self.adapters.reader()?;
        reader.read_disk(self.deadlines.measure).await.ok()
    }

    /// Adds the cluster's state to the witness, and checks that the action stays within the voted loss
    /// and adds no writer. `measured` is the data that it keeps, if the preparation has measured that.
    pub(super) async fn check_cluster(
        &self,
        order: &VerifiedDecision,
        adapter: &dyn Adapter,
        (prepared, mut measured): (&mut Prepared, Option<Preflight>),
    ) -> Result<(), PrepareError> {
        let (view, readings) = (self.view.borrow().clone(), self.readings());
        let Some(history) = view.history().filter(|_| order.orders == Orders::Action) else {
            return Ok(());
        };
        let (charter, proposal) = (history.charter(), &order.decision().proposal);
        let Some(own) = charter.agent(&self.name).map(|line| &line.member) else { return Ok(()) };
        let discard = Discard::of(charter, proposal, own);
        let start = StartKind::of(charter, proposal);
        if let Some(kind) = start {
            start::is_supported(&self.adapters, kind).map_err(PrepareError::Never)?;
        }
        let is_binding = preflight::is_required(charter, proposal);
        let has_readings = self.adapters.reader().is_some() || readings.own().is_some();
        if !(has_readings || is_binding && discard.is_some()) || prepared.why_not().is_some() {
            return Ok(());
        }
        if discard.is_some() && measured.is_none() {
            let Prepared { action, plan, .. } = &*prepared;
            measured =
                Some(measure_preflight(adapter, action, plan, self.deadlines.measure).await?);
        }
        let disk = Box::pin(self.read_before_restart(proposal.kind)).await;
        let known_data = Box::pin(restart_condition(&self.adapters, &order.action)).await;
        prepared.preconditions.extend(known_data);
        let mut all = match readings.fetch(history).await {
            Ok(all) => all,
            Err(_) if discard.is_none() && proposal.kind != Kind::UnisolateMember => return Ok(()),
            Err(why) => {
                return Err(PrepareError::Waits(format!("cannot read the other members: {why}")));
            }
        };
        let before = start.map(|kind| (kind, all.clone()));
        let forecast = discard.as_ref().zip(measured).map(|(discard, measured)| {
            Forecast::of((discard, &order.action, own), &measured, (&mut all, &readings, history))
        });
        if let Some((forecast, discard)) = forecast.as_ref().zip(discard.as_ref()) {
            // A binding preflight has judged what is unknown; a host may have been powered off since.
            let loss =
                Loss { has_unknown: forecast.loss.has_unknown && !is_binding, ..forecast.loss };
            let accepted = AcceptedLoss::of(proposal);
            if !accepted.covers(loss) && !mutant::is("loss-unchecked-at-start") {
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
            if let Some((kind, before)) = &before {
                let own = (&forecast.kept, readings.has_run(history));
                // A reading that is missing now may arrive in a moment.
                Precondition::require(&start::conditions((proposal, *kind), own, before))
                    .map_err(PrepareError::Waits)?;
            }
        }
        let reader = (self.adapters.reader(), self.deadlines.measure);
        let one_writer = match &disk {
            Some(disk) => restarts_no_writer(&all, own, disk),
            None => readings.check_start((&order.action, own), &all, reader).await,
        };
        prepared.preconditions.extend(one_writer);
        let ended = ended_by(charter, proposal, &order.action);
        let forecast =
            forecast.or_else(|| Forecast::of_rejoin((proposal, own), (&all, &readings, history)));
        // A binding preflight has judged the moment, but a disk may have been exchanged since.
        let extent = forecast.as_ref().and_then(|it| it.extent);
        let unjudged = extent.filter(|it| *it == Extent::Unrelated || !is_binding);
        if let Some(why) = unjudged.and_then(|it| it.refusal(&proposal.param)) {
            return Err(PrepareError::Never(why));
        }
        let baseline = Baseline::of(all, (&readings, &ended), forecast);
        prepared.witness = baseline.add_to(std::mem::take(&mut prepared.witness));
        Ok(())
    }
}
