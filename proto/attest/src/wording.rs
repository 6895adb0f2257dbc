//! The decoder of sentences that stand in signed leaves, records, holds and plans.
//!
//! Those formats have no field for these causes, and what is stored cannot be rewritten. Only this
//! module reads such text; all other code branches on the values that it returns. The tests below
//! freeze the sentences.
//!
//! Give a new cause a type or a field, never a sentence here.

use crate::id::Digest;

/// The reason why an incident's file has no record of an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingRecord {
    /// The report names no record.
    NoneNamed,
    /// The record is lost, and an operator has signed that off.
    Lost,
}

impl MissingRecord {
    /// Returns the reason that `text` states, or `None` for any other text.
    pub fn decode(text: &str) -> Option<Self> {
        [Self::NoneNamed, Self::Lost].into_iter().find(|reason| text == reason.sentence())
    }

    /// Returns the released sentence.
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::NoneNamed => "the signed report names no record",
            Self::Lost => "no coordinator holds it, and an operator closes without it",
        }
    }
}

/// The start of the list of checks at the end of the reason that closes an incident.
pub(crate) const SIGN_OFF: &str = "(signed off: ";

/// The checks that the signed reason of a close signs off.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SignOff<'a> {
    Only(Vec<&'a str>),
    AllBut(Vec<&'a str>),
}

impl<'a> SignOff<'a> {
    pub(crate) fn decode(reason: &'a str) -> Self {
        let list = reason.strip_suffix(')').and_then(|rest| rest.rsplit_once(SIGN_OFF));
        let names: Vec<&str> =
            list.map(|(_, names)| names.split(' ').collect()).unwrap_or_default();
        match names.as_slice() {
            ["all", "but", except @ ..] => Self::AllBut(except.to_vec()),
            ["all", _, "checks"] => Self::AllBut(Vec::new()),
            _ => Self::Only(names),
        }
    }
}

/// The start of a record's note that holds measurements.
pub(crate) const SAMPLE_NOTE: &str = "measured at ";

/// Returns whether a record's `note` holds measurements, and not an adapter's remark.
pub fn is_sample(note: &str) -> bool {
    note.starts_with(SAMPLE_NOTE)
}

/// The start of the stored reason of a hold for a first or cold start. A digest follows.
pub const START_HOLD: &str = "cluster start ";

/// Returns the digest that a start cites, if `reason` belongs to a hold for that start.
pub fn start_of_hold(reason: &str) -> Option<Digest> {
    reason.strip_prefix(START_HOLD)?.parse().ok()
}

/// The end of the request for a permit, which a gate prints to its member's log.
pub const PERMIT_REQUEST_END: &str = "FIRST.permit SECOND.permit";

/// Returns `log` up to the end of a gate's request for a permit, if it has one.
pub fn permit_request(log: &str) -> Option<&str> {
    log.get(..log.find(PERMIT_REQUEST_END)? + PERMIT_REQUEST_END.len())
}

/// The text that a recovery plan stores for an agent whose address is unknown.
pub const NO_AGENT_ADDRESS: &str =
    "its address is unknown; add --agent ID=HOST:PORT or --agent-state FILE";

/// Returns why an agent was not heard, without any advice to name it by an option.
pub fn without_agent_options(why: &str) -> &str {
    why.split_once("; add --agent").map_or(why, |(cause, _)| cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentences_of_an_incident_are_frozen() {
        for (reason, text) in [
            (MissingRecord::NoneNamed, "the signed report names no record"),
            (MissingRecord::Lost, "no coordinator holds it, and an operator closes without it"),
        ] {
            assert_eq!(MissingRecord::decode(text), Some(reason));
            assert_eq!(MissingRecord::decode(&format!("{text}.")), None);
        }
        for (reason, checks) in [
            ("repaired (signed off: a b)", SignOff::Only(vec!["a", "b"])),
            ("repaired (signed off: all but a)", SignOff::AllBut(vec!["a"])),
            ("repaired (signed off: all 9 checks)", SignOff::AllBut(Vec::new())),
            ("(signed off: a) repaired", SignOff::Only(Vec::new())),
        ] {
            assert_eq!(SignOff::decode(reason), checks);
        }
        assert_eq!(SAMPLE_NOTE, "measured at ");
        assert!(is_sample("measured at 9 times") && !is_sample("it was measured at once"));
    }

    #[test]
    fn the_sentences_in_holds_logs_and_plans_are_frozen() {
        let digest = Digest::of(b"start");
        assert_eq!(start_of_hold(&format!("cluster start {digest}")), Some(digest));
        assert_eq!(start_of_hold("cluster start failed"), None);

        assert_eq!(PERMIT_REQUEST_END, "FIRST.permit SECOND.permit");
        let request = "gate: n1 waits\n  quorate permit apply FIRST.permit SECOND.permit";
        assert_eq!(permit_request(&format!("{request}\ngate: n2 is silent")), Some(request));
        assert_eq!(permit_request("gate: n1 waits"), None);

        let stored = "its address is unknown; add --agent ID=HOST:PORT or --agent-state FILE";
        assert_eq!(NO_AGENT_ADDRESS, stored);
        assert_eq!(without_agent_options(stored), "its address is unknown");
        assert_eq!(without_agent_options("no answer; start it"), "no answer; start it");
    }
}
