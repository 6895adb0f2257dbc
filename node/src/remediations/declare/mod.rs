//! `declare-dead`, and the first and the cold start: one survivor goes on alone, once.
//!
//! ```text
//! checks ─► stop ─► copy ─► stage ─► silence ─► before ─► permission ─► start ─► after ─► verdict ─► rollback
//! ```
//!
//! * Nothing is stopped before every check has passed again, and the copy fits into its space and time. [`keep`] decides
//!   what that copy covers.
//! * The others are asked again after the stop and the copy, because a member may have come back meanwhile.
//! * The gate takes the one permission (*one-survivor*). Data that was prepared for a start alone could found a
//!   second cluster by itself, so it is taken back unless the gate has done that.
//! * A crash repeats no step. The executor only measures, and a survivor that has not started by then never
//!   starts under this decision.
//! * The verdict rests on a new measurement, and never on the answer of a step.
//!
//! A system supplies the primitives of [`StartAlone`](quorate_member::primitive::alone::StartAlone). The [`Declaration`] joins
//! them with the host, and with one request in [`survivor`]. The procedure is in [`checks`], [`steps`], [`verdict`]
//! and [`old_data`]. [`restore`] has what differs for a start on a backup, and [`rehearsal`] runs it on a copy.
//!
//! Only one member starts on the chosen data, even if several hold it. That costs a transfer for each of the
//! others, but starting them together would be unsafe:
//!
//! * A history and a position do not show that two stores are equal, and etcd forms a quorum of different snapshots
//!   without noticing.
//! * Each of etcd's stores would need the same raise of its revision before any of them runs. A crash between two
//!   hosts would leave them different, and one executor cannot roll both back.

mod adapter;
mod checks;
mod harmed;
mod keep;
pub(crate) mod lineage;
mod old_data;
pub(crate) mod rehearsal;
mod reseat;
mod restore;
mod steps;
mod survivor;
mod verdict;

pub(crate) use self::adapter::Declaration;
pub(crate) use self::keep::check_copy_param;
pub(crate) use self::restore::Restores;
