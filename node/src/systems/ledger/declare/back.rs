//! Rolls back a declaration, and verifies each part separately.
//!
//! The survivor of a reseat is never touched. Any other member is left stopped for operators to
//! start. Verification looks at the process and the disk, not at the action's goal: a healthy
//! running survivor has not been rolled back, and no test write is made.

use std::fs;

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::ProposalId;
use tokio::time::Instant;

use super::super::LedgerAdapter;
use super::act::{Declaration, Method};
use super::measure::PROCESS;
use super::{Declare, Part};
use crate::action::{Execution, MeasuredEffect, Order, Prepared, Witness};
use crate::member::copies::name_of;

const UNTOUCHED: &str = "the survivor was not changed, so nothing is undone";

impl LedgerAdapter {
    /// Rolls back one part.
    pub(in super::super) async fn back(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let declared = match Declaration::of(&prepared.action) {
            Ok(declared) => declared,
            Err(why) => return Execution::refused(why),
        };
        match self.part(&declared) {
            Part::Survivor if declared.method != Method::Exec => Execution::applied(UNTOUCHED),
            Part::Survivor => declare.put_back(order).await,
            Part::Seat(_) => declare.clear_seat(order).await,
            Part::Nobody => Execution::refused("this agent did nothing"),
        }
    }

    /// Whether one part is taken back: nothing runs, and its disk is as it was before.
    pub(in super::super) async fn verify_back(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        proposal: &ProposalId,
    ) -> MeasuredEffect {
        let (effect, difference) = match Declaration::of(&prepared.action) {
            Err(why) => (Effect::Inconclusive, why.to_string()),
            Ok(declared) if declared.survivor == self.member && declared.method != Method::Exec => {
                (Effect::Effective, UNTOUCHED.to_owned())
            }
            Ok(_) if declare.runs() => (Effect::Ineffective, "the member still runs".to_owned()),
            Ok(declared) => match self.part(&declared) {
                Part::Survivor => declare.copy_is_back(proposal).await,
                Part::Seat(_) => declare.seat_is_gone(),
                Part::Nobody => (Effect::Inconclusive, "this agent has no part in it".to_owned()),
            },
        };
        let after = Witness::default().with(PROCESS, declare.process());
        MeasuredEffect { effect, after, difference }
    }
}

impl Declare {
    /// Stops the survivor and puts the forensic copy back. With the copy it is one member of a
    /// cluster that has no quorum, as it was before.
    async fn put_back(&self, order: &Order) -> Execution {
        if let Err(stopped_not) = self.stop(Instant::now() + order.deadline).await {
            return stopped_not;
        }
        match self.copies.put_back(&order.proposal, order.copy).await {
            Ok(digest) => Execution::applied(format!("copy {digest} is back")),
            Err(failure) => Execution::failed(failure),
        }
    }

    async fn copy_is_back(&self, proposal: &ProposalId) -> (Effect, String) {
        match self.copies.is_back(proposal).await {
            Ok(true) => (Effect::Effective, "stopped; the copy is back".to_owned()),
            Ok(false) => (Effect::Ineffective, "stopped; the copy is not back".to_owned()),
            Err(failure) => (Effect::Inconclusive, failure.to_string()),
        }
    }

    /// Stops the seat and moves what it had grown aside. Its gate lets it start on the empty place
    /// again, under no id that votes.
    async fn clear_seat(&self, order: &Order) -> Execution {
        if let Err(stopped_not) = self.stop(Instant::now() + order.deadline).await {
            return stopped_not;
        }
        if matches!(self.copies.data_dir.try_exists(), Ok(false)) {
            return Execution::applied("there is no seat");
        }
        let file = self.copies.data_dir.file_name().unwrap_or_default().to_string_lossy();
        let name = name_of(&order.proposal);
        let aside = self.copies.data_dir.with_file_name(format!("{file}.refuted-{name}"));
        match fs::rename(&self.copies.data_dir, &aside) {
            Ok(()) => Execution::applied(format!("moved to {}", aside.display())),
            Err(failure) => Execution::failed(failure),
        }
    }

    fn seat_is_gone(&self) -> (Effect, String) {
        match self.copies.data_dir.try_exists() {
            Ok(false) => (Effect::Effective, "stopped; the seat is empty again".to_owned()),
            Ok(true) => (Effect::Ineffective, "stopped; its directory is still there".to_owned()),
            Err(failure) => (Effect::Inconclusive, failure.to_string()),
        }
    }
}
