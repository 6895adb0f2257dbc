//! Checks that an operator can give a cluster new hosts after a loss, and that the old ones stay out.

use std::path::Path;

use quorate_attest::charter::Charter;

use super::report::{Findings, Outcome};
use crate::advice::ungated_hosts;
use crate::amendment::guarded;
use crate::files;
use crate::join::materials::{AUTHORITY_KEY, find, record};
use crate::session::Context;

/// Adds a note, and no warning: another operator may keep what this machine lacks.
pub(super) fn check(context: &Context, charter: &Charter, findings: &mut Findings) {
    let Some(own) = context.identity.as_ref().filter(|it| it.join("key.pem").exists()) else {
        return;
    };
    if guarded(charter).next().is_none() {
        return;
    }
    let mut missing = Vec::new();
    for name in guarded(charter).map(|line| record(&line.name)) {
        match find(&name, None, context) {
            Some(folder) => missing.extend(missing_playbooks(&folder.join(name))),
            None => missing.push(name),
        }
    }
    if find(AUTHORITY_KEY, None, context).is_none() {
        missing.push(format!("{AUTHORITY_KEY} (unless you use your own TLS authority)"));
    }
    let operator = if missing.is_empty() {
        "this machine can issue their certificates and configuration".to_owned()
    } else {
        format!(
            "one approving operator needs {} from `quorate init`, which this machine lacks; {} is the place for such files",
            missing.join(", "),
            own.display()
        )
    };
    let message = format!(
        "new hosts need Quorate, the member's package and credentials, and the program of any exec \
         sink; {operator}"
    );
    findings.note("regrowth", "deployment", message);
}

pub(super) fn check_former_hosts(charter: &Charter, findings: &mut Findings) {
    for cluster in charter.cluster.iter().map(|line| &line.name) {
        for (fact, remedy) in ungated_hosts(charter, cluster) {
            findings.add(Outcome::Warning, "former-hosts", cluster.as_str(), fact, remedy);
        }
    }
}

/// Returns the playbooks that a cluster's description names, and that are not on this machine.
fn missing_playbooks(record: &Path) -> Vec<String> {
    let table = files::read_edited(record).ok().and_then(|text| text.parse::<toml::Table>().ok());
    let Some(table) = table else { return vec![format!("a valid {}", record.display())] };
    let paths = table.get("playbooks").and_then(toml::Value::as_array).into_iter().flatten();
    paths
        .filter_map(toml::Value::as_str)
        .filter(|path| !Path::new(path).exists())
        .map(str::to_owned)
        .collect()
}
