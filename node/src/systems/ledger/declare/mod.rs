//! `declare-dead` of a ledger: a minority survives, by `reseat` or by the operator's own procedure.
//!
//! ```text
//! survivor's agent: nobody else answers, no quorum, it has its data ─► copy while it runs
//!     ─► nothing is lost                                                its outcome is a leaf
//! seat's agent:     that leaf says effective ─► empty directory, marked, `node_id` in it
//!     ─► start through the gate ─► the two have a leader ─► LeaveCluster of every other dead id
//!     ─► nothing is lost, the same data on both, a new write readable on both
//! ```
//!
//! A reseat never stops the survivor, not even to roll back: version A empties its state at every
//! start. A ledger never starts as a single-node cluster. An empty voter under a dead member's id
//! gives the survivor its majority, which is safe only because the decision declares that member's
//! disk gone for ever: the voter has forgotten its votes. So the seat is part of the voted text, a
//! re-admission of that id on that host in that empty directory, and its part is an execution of
//! its own: the agent on the seat's host is the second executor of the one decision. The gate could
//! have filled the directory instead, but a gate has no claim, no `started`, no witness and no
//! verdict. The log orders the two parts: the seat's agent starts after the leaf that reports the
//! survivor intact (`execute`).
//!
//! No part is repeated after a crash: an executor that finds `started` only measures.
//!
//! | param | |
//! |--|--|
//! | `method` | `reseat`, or `exec`: the configured procedure, after stop and copy |
//! | `survivor`, `dead`, `fenced` | as everywhere |
//! | `member`, `host`, `directory` | the seat |
//! | `node-id <member> <id>` | of a dead or fenced member that is not found by its address |
//! | `height <member> <organization>/<vault>:<height>` | the last that was witnessed; what a dead one has above the survivor is the declared loss |
//!
//! [`act`]: parameters. [`measure`], [`verdict`]: witness and difference. [`conditions`] before;
//! [`survivor`], [`seat`]: the two parts. [`write`]: the test write. [`back`]: rollback.

mod act;
mod back;
mod conditions;
pub(super) mod join;
mod measure;
mod seat;
mod survivor;
mod verdict;
mod write;

use std::time::Duration;

use self::act::{Declaration, Method, Seat};
use super::LedgerAdapter;
use super::cluster::{Vault, heights};
use crate::action::{
    Action, Execution, Order, PermitOffers, Plan, PrepareRefused, Prepared, Witness,
};
use crate::host::{GateConfig, Supervisor};
use crate::member::copies::Copies;
use crate::member::stop_check::Remains;
use crate::remediations::external::exec::ExecAdapter;

/// How often a state that is waited for is looked at.
const POLL: Duration = Duration::from_millis(250);
/// How long one call may take while something is waited for.
const ASK: Duration = Duration::from_secs(4);
/// The time allowed for a membership change. The node abandons one whose caller hangs up.
const CHANGE: Duration = Duration::from_secs(20);

/// A key whose value must be the same afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) vault: Vault,
    pub(super) key: String,
}

/// The resources with which this agent executes a declaration for its own member.
#[derive(Debug)]
pub(super) struct Declare {
    pub(super) copies: Copies,
    pub(super) scratch: Vault,
    pub(super) samples: Vec<Sample>,
    pub(super) full_check: bool,
    pub(super) procedure: Option<ExecAdapter>,
    pub(super) supervisor: Supervisor,
    pub(super) remains: Remains,
    pub(super) permits: PermitOffers,
    pub(super) place: GateConfig,
}

/// Which part of a declaration is this agent's.
#[derive(Debug, Clone, Copy)]
enum Part<'a> {
    Survivor,
    Seat(&'a Seat),
    Nobody,
}

impl Declare {
    /// Lists the consequences of a prepared declaration, as the agent beside `member` sees them.
    pub(super) fn warnings(&self, action: &Action, witness: &Witness, member: &str) -> Vec<String> {
        let Some(declared) = Declaration::of(action).ok().filter(|it| it.survivor == member) else {
            return Vec::new();
        };
        let have = heights(witness, None);
        let lost = declared.heights.iter().filter_map(|((dead, vault), height)| {
            let missing = height.saturating_sub(have.get(vault).copied().unwrap_or(0));
            (missing > 0).then(|| {
                format!("{dead} had {missing} more blocks of vault {vault}; they are lost.")
            })
        });
        let method = match declared.method {
            Method::Reseat(_) => {
                format!("Do not stop or restart {member}: the seat gets its data from it.")
            }
            Method::Exec => format!(
                "{member} is stopped and copied to {} before the procedure runs.",
                self.copies.forensic_dir.display()
            ),
        };
        lost.chain([method]).collect()
    }

    /// Returns the limitations that voters should know.
    pub(super) fn gaps(&self) -> Vec<String> {
        let mut gaps = vec![
            "reseat works at version A only, where survivor and seat are most of the voters"
                .to_owned(),
            "a survivor that does not answer yields no witness, so the declaration is refused"
                .to_owned(),
            "a start that bypasses the gate is not detected: the member's unit must start it \
                 through the gate"
                .to_owned(),
        ];
        if self.samples.is_empty() {
            gaps.push(
                "no sampled reads are configured: the survivor is judged by its roots".to_owned(),
            );
        }
        if !self.full_check {
            gaps.push("CheckIntegrity only computes roots: full_check is off".to_owned());
        }
        if self.procedure.is_none() {
            gaps.push("no procedure is configured: method exec is refused".to_owned());
        }
        gaps
    }
}

impl LedgerAdapter {
    fn part<'a>(&self, declared: &'a Declaration) -> Part<'a> {
        if declared.survivor == self.member {
            return Part::Survivor;
        }
        match &declared.method {
            Method::Reseat(seat) if seat.member == self.member => Part::Seat(seat),
            Method::Reseat(_) | Method::Exec => Part::Nobody,
        }
    }

    pub(super) async fn before_declaration(
        &self,
        declare: &Declare,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let mut declared = Declaration::of(action)?;
        if declared.method == Method::Exec && declare.procedure.is_none() {
            let why = "no procedure is configured: set [adapter.inferadb-ledger.declare] procedure";
            return Err(action.refuse_param("method", why));
        }
        // The concurrent calls and those that follow them must all fit in the deadline.
        let each = deadline / 3;
        let now = self.measured(declare, &declared, each).await;
        let Some((_, survivor)) = now.survivor() else {
            let why = format!(
                "{}. If it is stopped, copy its data directory before you start it: version A \
                 empties its state at every start",
                now.cluster.silence(&declared.survivor)
            );
            return Err(PrepareRefused::NoWitness { why });
        };
        declared.find_ids(&self.nodes, survivor);
        let mut preconditions = self.before(&declared, declared.dead.iter(), &now, each).await;
        preconditions.push(declare.scratch_exists(survivor));
        if let Part::Seat(_) = self.part(&declared) {
            preconditions.extend(declare.place_is(action));
        }
        let witness = declared.record_ids(now.witness(declare));
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    pub(super) async fn carry_out(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let declared = match Declaration::prepared(prepared) {
            Ok(declared) => declared,
            Err(why) => return Execution::refused(why),
        };
        match self.part(&declared) {
            Part::Survivor => self.keep(declare, &declared, prepared, order).await,
            Part::Seat(seat) => self.seat(declare, &declared, seat, &prepared.action, order).await,
            Part::Nobody => Execution::refused(format!(
                "{} survives, this agent is beside {}",
                declared.survivor, self.member
            )),
        }
    }
}
