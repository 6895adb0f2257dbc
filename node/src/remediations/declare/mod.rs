//! `declare-dead`, and the first and the cold start: one survivor goes on alone, once.
//!
//! ```text
//! checks ─► stage ─► stop ─► copy ─► silence ─► before ─► permission ─► start ─► after ─► verdict ─► rollback
//! ```
//!
//! * Nothing is stopped before every check has passed again, and the copy fits into its space and time.
//! * The others are asked again after the stop and the copy, because a member may have come back meanwhile.
//! * The gate takes the one permission (*one-survivor*). Data that was prepared for a start alone could found a
//!   second cluster by itself, so it is taken back unless the gate has done that.
//! * A crash repeats no step. The executor only measures, and a survivor that has not started by then never
//!   starts under this decision.
//! * The verdict rests on a new measurement, and never on the answer of a step.
//!
//! A system supplies the primitives in [`system`], and [`survivor`] joins them with the host. The procedure is in
//! [`checks`], [`steps`], [`verdict`] and [`old_data`]. [`rehearsal`] runs it on a copy.

pub(crate) mod checks;
pub(crate) mod lineage;
pub(crate) mod old_data;
pub(crate) mod rehearsal;
mod steps;
pub(crate) mod survivor;
pub(crate) mod system;
mod verdict;
