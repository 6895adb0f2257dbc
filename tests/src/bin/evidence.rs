//! `evidence`: writes the checks' results into the testing page.
//!
//!     .ci/nightly 2>&1 | tee log; cargo run -p quorate-tests --bin evidence < log
//!
//! Stores the results on its standard input in `tests/evidence.txt`, with the current commit and its
//! date, and regenerates the tables of `docs/explanation/testing.md` and `tests/README.md`.

use std::fs;
use std::io::{self, Read, Write};
use std::process::Command;

use quorate_tests::evidence::Evidence;

fn main() -> io::Result<()> {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../");
    let (kept, page) =
        (format!("{root}tests/evidence.txt"), format!("{root}docs/explanation/testing.md"));
    let mut evidence = Evidence::default();
    evidence.read(&fs::read_to_string(&kept)?, None);
    let mut output = Vec::new();
    io::stdin().read_to_end(&mut output)?;
    evidence.read(&String::from_utf8_lossy(&output), Some(&checked_out(root)?));
    let written = evidence.write_into(&fs::read_to_string(&page)?).map_err(io::Error::other)?;
    fs::write(page, written)?;
    let list = format!("{root}tests/README.md");
    let written = evidence.write_coverage_into(&fs::read_to_string(&list)?);
    fs::write(list, written.map_err(io::Error::other)?)?;
    fs::write(kept, evidence.lines())?;
    io::stdout().write_all(evidence.lines().as_bytes())
}

/// Returns the current commit and its date.
fn checked_out(root: &str) -> io::Result<String> {
    let asked = Command::new("git").args(["-C", root, "log", "-1", "--format=%h, %cs"]).output()?;
    Ok(String::from_utf8_lossy(&asked.stdout).trim().to_owned())
}
