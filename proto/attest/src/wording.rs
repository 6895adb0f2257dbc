//! The decoder of released sentences.
//!
//! Some causes travel as text, because a released signature, message or file has no field for them.
//! Only this module reads such text; all other code branches on the values that it returns. Older
//! programs write and read the same sentences, so the tests below freeze them.
//!
//! Give a new cause a type or a field, never a sentence here.

mod first_step;

use std::fmt::{self, Display, Formatter};

pub use self::first_step::FirstStep;

/// The reason why a member's disk gives no reading.
///
/// A reader's error carries the first two, and the problem of a signed reading the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskProblem {
    /// The system's data cannot be read from a disk at all. Details may follow.
    Unsupported,
    /// The disk can be read only once the member has stopped. Details may follow.
    InUse,
    /// The member has stopped, and its agent is still reading the disk.
    Pending,
    /// The member has stopped, and reading the disk failed. Details may follow.
    Unreadable,
    /// The member has stopped, and its disk is empty although it held data.
    DataGone,
}

impl DiskProblem {
    /// Returns the problem that `text` states, or `None` for any other text.
    pub fn decode(text: &str) -> Option<Self> {
        let all = [Self::Unsupported, Self::InUse, Self::Pending, Self::Unreadable, Self::DataGone];
        all.into_iter().find(|problem| match problem {
            Self::Unsupported | Self::InUse | Self::Unreadable => {
                text.starts_with(problem.sentence())
            }
            Self::Pending | Self::DataGone => text == problem.sentence(),
        })
    }

    /// Returns the released sentence, which is also what `Display` writes.
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Unsupported => "this system's data cannot be read while it is stopped",
            Self::InUse => "the running member holds its data",
            Self::Pending => "it is stopped, and its disk is being read",
            Self::Unreadable => "it is stopped, and its disk cannot be read",
            Self::DataGone => "its data is gone; check that its volume is mounted",
        }
    }
}

impl Display for DiskProblem {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.sentence())
    }
}

/// The start of the problem of a running member that waits to be added to its cluster.
pub const NOT_ADDED: &str = "it has not been added";

/// Returns whether a reading's `problem` says that the member waits to be added to its cluster.
pub fn is_not_added(problem: &str) -> bool {
    problem.starts_with(NOT_ADDED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problems_of_a_reading_are_frozen() {
        use DiskProblem::{DataGone, InUse, Pending, Unreadable, Unsupported};
        for (problem, text, takes_details) in [
            (Unsupported, "this system's data cannot be read while it is stopped", true),
            (InUse, "the running member holds its data", true),
            (Pending, "it is stopped, and its disk is being read", false),
            (Unreadable, "it is stopped, and its disk cannot be read", true),
            (DataGone, "its data is gone; check that its volume is mounted", false),
        ] {
            assert_eq!(problem.to_string(), text);
            assert_eq!(DiskProblem::decode(text), Some(problem));
            let detailed = DiskProblem::decode(&format!("{text}: details"));
            assert_eq!(detailed, takes_details.then_some(problem), "{text}");
            assert_eq!(DiskProblem::decode(&format!("n1: {text}")), None);
        }
        assert_eq!(DiskProblem::decode("it is stopped"), None);
        assert_eq!(NOT_ADDED, "it has not been added");
        assert!(is_not_added("it has not been added; rejoin it"));
        assert!(!is_not_added("it has not been started"));
    }
}
