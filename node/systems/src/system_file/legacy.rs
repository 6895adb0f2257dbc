//! A deployment's copy of a system file, in which `init` put some settings behind the mark `#+`.
//!
//! To TOML those lines are comments, so without this reader the settings would silently stop applying.

const MARK: &str = "#+ ";
/// Only a file with this line has marks.
const NOTICE: &str =
    "\n# The lines that begin with #+ are in force while this line stands. Older agents skip them.";

/// Removes the marks. Every line keeps its number.
pub(super) fn unmarked(text: String) -> String {
    let Some((before, after)) = text.split_once(NOTICE) else { return text };
    let rest = if after.trim().is_empty() { String::new() } else { format!("\n{after}") };
    let lines = before.split_inclusive('\n').chain(rest.split_inclusive('\n'));
    // An editor may have removed the space that followed the mark of an empty line.
    lines
        .map(|it| it.strip_prefix(MARK).or(it.strip_prefix(MARK.trim_end())).unwrap_or(it))
        .collect()
}
