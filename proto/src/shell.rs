//! Commands that messages suggest, quoted so that they are safe to paste into a POSIX shell.

use std::borrow::Cow;

/// Joins arguments into one command line, quoting those that a shell would interpret.
///
/// A control character is shown as its escape, because a terminal would act on it.
///
/// ```
/// let line = quorate_proto::shell::command(["quorate", "budget", "reset", "peer:$(id)"]);
/// assert_eq!(line, "quorate budget reset 'peer:$(id)'");
/// ```
pub fn command<S: AsRef<str>>(arguments: impl IntoIterator<Item = S>) -> String {
    let quoted: Vec<String> = arguments.into_iter().map(|word| quote(word.as_ref())).collect();
    quoted.join(" ")
}

fn quote(argument: &str) -> String {
    // shlex also quotes `=` and `,`, which are harmless in an argument and common in ours.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@+=,".contains(c);
    if argument.starts_with(|c| c != '=') && argument.chars().all(is_plain) {
        return argument.to_owned();
    }
    let mut visible = String::with_capacity(argument.len());
    for c in argument.chars() {
        if c.is_control() { visible.extend(c.escape_default()) } else { visible.push(c) }
    }
    // shlex refuses only NUL, which was escaped above.
    shlex::try_quote(&visible).map(Cow::into_owned).unwrap_or_default()
}
