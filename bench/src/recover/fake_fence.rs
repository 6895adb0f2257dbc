//! A FAKE fence device, which reports the true state of a site's hosts at once and switches nothing.
//!
//! A host is on from the start of a daemon on it until every process on it has been killed. A real
//! device adds the time of its `status`, twice: before the proposal, and after the decision.

use std::path::{Path, PathBuf};

use anyhow::Result;
use quorate_harness::process::write_executable;

/// The fence agent. As the standard ones do, `status` exits with 0 for on and 2 for off.
const AGENT: &str = r#"#!/bin/sh
while IFS='=' read -r key value; do
    case $key in action) action=$value ;; status_file) file=$value ;; esac
done
[ "$action" = status ] || exit 1
[ -e "$file" ] || exit 2
"#;

/// Returns the file that exists while the host of `member` is on.
pub(super) fn power_file(root: &Path, member: &str) -> PathBuf {
    root.join(format!("{member}.on"))
}

/// Writes the fence agent beside the site `root`, and returns the flags of `init` that name it.
pub(super) fn install(root: &Path) -> Result<[(&'static str, String); 2]> {
    let root = std::path::absolute(root)?;
    let agent = root.with_extension("fake-fence");
    write_executable(&agent, AGENT);
    let option = format!("status_file={}", power_file(&root, "{member}").display());
    Ok([("--fence-agent", agent.display().to_string()), ("--fence-option", option)])
}

/// Returns whether the agent on `host` has a device that proves nothing yet. Older releases confirm none.
pub(super) fn is_unconfirmed(host: &Path) -> bool {
    let checks = std::fs::read_to_string(host.join("agent/data/checks.state")).unwrap_or_default();
    checks.lines().any(|line| line.starts_with("device ") && !line.ends_with(" confirmed"))
}
