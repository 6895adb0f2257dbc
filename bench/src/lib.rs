//! Benchmarks and load generator.
//!
//! What is measured is the real thing: commands of the real machine, the real store's files, the
//! real `quorate` and the real etcd as child processes. Suggested reading order:
//!
//! * [`votes`]: signed votes against etcd's puts; [`decisions`]: from the last vote to the
//!   certificate; [`failover`] and [`steady`]: when the leader dies, and when it does not;
//!   [`idle`]: what waiting costs; [`limits`]: what the machine can do at all;
//! * [`growth`]: what a long log costs; [`overload`]: what is left of the work when far too much is
//!   asked for; [`hot`] and [`instructions`]: the pure paths alone;
//! * [`recover`]: the time to bring back an etcd cluster that has lost its quorum;
//! * [`members`]: how costs grow from 20 to 200 members;
//! * [`all`]: one after the other into [`results`]; [`summary`]: what was asked, tables, plots;
//! * [`world`]: the charter and the keys of a deployment under load; [`history`]: its decisions,
//!   each from a member's death to the executor's report; [`fill`]: the same history written to the
//!   stores of several coordinators;
//! * [`deployment`], [`shape`], [`etcd`]: the processes; [`ground`]: the machines they run on;
//!   [`load`]: clients that wait for their answers; [`figures`], [`report`]: what figures are made
//!   of.

pub mod all;
pub mod binary;
pub mod decisions;
pub mod deployment;
pub mod etcd;
pub mod failover;
pub mod figures;
pub mod fill;
pub mod ground;
pub mod growth;
mod halt;
pub mod history;
pub mod hot;
pub mod idle;
pub mod instructions;
pub mod leader;
pub mod limits;
pub mod load;
pub mod members;
pub mod overload;
pub mod place;
pub mod proof;
pub mod recover;
pub mod report;
pub mod results;
pub mod shape;
pub mod steady;
pub mod summary;
pub mod texts;
pub mod votes;
pub mod world;
