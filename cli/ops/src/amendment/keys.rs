//! Drafts that rotate the signing key of an operator or agent.

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::key::VerifierKey;

use super::{finish, next};
use crate::failure::Failure;

/// Returns the next charter, in which `new` takes the place of the key `name`.
///
/// `name` is a full key name or `ROLE/ID`. An operator's new key may have another name.
///
/// # Errors
/// The charter has no such operator or agent, or cannot take the new key.
pub fn rotate_key(charter: &Charter, name: &str, new: &VerifierKey) -> Result<Charter, Failure> {
    let name = holder(charter, name)?;
    if charter.agent(&name).is_some() && *new.name() != name {
        let message = format!("the new key is named {}, but an agent keeps its name", new.name());
        return Err(Failure::usage(message)
            .help(format!("create it with `quorate key generate --name {name} --out FILE`")));
    }
    let mut draft = next(charter)?;
    let operators = charter.operator.iter().map(|line| &line.key);
    for key in operators.chain(charter.agent.iter().map(|line| &line.key)) {
        if key.public() == new.public() {
            let message = format!("the charter already lists the new key, as {}", key.name());
            return Err(Failure::usage(message).help("create a key with `quorate key generate`"));
        }
    }
    match draft.operator.iter_mut().find(|line| *line.key.name() == name) {
        Some(line) => line.key.clone_from(new),
        None => draft.rotate_agent(new),
    }
    // The party is part of the operator's line, but the rights are a rule under the key's name.
    if let Some(line) = draft.operator(new.name()).filter(|_| charter.only_votes(&name)).cloned() {
        draft.set_only_votes(&line).map_err(|error| {
            Failure::usage(format!(
                "{} may only vote, and that rule's name is invalid: {error}",
                new.name()
            ))
            .help("give the new key a shorter name")
        })?;
    }
    draft.drop_unused_party_rules();
    finish(&draft)
}

/// Resolves `name` to an operator or agent of `charter`.
fn holder(charter: &Charter, name: &str) -> Result<KeyName, Failure> {
    let full = format!("{}/{name}", charter.origin.network);
    let is_named = |key: &&VerifierKey| [name, &full].contains(&key.name().as_str());
    let operators = charter.operator.iter().map(|line| &line.key);
    if let Some(key) = operators.chain(charter.agent.iter().map(|line| &line.key)).find(is_named) {
        return Ok(key.name().clone());
    }
    if charter.coordinator.iter().any(|key| is_named(&key)) {
        let message = format!("{name} is a coordinator, whose key is bound to its stores");
        return Err(Failure::usage(message).help(
            "replace it: `sudo quorate up --replace=coordinator` on its host, then `quorate apply`",
        ));
    }
    let message = format!("the charter of epoch {} has no operator or agent {name}", charter.epoch);
    Err(Failure::usage(message)
        .help("write it as operator/ID or agent/ID; see `quorate charter show`"))
}
