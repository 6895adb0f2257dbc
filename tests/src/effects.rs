//! The effects on the counted target, one line for each execution.

use std::path::Path;

/// One execution, as the target recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effect {
    /// Which agent's target; the member's name.
    pub member: String,
    /// The proposal's id.
    pub proposal: String,
    /// The fencing token.
    pub token: String,
}

/// Keeps the precondition of every target from holding, so that no observer votes by itself.
pub fn unready<'a>(root: &Path, members: impl Iterator<Item = &'a String>) {
    for member in members {
        let file = root.join(format!("effects-{member}.unready"));
        std::fs::write(file, "").expect("a file");
    }
}

/// Everything done under one deployment, in the order of each file.
#[must_use]
pub fn all(root: &Path) -> Vec<Effect> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root).expect("the deployment's folder") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        let Some(member) = name.as_deref().and_then(|name| name.strip_prefix("effects-")) else {
            continue;
        };
        let text = std::fs::read_to_string(&path).expect("a file of effects");
        found.extend(text.lines().map(|line| {
            let mut words = line.split(' ').map(str::to_owned);
            let mut next = || words.next().unwrap_or_default();
            Effect { member: member.to_owned(), proposal: next(), token: next() }
        }));
    }
    found
}
