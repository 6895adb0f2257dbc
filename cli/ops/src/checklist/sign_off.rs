//! The operator's sign-off of closing checks.

use quorate_attest::closing::SIGN_OFF;
use quorate_attest::id::Sentence;
use quorate_attest::shell;

use super::{CheckStatus, Checked};
use crate::failure::{Failure, LocalReason};

/// `--sign-off all`.
const ALL: &str = "all";

/// Appends the signed-off checks to the reason, by name if that fits in `bytes_max`.
///
/// # Errors
/// A check neither passed nor was signed off, or a name is not an open check.
pub fn sign_off(
    reason: &str,
    checks: &[Checked],
    signed: &[String],
    bytes_max: usize,
) -> Result<String, Failure> {
    if let Some(unknown) =
        signed.iter().find(|name| *name != ALL && !checks.iter().any(|one| one.check == **name))
    {
        let known: Vec<_> = checks.iter().map(|one| one.check.as_str()).collect();
        let why = format!("--sign-off {unknown}: the checks are {}", known.join(", "));
        return Err(Failure::usage(why));
    }
    let is_signed = |one: &&Checked| signed.iter().any(|name| name == ALL || *name == one.check);
    // A named check is signed off even if it passes here: the coordinators may see it otherwise.
    let open = checks
        .iter()
        .filter(|one| one.standing != CheckStatus::Passed || signed.contains(&one.check));
    let (by_person, left): (Vec<_>, Vec<_>) = open.partition(is_signed);
    let names =
        |some: &[&Checked]| some.iter().map(|one| one.check.as_str()).collect::<Vec<_>>().join(" ");
    if !left.is_empty() {
        let flags = shell::command(left.iter().flat_map(|one| ["--sign-off", one.check.as_str()]));
        let left = names(&left);
        let why = format!("these checks did not pass automatically and are not signed off: {left}");
        let help = format!("{flags}, after you have checked them yourself");
        return Err(Failure::local(LocalReason::ChecklistOpen, why)
            .with("checks", left)
            .help(help));
    }
    if by_person.is_empty() {
        return Ok(reason.to_owned());
    }
    let whole = format!("{reason} {SIGN_OFF}{})", names(&by_person));
    if Sentence::from_text(&whole).is_ok_and(|it| it.as_str().len() <= bytes_max) {
        return Ok(whole);
    }
    let passed: Vec<_> = checks.iter().filter(|one| one.standing == CheckStatus::Passed).collect();
    Ok(match passed.as_slice() {
        [] => format!("{reason} {SIGN_OFF}all {} checks)", checks.len()),
        passed => format!("{reason} {SIGN_OFF}all but {})", names(passed)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::exit::Exit;

    fn list(open: &[&str]) -> Vec<Checked> {
        let one = |(check, standing): (&str, CheckStatus)| Checked {
            check: check.to_owned(),
            standing,
            value: String::new(),
            by: Vec::new(),
            at: None,
        };
        let open = open.iter().map(|check| (*check, CheckStatus::NotMeasured));
        open.chain([("members-healthy", CheckStatus::Passed)]).map(one).collect()
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn unmeasured_checks_must_be_signed_off_by_name_in_the_signed_reason() {
        let checks = list(&["write-succeeds", "height-grows"]);
        let refused = sign_off("done", &checks, &[], 256).unwrap_err();
        assert_eq!((refused.kind, refused.reason.as_str()), (Exit::Precondition, "CHECKLIST_OPEN"));
        assert!(refused.message.contains("write-succeeds height-grows"), "{}", refused.message);
        let refused = sign_off("done", &checks, &names(&["height-grows"]), 256).unwrap_err();
        assert_eq!(refused.metadata["checks"], "write-succeeds");
        let refused = sign_off("done", &checks, &names(&["looks-fine"]), 256).unwrap_err();
        assert_eq!(refused.kind, Exit::Usage);
        let both = "done (signed off: write-succeeds height-grows)";
        let signed = names(&["height-grows", "write-succeeds"]);
        assert_eq!(sign_off("done", &checks, &signed, 256).unwrap(), both);
        assert_eq!(sign_off("done", &checks, &names(&["all"]), 256).unwrap(), both);
        // Nothing to sign off, and no list at all.
        assert_eq!(sign_off("done", &list(&[]), &[], 256).unwrap(), "done");
        assert_eq!(sign_off("done", &[], &[], 256).unwrap(), "done");
        // Too long for one sentence: what the machine passed is named instead.
        let reason = "r".repeat(215);
        let signed = sign_off(&reason, &checks, &names(&["all"]), 256).unwrap();
        assert!(signed.ends_with("(signed off: all but members-healthy)"), "{signed}");
    }
}
