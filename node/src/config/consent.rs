//! The table `[consent]` of an agent's configuration.

use std::collections::BTreeMap;

use quorate_attest::key::VerifierKey;
use quorate_attest::redact;
use quorate_attest::remediation::Kind;
use serde::Deserialize;

use super::{Config, ConfigError};
use crate::consent::{Consent, Rule, is_verifiable};

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsentTable {
    operators: Option<Vec<String>>,
    default: Option<String>,
    #[serde(default)]
    kinds: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
struct Tables {
    consent: Option<ConsentTable>,
}

impl Config {
    /// Reads the owner's settings, which [`Config::load`] has checked.
    pub(crate) fn consent(&self) -> Result<Option<Consent>, ConfigError> {
        Self::document::<Tables>(&self.file)?.consent.map(ConsentTable::check).transpose()
    }
}

impl ConsentTable {
    pub(super) fn check(self) -> Result<Consent, ConfigError> {
        let mut consent = match self.operators {
            Some(keys) => {
                let keys: Result<Vec<_>, _> = keys.iter().map(|key| operator(key)).collect();
                Consent::of_operators(keys?)
            }
            None => Consent::default(),
        };
        if let Some(word) = &self.default {
            let why = || "write \"allow\", \"operator\" or \"refuse\"".to_owned();
            let rule = rule(word, false).ok_or_else(|| invalid("consent.default", word, why()))?;
            consent = consent.with_default(rule);
        }
        for (name, word) in &self.kinds {
            let kind: Kind = name.parse().map_err(|_| {
                let all = Vec::from_iter(Kind::ALL.iter().map(|kind| kind.as_str())).join(", ");
                invalid(
                    "consent.kinds",
                    name,
                    format!("there is no such kind; the kinds are {all}"),
                )
            })?;
            let rule = rule(word, is_verifiable(kind)).ok_or_else(|| {
                let verified = if is_verifiable(kind) { "\"verified\", " } else { "" };
                let why =
                    format!("for {kind}, write \"allow\", {verified}\"operator\" or \"refuse\"");
                invalid("consent.kinds", word, why)
            })?;
            consent = consent.with_rule(kind, rule);
        }
        Ok(consent)
    }
}

fn rule(word: &str, is_verifiable: bool) -> Option<Rule> {
    match word {
        "allow" => Some(Rule::Allow),
        "verified" if is_verifiable => Some(Rule::Verified),
        "operator" => Some(Rule::Operator),
        "refuse" => Some(Rule::Refuse),
        _ => None,
    }
}

fn operator(text: &str) -> Result<VerifierKey, ConfigError> {
    let key = text.trim().parse::<VerifierKey>().ok();
    let is_operator =
        |key: &VerifierKey| key.name().as_str().rsplit('/').nth(1) == Some("operator");
    key.filter(is_operator).ok_or_else(|| {
        let why =
            "write an operator's public key as the charter does, NETWORK/operator/NAME+ID+KEY";
        invalid("consent.operators", text, why.to_owned())
    })
}

fn invalid(key: &'static str, value: &str, why: String) -> ConfigError {
    ConfigError::Name { key, value: redact::value(value), why }
}
