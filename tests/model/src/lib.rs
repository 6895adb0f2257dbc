//! The protocol alone, small enough for a machine to try every order of events.
//!
//! * [`remediation`]: votes, approval, slot, token, claim, start, effect, report; lost and doubled
//!   messages, crashes, restored and cloned disks.
//! * [`declaration`]: declared dead, one survivor alone, dead members that come back, re-admission.
//! * [`recovery`]: the rules of version 2 in combination: waits, cancellation, starts without coordinators.
//!
//! A model shares no code with the product: it says what the protocol is, the other tests say that the
//! code is that. `docs/explanation/model.md` tells what is left out.

pub mod declaration;
pub mod recovery;
pub mod remediation;
