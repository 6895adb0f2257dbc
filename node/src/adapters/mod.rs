//! The registry, which builds an agent's adapters from its configuration, and the set that results.
//! [`crate::action`] states what every adapter must do.

mod evidence;
mod measurements;
mod registry;
pub(crate) mod rehearsal;
mod set;

pub use quorate_member::host::orphan::kill_orphans;
pub use quorate_member::site::Site;
pub use quorate_member::table::AdapterConfigError;

pub use self::evidence::EvidenceCheck;
pub(crate) use self::evidence::OFFENCES_FILE;
pub(crate) use self::measurements::{AdapterGroup, measure_by_command};
pub use self::registry::{build, carrier_of, carriers_of, is_out_of_reach, unknown_adapter};
pub use self::set::Adapters;
pub use crate::remediations::ban::evidence::Offence;
pub use crate::remediations::data;
pub use crate::remediations::external::exec::{ExecAdapter, UnknownKind};
pub use crate::remediations::rejoin::ReadmitAdapter;
pub use crate::remediations::rejoin::place::{replaceable_condition, seat_conditions};
pub use crate::remediations::restart::adapter::RestartAdapter;
pub use crate::remediations::restart::judge::RestartJudge;
pub use crate::remediations::run::ScriptTable;
pub use crate::remediations::system::standalone;
pub use crate::remediations::undo_timer::run_undo_timer;
