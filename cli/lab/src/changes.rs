//! Overwrites and deletes, and how a member's rows show which of them it holds.
//!
//! Each has a number of its own, like the write of a new key, so the checker counts all writes alike.

use std::collections::{BTreeMap, BTreeSet};

/// The value of a row that was overwritten.
const OVERWRITTEN: &str = "2";

/// A write to an existing row. No row gets more than one.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    Overwrite {
        row: u64,
    },
    /// A deleted row looks like one that never arrived. `witness` tells them apart: it is a write that
    /// the same member acknowledged between the two.
    Delete {
        row: u64,
        witness: u64,
    },
}

/// Returns the writes that a member holds, given the output of `[test] read` and all attempted `changes`
/// by their numbers. The error is a line that names no row.
pub(super) fn held<'a>(
    rows: &'a str,
    changes: &BTreeMap<u64, Change>,
) -> Result<BTreeSet<u64>, &'a str> {
    let (mut held, mut overwritten) = (BTreeSet::new(), BTreeSet::new());
    for line in rows.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (key, value) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let key: u64 = key.parse().map_err(|_| line)?;
        match value.trim() {
            "" => {}
            OVERWRITTEN => overwritten.extend([key]),
            _ => return Err(line),
        }
        held.insert(key);
    }
    for (number, change) in changes {
        match *change {
            Change::Overwrite { row } if overwritten.contains(&row) => held.extend([*number]),
            Change::Delete { row, witness } if held.contains(&witness) && !held.contains(&row) => {
                held.extend([row, *number]);
            }
            Change::Overwrite { .. } | Change::Delete { .. } => {}
        }
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_value_and_a_row_that_is_back_are_lost_writes() {
        let changes = BTreeMap::from([
            (3, Change::Overwrite { row: 2 }),
            (4, Change::Delete { row: 1, witness: 3 }),
        ]);
        for (last, rows) in (0_u64..).zip(["", "1 ", "1\n2", "1\n2 2", "2\t2\n"]) {
            assert_eq!(held(rows, &changes), Ok((1..=last).collect()), "{rows:?}");
        }
        assert_eq!(held("2", &changes), Ok([2].into()));
    }

    #[test]
    fn a_line_that_names_no_row_is_refused() {
        for line in ["id", "3 rows"] {
            assert_eq!(held(line, &BTreeMap::new()), Err(line));
        }
    }
}
