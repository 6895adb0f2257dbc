//! The simulation: real coordinators and agents on a simulated network, with simulated disks, clocks and operators.
//!
//! One seed determines every event. openraft, the store, the services, the signer, mutual TLS, the client, the whole
//! agent and the gate are the product's.
//!
//! * Set-up: [`genesis`] (keys and charter), [`shipped`] (defaults), [`environment`] (runtime environment) and
//!   [`stage`] (shared state).
//! * Hosts: [`coordinator`], and [`agent`] with its [`installation`] and its [`gates`].
//! * Fakes: the [`operating_system`], the [`fake_member`] with its manager, the [`guarded`] system and the [`voter`].
//! * Clients: [`party`], [`operator`], [`draft`], [`declaring_operators`] (declarations) and [`duty`], who follow the
//!   planner's `advice`.
//! * Faults: [`faults`], [`byzantine`] (Byzantine coordinators), [`replayer`] (replays), [`old_disks`] and
//!   [`recovery`] (lost hosts).
//! * Checks: [`watcher`] during a run, and [`audit`] at its end.
//! * [`run`] takes one seed and [`options`] to its [`verdict`], and [`summary`] collects many.
//! * [`lifecycle`] is another kind of run, through restores, recoveries and replaced hosts.
//! * [`disks`] is a third, in which members come back on wrong data.
//! * [`parties`] is a fourth, in which whole organisations are Byzantine.
//! * [`members`] is a fifth, in which members crash, hang, and are held and started.
//!
//! Single packets are never dropped, because simulated TCP does not retransmit; connections are cut instead. Each
//! process runs one seed, because some crates keep per-thread generators that cannot be seeded again.

mod advice;
pub mod agent;
pub mod audit;
pub mod byzantine;
pub mod coordinator;
pub mod declaring_operators;
pub mod disks;
pub mod draft;
pub mod duty;
pub mod environment;
pub mod fake_member;
pub mod faults;
pub mod gates;
pub mod genesis;
pub mod guarded;
pub mod installation;
pub mod lifecycle;
pub mod members;
pub mod old_disks;
pub mod operating_system;
pub mod operator;
pub mod options;
pub mod parties;
pub mod party;
pub mod recovery;
pub mod replayer;
pub mod run;
pub mod shipped;
pub mod stage;
pub mod summary;
pub mod verdict;
pub mod voter;
pub mod watcher;
