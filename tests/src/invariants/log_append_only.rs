//! **log-append-only**: all coordinators hold the same bytes at each index, forever, and every cosigned head belongs to
//! that log.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding as _};
use sha2::{Digest as _, Sha256};

use super::{Event, Guarantee};

type Hash = [u8; 32];

#[derive(Debug, Default)]
pub(super) struct LogAppendOnly {
    leaves: Vec<Vec<u8>>,
    hashes: Vec<Hash>,
    roots: BTreeMap<u64, String>,
    /// The heads that were signed before any log was seen with that many leaves.
    ahead: Vec<(u64, u64, String)>,
}

impl Guarantee for LogAppendOnly {
    fn name(&self) -> &'static str {
        "log-append-only"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Applied { coordinator, index, bytes } => {
                self.applied(*coordinator, *index, bytes)
            }
            Event::Signed { coordinator, size, root } => {
                self.signed(*coordinator, *size, root.clone())
            }
            _ => Ok(()),
        }
    }
}

impl LogAppendOnly {
    fn applied(&mut self, coordinator: u64, index: u64, bytes: &[u8]) -> Result<(), String> {
        let at = usize::try_from(index).map_err(|error| error.to_string())?;
        match self.leaves.get(at) {
            Some(known) if known == bytes => Ok(()),
            Some(_) => Err(format!("coordinator {coordinator} holds another leaf {index}")),
            None if at == self.leaves.len() => {
                self.leaves.push(bytes.to_vec());
                self.hashes.push(hash(&[&[0], bytes]));
                let size = index + 1;
                let due = self.ahead.extract_if(.., |(_, of, _)| *of == size).collect::<Vec<_>>();
                due.into_iter().try_for_each(|(who, of, root)| self.signed(who, of, root))
            }
            None => Err(format!("coordinator {coordinator} has a gap before leaf {index}")),
        }
    }

    fn signed(&mut self, coordinator: u64, size: u64, root: String) -> Result<(), String> {
        let count = usize::try_from(size).map_err(|error| error.to_string())?;
        let Some(leaves) = self.hashes.get(..count) else {
            self.ahead.push((coordinator, size, root));
            return Ok(());
        };
        let own = self.roots.entry(size).or_insert_with(|| Base64::encode_string(&tree(leaves)));
        if *own == root {
            return Ok(());
        }
        Err(format!("coordinator {coordinator} signed the root {root} at size {size}, not {own}"))
    }
}

fn hash(parts: &[&[u8]]) -> Hash {
    let mut hash = Sha256::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().into()
}

/// The root over leaf hashes, by RFC 6962.
fn tree(leaves: &[Hash]) -> Hash {
    match leaves {
        [] => hash(&[]),
        [leaf] => *leaf,
        _ => {
            let (left, right) = leaves.split_at(leaves.len().next_power_of_two() / 2);
            hash(&[&[1], &tree(left), &tree(right)])
        }
    }
}
