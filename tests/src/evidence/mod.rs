//! Collects the checks' results and generates the tables of `docs/explanation/testing.md` and `tests/README.md`.
//!
//! A check prints `evidence NAME: FIGURES`. The program `evidence` finds these lines in its input,
//! keeps the newest of each name in `tests/evidence.txt`, and writes the tables.

pub mod rows;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use rows::{MEASURES, ROWS};

/// The prefix of a result.
const MARK: &str = "evidence ";
/// The markers around the generated part of the page.
const BEGIN: &str = "<!-- written by `cargo run -p quorate-tests --bin evidence` -->";
const END: &str = "<!-- end of what is written -->";

/// The newest figures by the name of their check.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Evidence(BTreeMap<String, String>);

impl Evidence {
    /// Reads the results in `output` and appends `of`, their commit and date, if given. A later
    /// result replaces an earlier one of its name, and unknown names are ignored.
    pub fn read(&mut self, output: &str, of: Option<&str>) {
        for line in output.lines() {
            let measured = line.split_once(MARK).and_then(|(_, said)| said.split_once(": "));
            if let Some((name, figures)) = measured.filter(|(name, _)| is_known(name)) {
                let of = of.map(|of| format!(" ({of})")).unwrap_or_default();
                self.0.insert(name.to_owned(), format!("{}{of}", figures.trim()));
            }
        }
    }

    /// Returns the content of `tests/evidence.txt`.
    #[must_use]
    pub fn lines(&self) -> String {
        self.0.iter().map(|(name, figures)| format!("{MARK}{name}: {figures}\n")).collect()
    }

    /// Returns `page` with a regenerated table of results.
    pub fn write_into(&self, page: &str) -> Result<String, &'static str> {
        between_marks(page, &self.table())
    }

    /// Returns `page` with a regenerated table of each guarantee's tests.
    pub fn write_coverage_into(&self, page: &str) -> Result<String, &'static str> {
        between_marks(page, &self.coverage())
    }

    /// Returns a check's figures, and the commit and date at which they were measured.
    fn result(&self, name: &str) -> (&str, Option<&str>) {
        let line = self.0.get(name).map_or("not measured", String::as_str);
        let dated = line.strip_suffix(')').and_then(|line| line.rsplit_once(" ("));
        dated.map_or((line, None), |(figures, commit)| (figures, Some(commit)))
    }

    fn table(&self) -> String {
        let mut text = String::from("\n| check | result | command | commit |\n|---|---|---|---|\n");
        for (name, command) in MEASURES {
            let (figures, measured) = self.result(name);
            let commit = measured.and_then(|it| it.split(',').next()).unwrap_or("none");
            let _ = writeln!(text, "| *{name}* | {figures} | `{command}` | {commit} |");
        }
        text
    }

    fn coverage(&self) -> String {
        let mut text = String::from("\n");
        text.push_str("| guarantee | faults | tests | checks | mutants |\n|---|---|---|---|---|\n");
        for row in ROWS {
            let tests: Vec<_> = row.tests.iter().map(|test| format!("`{test}`")).collect();
            let (tests, checks) = (tests.join(" · "), row.measures.join(", "));
            let (guarantee, faults) = (row.guarantee, row.faults);
            let (mutants, _) = self.result(&format!("mutants/{guarantee}"));
            let _ =
                writeln!(text, "| **{guarantee}** | {faults} | {tests} | {checks} | {mutants} |");
        }
        text
    }
}

fn between_marks(page: &str, text: &str) -> Result<String, &'static str> {
    let (before, rest) = page.split_once(BEGIN).ok_or("the page has no first mark")?;
    let (_, after) = rest.split_once(END).ok_or("the page has no second mark")?;
    Ok(format!("{before}{BEGIN}\n{text}\n{END}{after}"))
}

fn is_known(name: &str) -> bool {
    let of_a_guarantee = name.strip_prefix("mutants/");
    MEASURES.iter().any(|(measure, _)| *measure == name)
        || ROWS.iter().any(|row| Some(row.guarantee) == of_a_guarantee)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str) -> String {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../");
        std::fs::read_to_string(format!("{root}{path}")).expect(path)
    }

    fn kept() -> Evidence {
        let mut evidence = Evidence::default();
        evidence.read(&file("tests/evidence.txt"), None);
        evidence
    }

    #[test]
    fn the_testing_page_matches_the_recorded_results() {
        let page = file("docs/explanation/testing.md");
        let written = kept().write_into(&page).expect("marks");
        assert!(page == written, "run: cargo run -p quorate-tests --bin evidence < /dev/null");
        let list = file("tests/README.md");
        let written = kept().write_coverage_into(&list).expect("marks");
        assert!(list == written, "run: cargo run -p quorate-tests --bin evidence < /dev/null");
    }

    #[test]
    fn every_row_names_only_known_measurements() {
        for name in ROWS.iter().flat_map(|row| row.measures) {
            assert!(is_known(name), "{name}");
        }
    }

    #[test]
    fn the_latest_result_of_a_measurement_replaces_earlier_ones() {
        let mut evidence = Evidence::default();
        let first = "test at_any_write ... evidence simulation: 1 seed\nevidence nobody: 3\n";
        evidence.read(first, None);
        let second = "evidence simulation: 2 seeds\nno evidence of anything\n";
        evidence.read(second, Some("abc1234, 2026-12-22"));
        let kept = "evidence simulation: 2 seeds (abc1234, 2026-12-22)\n";
        assert_eq!(evidence.lines(), kept);
        evidence.read(kept, None);
        assert_eq!(evidence.lines(), kept, "kept lines stay as they are");
    }

    #[test]
    fn each_result_names_the_commit_that_produced_it() {
        let mut evidence = Evidence::default();
        evidence.read("evidence fuzz: 13 targets, 0 crashes", Some("abc1234, 2026-12-22"));
        let table = evidence.table();
        let row = "| *fuzz* | 13 targets, 0 crashes | `.ci/nightly fuzz` | abc1234 |";
        assert!(table.contains(row), "{table}");
        assert!(table.contains("| *simulation* | not measured |"), "{table}");
    }
}
