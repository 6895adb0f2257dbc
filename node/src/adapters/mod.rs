//! The built-in implementations of [`Adapter`], and the registry that builds them from the
//! configuration. [`crate::action`] states what every adapter must do.

mod address_ban;
mod agent_state;
mod ban;
mod ban_list;
mod carriers;
mod child;
mod command;
mod copies;
pub mod data;
mod drill;
mod etcd;
mod evidence;
mod exec;
mod failover;
mod forensic;
mod forgery;
mod guarded;
mod host_care;
mod http;
mod inferadb_ledger;
mod measurements;
mod modes;
mod named;
mod neo;
mod nftables;
mod nip86;
mod nostr;
mod nostream;
mod orphan;
mod process;
mod qfs;
mod readmit;
mod registry;
pub(crate) mod rehearsal;
mod remains;
mod restart;
mod revoke_key;
mod service;
mod setban;
mod startup;
mod survivor;
mod systemd;
mod systemd_bus;
mod systemd_unit;
pub(crate) mod undo_timer;

pub use self::carriers::Adapters;
pub use self::etcd::{EtcdAdapter, EtcdConfig, EtcdConfigInvalid};
pub(crate) use self::evidence::EvidenceTable;
pub use self::evidence::{EvidenceCheck, Offence};
pub use self::exec::{ExecAdapter, ExecConfig, UnknownKind};
pub(crate) use self::host_care::cleans_disks;
pub(crate) use self::measurements::{Asked, measure_by_command};
pub use self::neo::NeoGoConfig;
pub use self::orphan::kill_orphans;
pub use self::process::ProcessAdapter;
pub use self::readmit::ReadmitAdapter;
pub use self::registry::{
    AdapterConfigError, Site, Table, build, carrier_of, carriers_of, is_out_of_reach,
};
pub(crate) use self::registry::{AgentSettings, build_for};
pub(crate) use self::remains::Remains;
pub use self::undo_timer::run_undo_timer;

// Released paths.
pub use crate::action::{
    Action, Adapter, Carrier, Description, Execution, Finding, Held, Observation, Order, Parameter,
    Parameters, Precondition, PrepareRefused, Prepared, Verdict,
};
pub use crate::host::{Found, ProcessConfig, Running, Supervisor, SupervisorError, process_marker};
