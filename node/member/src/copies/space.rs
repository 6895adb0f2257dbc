//! The room and the time that a forensic copy needs.

use std::time::Duration;

use super::Copies;
use crate::primitive::{Precondition, Preflight};

/// The assumed speed of a forensic copy, which is written once and read twice.
const COPY_BYTES_PER_SECOND: u64 = 50 << 20;

/// Returns the time to allow for a copy of this size.
pub fn copy_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes.div_ceil(COPY_BYTES_PER_SECOND))
}

/// The bytes that a forensic copy needs and the bytes that are free for it, or the reason why none can be made.
#[derive(Debug)]
pub struct Space(Result<(u64, u64), String>);

impl Space {
    /// Measures it for `copies`.
    pub async fn of(copies: Result<Copies, String>) -> Self {
        let space =
            quorate_platform::blocking::run(move || copies?.space().map_err(|it| it.to_string()));
        Self(space.await.unwrap_or_else(|why| Err(why.to_string())))
    }

    /// Returns the bytes that the copy needs; 0 if that is unknown.
    pub fn needed(&self) -> u64 {
        self.0.as_ref().map_or(0, |(needed, _)| *needed)
    }

    /// Adds the precondition `copy-space`, and the time of the copy. A system's own figures stay.
    pub fn add_to(self, preflight: &mut Preflight) {
        let result = match self.0 {
            Ok((needed, free)) => {
                if preflight.needed_bytes.is_none() {
                    (preflight.needed_bytes, preflight.free_bytes) = (Some(needed), Some(free));
                }
                preflight.estimate = preflight.estimate.map(|time| time + copy_time(needed));
                let fact = format!("the forensic copy needs {needed} bytes, and {free} are free");
                if needed <= free {
                    Ok(fact)
                } else {
                    Err(format!("{fact}; make room in forensic_dir"))
                }
            }
            Err(why) => Err(format!(
                "{why}; the agent's user must read the data and write forensic_dir, and a system \
                 file can list an entry in not_copied"
            )),
        };
        preflight.preconditions.push(Precondition::of("copy-space", result));
    }
}
