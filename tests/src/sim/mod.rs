//! The simulation: real coordinators over a simulated network, on simulated disks and clocks.
//!
//! One seed fixes everything that happens. What runs is the product: openraft, the store, the services,
//! the signer, mutual TLS, the client. Simulated are time, sockets, disks and the people. In reading
//! order:
//!
//! * [`founding`]: keys, charter, files. [`ground`]: what a coordinator stands on; its disk tears.
//! * [`coordinator`]: a machine and the process on it. [`stage`]: what everybody shares.
//! * [`party`], [`operator`]: who calls; [`draft`]: what they propose; [`echo`]: who says it again. [`agent`]: a machine with a real
//!   agent. [`guarded`]: what it changes. [`faults`]: what goes wrong.
//! * [`liars`]: coordinators whose words pass somebody who changes them. [`old_disks`]: agents' that come back.
//! * [`undertaker`]: declares members dead. [`gates`]: whether they start. [`duty`]: who ends what does not.
//! * [`recovery`]: hosts lost for good, and the operators who get the cluster back (*progress*).
//! * [`watcher`]: reads every log all the time. [`audit`]: what must hold at the end.
//! * [`run`]: one seed from its start to its [`verdict`], on one [`course`]. [`summary`]: what many seeds found.
//!
//! No packet is lost alone: simulated TCP does not send it again, so a loss is a cut, and cuts there are.
//!
//! One seed for each process: some crates keep generators for each thread that nobody can seed again.

pub mod agent;
pub mod audit;
pub mod coordinator;
pub mod course;
pub mod draft;
pub mod duty;
pub mod echo;
pub mod faults;
pub mod founding;
pub mod gates;
pub mod ground;
pub mod guarded;
pub mod liars;
pub mod old_disks;
pub mod operator;
pub mod party;
pub mod recovery;
pub mod run;
pub mod stage;
pub mod summary;
pub mod undertaker;
pub mod verdict;
pub mod watcher;
