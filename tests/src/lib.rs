//! The harness of the whole-system tests: the real binary, real processes, real disks, real kills.
//!
//! In reading order:
//!
//! * [`binary`], [`process`], [`ports`]: the executable, one child process, where it listens.
//! * [`deployment`]: what `quorate init` wrote, with impatient agents and generous budgets
//!   ([`settings`]), started, killed and started again.
//! * [`client`]: a person or an agent of that deployment; signs and calls.
//! * [`history`]: what clients were told, `ok`, `fail` or `unknown`, to compare with the log.
//! * [`log`], [`journals`], [`disks`], [`effects`]: what really happened: the leaves of every
//!   coordinator, the agents' own journals, what a coordinator has signed, what the target counted.
//! * [`namespaces`]: machines of their own network, which can be cut from each other.
//! * [`etcd`]: real etcd members, what they hold, a client that writes all the time; [`etcd_stage`]: a
//!   deployment of them, and people with the command line.
//! * [`manual`]: the commands of a manual page, run in one shell.
//! * [`evidence`]: what the checks have measured, written into the page of the guarantees.
//! * [`invariants`]: the thirteen guarantees, each held against everything that is seen.
//! * [`scenario`]: courses of events that several tests need.
//! * [`seed`]: chance that can be repeated. [`wait`]: polls with a deadline; no test sleeps where it can look.
//! * [`liar`]: a coordinator that lies as Raft's leader, with a real coordinator's key and place.
//!   [`impostor`]: an agent that hands a certificate to whoever asks.
//! * [`sim`]: all of it in one process, with one seed. [`scenes`]: short courses of events, straight to where a
//!   guard stands. [`mutants`]: mutants, which both have to catch; [`hunt`]: until they do.
//! * [`robustness`]: real processes under drawn faults.
//! * [`wall_clock`]: a process whose clock jumps.
//!
//! A helper that cannot go on panics with the facts: it is always a failed test.

pub mod binary;
pub mod client;
pub mod deployment;
pub mod disks;
pub mod effects;
pub mod etcd;
pub mod etcd_stage;
pub mod evidence;
pub mod history;
pub mod hunt;
pub mod impostor;
pub mod invariants;
pub mod journals;
pub mod liar;
pub mod log;
pub mod manual;
pub mod mutants;
pub mod process;
pub mod robustness;
pub mod scenario;
pub mod scenes;
pub mod seed;
pub mod settings;
pub mod sim;
pub mod wall_clock;
pub mod working_copy;

pub use quorate_harness::{namespaces, ports, wait};
