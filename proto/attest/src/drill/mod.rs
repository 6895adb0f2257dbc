//! Drills: the rehearsed vote, the signed report, and the facts that publish their state.
//!
//! A drill appends nothing to the log. Its observers sign with their real keys, but under a drill
//! origin that each derives for itself. No log has that origin, so their votes authorise nothing
//! (*authority*).

mod rehearsal;
mod report;
mod standing;

pub use self::rehearsal::{Approval, Rehearsal, Votes};
pub use self::report::{DrillRefused, DrillReport, Restored};
pub use self::standing::{Last, Standing};

use crate::agent_statement::{Fact, FactKind, Observe};

/// Returns the two words of each fact with this key.
fn facts<'a>(observe: &'a Observe, key: FactKind) -> impl Iterator<Item = (&'a str, &'a str)> {
    let words = |fact: &'a Fact| Some((fact.value.as_str(), fact.extra.as_ref()?.as_str()));
    observe.facts(key).filter_map(words)
}
