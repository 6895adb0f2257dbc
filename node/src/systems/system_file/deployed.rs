//! A deployment's copy of a system file, which the programs of release 0e8b01c2 can read too.
//!
//! They refuse a file with an unknown setting. So the copy has each later setting behind a mark that is a
//! comment to them, and that this program removes. Every line keeps its number.

use std::collections::BTreeSet;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::parse::line_at;
use super::settings::SystemFile;

const MARK: &str = "#+ ";
/// Only a file with this line has marks.
const NOTICE: &str =
    "\n# The lines that begin with #+ are in force while this line stands. Older agents skip them.";
/// `[values]`, `[relist]`, `after_start` and `before_restart` are not marked. An agent that skipped them
/// would take wrong steps, so it must refuse the file.
const LATER_KEYS: [&str; 6] =
    ["certificates", "stop_code", "cause", "limit", "directories", "probe_tls"];
const RELEASED_TEST_KEYS: [&str; 5] = ["create", "command", "setup", "write", "read"];

impl SystemFile {
    /// Returns the text for a deployment, which may have older programs.
    pub fn for_deployment(&self) -> String {
        let later = later_lines(&self.text);
        let mut marked = String::new();
        for (number, line) in (1..).zip(self.text.split_inclusive('\n')) {
            marked.extend([if later.contains(&number) { MARK } else { "" }, line]);
        }
        // In an inline table, a marked line may hold other settings too.
        let is_usable = !later.is_empty()
            && !self.text.lines().any(|line| line.starts_with(MARK.trim_end()))
            && Self::parse(&self.name, &marked).is_ok();
        if is_usable { format!("{marked}{NOTICE}\n") } else { self.text.clone() }
    }
}

/// Undoes [`SystemFile::for_deployment`].
pub(super) fn unmarked(text: String) -> String {
    let Some((before, after)) = text.split_once(NOTICE) else { return text };
    let rest = if after.trim().is_empty() { String::new() } else { format!("\n{after}") };
    let lines = before.split_inclusive('\n').chain(rest.split_inclusive('\n'));
    // An editor may have removed the space that followed the mark of an empty line.
    lines
        .map(|it| it.strip_prefix(MARK).or(it.strip_prefix(MARK.trim_end())).unwrap_or(it))
        .collect()
}

fn later_lines(text: &str) -> BTreeSet<usize> {
    let mut lines = BTreeSet::new();
    let Ok(document) = DeTable::parse(text) else { return lines };
    let top = document.get_ref();
    let table = |name: &str| top.get(name).and_then(|value| value.get_ref().as_table());
    let of_read = ["members", "session"].map(|key| table("read")?.get(key));
    let of_test = table("test").into_iter().flatten();
    let of_test = of_test.filter(|(key, _)| !RELEASED_TEST_KEYS.contains(&&**key.get_ref()));
    let others = LATER_KEYS.map(|key| top.get(key));
    let others = others.into_iter().chain(of_read).flatten();
    let mut values: Vec<&Spanned<DeValue<'_>>> = others.chain(of_test.map(|(_, it)| it)).collect();
    while let Some(value) = values.pop() {
        lines.extend(line_at(text, value.span().start)..=line_at(text, value.span().end));
        values.extend(value.get_ref().as_table().into_iter().flat_map(|table| table.values()));
        values.extend(value.get_ref().as_array().into_iter().flat_map(|array| array.iter()));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::super::settings::SHIPPED;
    use super::*;

    #[test]
    fn a_deployed_file_means_the_same_and_shows_older_agents_only_what_they_know() {
        for (name, text) in SHIPPED {
            let file = SystemFile::parse(name, text).unwrap();
            let deployed = file.for_deployment();
            assert_eq!(SystemFile::parse(name, &deployed).unwrap(), file);
            let older: toml::Table = deployed.parse().unwrap();
            for key in LATER_KEYS {
                assert!(!older.contains_key(key), "{name}: {key}");
            }
            let mut test = older["test"].as_table().unwrap().keys();
            assert!(test.all(|key| RELEASED_TEST_KEYS.contains(&key.as_str())), "{name}");
        }
    }
}
