//! Models of the protocol, small enough to check every order of events.
//!
//! * [`remediation`]: from the votes to the report, with lost and duplicated messages, crashes, and restored and cloned
//!   disks.
//! * [`declaration`]: a single survivor, dead members that return, and readmission.
//! * [`recovery`]: the rules of version 2 in combination: waits, cancellation, starts without coordinators.
//! * [`hosts`]: coordinators on the members' hosts, and the return of the old majority after a recovery.
//! * [`remote`]: a survivor's suspension and abort by signed orders, with its coordinator and agent apart.
//! * [`lifecycle`]: the rules of version 3: replaced hosts, changed keys, restores, and a second choice of survivor.
//! * [`power`]: a declaration that does not wait for a host that is off, and that host's boot.
//! * [`start`]: the first start and cold starts, after which the other members come back with their data.
//! * [`adoption`]: a declaration among members that run on old and restored data, and their return by the same vote.
//! * [`data`]: emptied, rolled-back, foreign and unreadable disks. The product does not have these rules yet.
//! * [`loss`]: the loss of a start, a stop and a failover, and who may accept it.
//! * [`fence`]: fence devices that say "off" of a running host.
//! * [`watch`]: hosts without a gate, their arming and disarming, and a declaration among them.
//! * [`relist`]: a static member list that grows back, with failed rejoins and agents that follow late.
//! * [`commit`]: a dBFT validator's Commit, the freeze before its restart, and the evidence that agents withhold.
//! * [`votes`]: the two ways to approve, by measurement and by people, for many electorates.
//! * [`parties`]: organisations that do not trust each other, of which f use all their keys freely.
//!
//! A model shares no code with the product. It specifies the protocol, and the other tests check the code.
//! `tests/model/README.md` lists what it omits.

pub mod adoption;
pub mod commit;
pub mod data;
pub mod declaration;
pub mod fence;
pub mod hosts;
pub mod lifecycle;
pub mod loss;
pub mod parties;
pub mod power;
pub mod recovery;
pub mod relist;
pub mod remediation;
pub mod remote;
pub mod start;
pub mod votes;
pub mod watch;
