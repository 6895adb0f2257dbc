//! The witness of a ban, from which a restarted agent learns its entries and the list before it.
//!
//! A list of names is kept whole, because a write that loses another entry is harmful. Addresses time
//! out by themselves, so only the target's are kept. They are resolved once, because a name may move.

use quorate_member::primitive::ban::{Entries, Listing, Naming};
use quorate_member::primitive::{Measure, Witness};

use crate::action::Prepared;

const BANNED: &str = "banned";
const ALLOWED: &str = "allowed";
/// The target's addresses.
const ADDRESSES: &str = "addresses";
/// The addresses that are banned.
const BLOCKED: &str = "blocked";

/// Returns the witness of `entries` on the list `now`.
pub(super) fn write(naming: &Naming, entries: &Entries, now: &Listing) -> Witness {
    match naming {
        Naming::Entry(_) => banned(naming, Some(&now.banned))
            .with(ALLOWED, now.allowed.as_ref().map_or(Measure::Absent, array)),
        Naming::Addresses(_) => {
            banned(naming, Some(&(entries & &now.banned))).with(ADDRESSES, words(entries))
        }
    }
}

/// Returns the one measurement of the banned entries, which is unreachable without them.
pub(super) fn banned(naming: &Naming, entries: Option<&Entries>) -> Witness {
    let (name, measure) = match naming {
        Naming::Entry(_) => (BANNED, entries.map(array)),
        Naming::Addresses(_) => (BLOCKED, entries.map(words)),
    };
    Witness::default().with(name, measure.unwrap_or(Measure::Unreachable))
}

/// Returns the target's entries, and the list before the action.
pub(super) fn read(naming: &Naming, prepared: &Prepared) -> Result<(Entries, Listing), String> {
    let value = |name| prepared.witness.get(name).value();
    match naming {
        Naming::Entry(entry) => {
            let entry = entry(prepared.action.target.as_str())?.to_owned();
            let parse = |text| serde_json::from_str(text).map_err(|_| "the witness cannot be read");
            let banned = parse(value(BANNED).unwrap_or_default())?;
            let allowed = value(ALLOWED).map(parse).transpose()?;
            Ok(([entry].into(), Listing { allowed, ..Listing::of(banned) }))
        }
        Naming::Addresses(_) => {
            let parse = |name| value(name).unwrap_or_default().split_whitespace().map(Into::into);
            Ok((parse(ADDRESSES).collect(), Listing::of(parse(BLOCKED).collect())))
        }
    }
}

/// Returns a JSON array, so that no entry can be taken for two.
fn array(entries: &Entries) -> Measure {
    Measure::Value(serde_json::Value::from_iter(entries.iter().cloned()).to_string())
}

fn words(addresses: &Entries) -> Measure {
    Measure::Value(Vec::from_iter(addresses.iter().map(String::as_str)).join(" "))
}
