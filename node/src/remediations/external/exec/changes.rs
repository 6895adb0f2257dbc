//! The signals that a program promises to change, journalled with the witness before the effect.

use quorate_attest::agent_statement::Effect;
use quorate_member::primitive::{ConditionResult, Measure, Precondition, Witness};

use crate::action::Prepared;

/// The precondition under which the promise is kept; voters see it.
const CHANGES: &str = "changes";

/// The promise as a precondition, or why it is none.
pub(super) fn promised(names: &[String], witness: &Witness) -> Result<Precondition, String> {
    if names.is_empty() {
        return Err("`changes` names no signal of the witness that the action must change".into());
    }
    if let Some(name) = names.iter().find(|name| *witness.get(name) == Measure::Unreachable) {
        return Err(format!("`changes` names {name:?}, which its witness did not measure"));
    }
    let fact = serde_json::json!(names).to_string();
    Ok(Precondition::new(CHANGES, ConditionResult::Yes, fact))
}

/// The last of that name: the program's own conditions stand before it.
fn names(conditions: &[Precondition]) -> Vec<String> {
    let kept = conditions.iter().rfind(|condition| condition.name == CHANGES);
    kept.and_then(|kept| serde_json::from_str(&kept.fact).ok()).unwrap_or_default()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// An action: what it promised to change has changed.
    Effect,
    /// The rollback of a harmful action: every signal must be as before.
    Rollback,
}

/// Accepts a program's *effective* only if every signal that it named has changed; after a rollback, only if every one
/// is as before.
pub(super) fn shown(
    (witness, conditions): (&Witness, &[Precondition]),
    after: &Witness,
    measured: Subject,
    said: String,
) -> (Effect, String) {
    let names = names(conditions);
    if names.is_empty() {
        return (Effect::Inconclusive, "the program named no signal to change".into());
    }
    for name in &names {
        let (before, after) = (witness.get(name), after.get(name));
        if *before == Measure::Unreachable || *after == Measure::Unreachable {
            return (
                Effect::Inconclusive,
                format!("reported as effective, but {name} is not measured"),
            );
        }
        if (before != after) == (measured == Subject::Rollback) {
            let why = format!("reported as effective, but {name} was {before} and is {after}");
            return (Effect::Ineffective, why);
        }
    }
    (Effect::Effective, said)
}

/// Whether every signal it named was measured again and is as it was.
pub(super) fn none_of_them(prepared: &Prepared, after: &Witness) -> bool {
    let names = names(&prepared.preconditions);
    let same = |name: &String| {
        let before = prepared.witness.get(name);
        *before != Measure::Unreachable && before == after.get(name)
    };
    !names.is_empty() && names.iter().all(same)
}
