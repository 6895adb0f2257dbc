//! Checks that an operator can give a cluster new hosts after a loss, and that the old ones stay out.

use quorate_attest::charter::Charter;

use super::report::{Findings, Outcome};
use crate::advice::ungated_hosts;
use crate::amendment::guarded;
use crate::membership::authority_folder;
use crate::session::Context;

/// Adds a note, and no warning: another operator may keep what this machine lacks.
pub(super) fn check(context: &Context, charter: &Charter, findings: &mut Findings) {
    let Some(own) = context.identity.as_ref().filter(|it| it.join("key.pem").exists()) else {
        return;
    };
    if guarded(charter).next().is_none() {
        return;
    }
    let operator = if authority_folder(None, context).is_some() {
        "this machine can issue their certificates".to_owned()
    } else {
        format!(
            "one approving operator needs ca.key (unless you use your own TLS authority), which this \
             machine lacks; {} is a place for it",
            own.display()
        )
    };
    let message = format!(
        "new hosts need Quorate, the member's package and credentials, and quorate.toml with the \
         secrets and programs that it names (`quorate apply --export` writes one); {operator}"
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
