//! Reads the log once the operator has recovered the deployment, or has given up.

use std::time::Duration;

use super::super::log::Log;
use super::super::testbed::until;
use super::super::violation::{Checked, Requirement, Violation};
use crate::output::time::now_ms;

/// The time in which working coordinators export their log.
const EXPORT_MAX: Duration = Duration::from_secs(60);

/// Adds the output of `export` to `log`, and returns the time at which that export began.
///
/// After the operator has given up, the obstacle says more than a refused export, which gives `None`.
/// A log that does not verify is always a violation.
pub(super) fn read(
    log: &mut Log,
    has_recovered: bool,
    mut export: impl FnMut() -> Result<String, String>,
) -> Checked<Option<u64>> {
    let mut refusal = String::new();
    let exported = until(if has_recovered { EXPORT_MAX } else { Duration::ZERO }, || {
        let began = now_ms();
        export().map(|text| (began, text)).inspect_err(|why| refusal.clone_from(why)).ok()
    });
    match exported {
        Some((began, text)) => log.add(&text).map(|()| Some(began)),
        None if has_recovered => {
            let cause = format!("the log is not exported: {refusal}");
            Err(Violation::new(Requirement::SignedLog, cause))
        }
        None => Ok(None),
    }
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
