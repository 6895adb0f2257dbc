//! The registry, which builds an agent's adapters from its configuration, and the set that results.
//! [`crate::action`] states what every adapter must do.

mod carriers;
mod evidence;
mod measurements;
mod registry;
pub(crate) mod rehearsal;

pub use self::carriers::Adapters;
pub use self::evidence::EvidenceCheck;
pub(crate) use self::evidence::OFFENCES_FILE;
pub(crate) use self::measurements::{AdapterGroup, measure_by_command};
pub(crate) use self::registry::build_for;
pub use self::registry::{build, carrier_of, carriers_of, is_out_of_reach, unknown_adapter};
pub use crate::host::orphan::kill_orphans;
pub use crate::remediations::ban::evidence::Offence;
pub use crate::remediations::data;
pub use crate::remediations::declare::readmit::ReadmitAdapter;
pub use crate::remediations::declare::readmit::seat_conditions;
pub use crate::remediations::external::exec::{ExecAdapter, ExecConfig, UnknownKind};
pub use crate::remediations::restart::process::ProcessAdapter;
pub use crate::toolkit::table::{AdapterConfigError, Site, Table};
pub use crate::toolkit::undo_timer::run_undo_timer;
