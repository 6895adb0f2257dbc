//! Brings the charter in line with the file: who is new, what differs, and what a newcomer then gets.
//!
//! * The same file, charter and requests give every operator the same text, so their signatures add up
//!   without anybody passing a draft on.
//! * A request contributes only keys. Names, addresses, parties and rights are the operator's file's.
//! * A key that has left the charter never returns, so an outdated file undoes no rotation.
//! * A grant holds nothing secret, and posting it again does no harm.

mod applicants;
mod deliver;
mod difference;
mod export;
mod record;
mod seat;
mod signatures;
mod sinks;
mod values;

pub use self::applicants::{Applicant, applicants};
pub(crate) use self::applicants::{among, knock};
pub(crate) use self::deliver::grant_file;
pub use self::deliver::{Delivered, Delivery};
pub use self::difference::{Difference, admit, difference};
pub use self::export::{Exported, export};
pub(crate) use self::record::recorded_agents;
pub use self::seat::{Seat, authority_folder, folders};
pub(crate) use self::signatures::differing;

#[cfg(test)]
mod tests;
