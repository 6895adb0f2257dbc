//! Exports the signed log, and the losses that its outcomes sign, from a lab.

use std::time::Duration;

use quorate_ops::clock::now_ms;

use super::checker::Claim;
use super::log::Log;
use super::printed::{gist, names_copy};
use super::testbed::{COMMAND_MAX, until};
use super::violation::{Checked, Requirement, Violation};
use crate::{Host, Lab};

/// The time in which working coordinators export their log.
const EXPORT_MAX: Duration = Duration::from_secs(60);
/// The time in which an agent uploads the record of its outcome.
const RECORD_MAX: Duration = Duration::from_secs(5);

/// Returns the loss in the record that the outcome of the decision `token` names by its digest, and
/// whether that outcome names a copy.
pub(super) fn signed_loss(lab: &Lab, token: &str) -> Option<(Claim, bool)> {
    let show = format!("quorate decision show {token} -o json");
    let (loss, keeps_copy) = until(RECORD_MAX, || {
        let output = lab.run(Host::WORKSTATION, &show, COMMAND_MAX);
        let shown: serde_json::Value = serde_json::from_str(&output.stdout).ok()?;
        let mut losses = shown["losses"].as_array()?.iter();
        let loss = losses.find(|it| it["token"] == token && it["loss"] != "no-record")?;
        Some((loss.clone(), names_copy(&output.stdout)))
    })?;
    Some((Claim::read(loss["loss"].as_str()?, loss["extent"].as_str())?, keeps_copy))
}

/// Runs `log export` once, and returns its output or its refusal.
pub(super) fn once(lab: &Lab) -> Result<String, String> {
    let output = lab.run(Host::WORKSTATION, "quorate log export", COMMAND_MAX);
    if output.is_success() { Ok(output.stdout) } else { Err(gist(&output.stderr)) }
}

/// Repeats `export` until it succeeds, and returns the time at which that attempt began, and its output.
pub(super) fn require(
    mut export: impl FnMut() -> Result<String, String>,
) -> Checked<(u64, String)> {
    let mut refusal = String::new();
    let exported = until(EXPORT_MAX, || {
        let began = now_ms();
        export().map(|text| (began, text)).inspect_err(|why| refusal.clone_from(why)).ok()
    });
    exported.ok_or_else(|| {
        Violation::new(Requirement::SignedLog, format!("the log is not exported: {refusal}"))
    })
}

/// Adds the output of `export` to `log`, and returns the time at which that export began.
///
/// After the operator has given up, the obstacle says more than a refused export, which gives `None`.
/// A log that does not verify is always a violation.
pub(super) fn read(
    log: &mut Log,
    has_recovered: bool,
    mut export: impl FnMut() -> Result<String, String>,
) -> Checked<Option<u64>> {
    let exported =
        if has_recovered { Some(require(export)?) } else { Some(now_ms()).zip(export().ok()) };
    exported.map(|(began, text)| log.add(&text).map(|()| began)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPORT: &str = include_str!("../../../../tests/fixtures/released/log.export");

    fn log() -> Log {
        Log::pin(include_str!("../../../../tests/fixtures/released/charter.leaf")).unwrap()
    }

    #[test]
    fn a_log_is_as_old_as_the_beginning_of_its_export() {
        let mut asked = 0;
        let began = read(&mut log(), true, || {
            asked = now_ms();
            while now_ms() == asked {
                std::thread::yield_now();
            }
            Ok(EXPORT.to_owned())
        });
        assert!(began.unwrap().is_some_and(|it| it <= asked));
    }

    #[test]
    fn an_operator_who_gave_up_excuses_a_refused_export_and_no_log_that_does_not_verify() {
        assert_eq!(read(&mut log(), false, || Err("no quorum".to_owned())), Ok(None));
        let cut = read(&mut log(), false, || Ok(EXPORT.lines().take(2).collect()));
        assert_eq!(cut.unwrap_err().requirement, Requirement::SignedLog);
    }
}
