//! The JSON documents.

use std::collections::BTreeMap;
use std::iter;

use quorate_attest::id::Word;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, ConditionResult, Finding, Measure, Precondition, Witness};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Default, Serialize)]
pub(super) struct Request<'a> {
    pub(super) call: &'static str,
    pub(super) kind: &'static str,
    pub(super) target: &'a str,
    pub(super) params: Vec<(&'a str, Vec<&'a str>)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) order: Option<OrderJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) witness: Option<BTreeMap<&'a str, Option<&'a str>>>,
}

#[derive(Serialize)]
pub(super) struct OrderJson {
    pub(super) proposal: String,
    pub(super) token: String,
    pub(super) deadline_ms: u64,
}

pub(super) type WitnessJson = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
pub(super) struct ProbeJson {
    pub(super) signals: WitnessJson,
}

#[derive(Deserialize)]
pub(super) struct FindJson {
    pub(super) findings: Vec<FindingJson>,
}

#[derive(Deserialize)]
pub(super) struct FindingJson {
    pub(super) signal: String,
    pub(super) target: String,
    #[serde(default)]
    pub(super) params: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) evidence: Vec<String>,
}

impl FindingJson {
    /// None if it names something that is none.
    pub(super) fn read(self) -> Option<Finding> {
        let param = |(key, value): (String, String)| format!("{key} {value}").parse().ok();
        Some(Finding {
            signal: self.signal,
            target: self.target.parse().ok()?,
            params: self.params.into_iter().map(param).collect::<Option<_>>()?,
            evidence: self.evidence.iter().map(|one| one.parse().ok()).collect::<Option<_>>()?,
            takes_part: false,
        })
    }
}

#[derive(Deserialize)]
pub(super) struct PrepareJson {
    pub(super) witness: WitnessJson,
    #[serde(default)]
    pub(super) changes: Vec<String>,
    pub(super) preconditions: Vec<PreconditionJson>,
    pub(super) position: Option<u64>,
    /// A reading. It is parsed only for a program that gives readings.
    pub(super) kept: Option<Value>,
    pub(super) free_bytes: Option<u64>,
    pub(super) needed_bytes: Option<u64>,
    pub(super) estimate_ms: Option<u64>,
    #[serde(default)]
    pub(super) warnings: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct PositionJson {
    pub(super) position: Option<u64>,
}

#[derive(Deserialize)]
pub(super) struct PreconditionJson {
    pub(super) name: String,
    pub(super) held: Option<bool>,
    #[serde(default)]
    pub(super) fact: String,
    /// `true` if it holds only in an outage. Any other value is ignored, like an unknown field.
    #[serde(default)]
    outage: Value,
}

impl PreconditionJson {
    pub(super) fn read(self) -> Precondition {
        let held = match self.held {
            Some(true) => ConditionResult::Yes,
            Some(false) => ConditionResult::No,
            None => ConditionResult::Unknown,
        };
        let prefix = if self.outage == true { "outage:" } else { "" };
        Precondition { name: format!("{prefix}{}", self.name), held, fact: self.fact }
    }
}

#[derive(Deserialize)]
pub(super) struct ExecuteJson {
    pub(super) answer: String,
    #[serde(default)]
    pub(super) detail: String,
}

#[derive(Deserialize)]
pub(super) struct VerifyJson {
    pub(super) effect: String,
    pub(super) witness: WitnessJson,
    #[serde(default)]
    pub(super) difference: String,
}

pub(super) fn request<'a>(call: &'static str, action: &'a Action) -> Request<'a> {
    let words = |param: &'a Param| {
        let words = iter::once(&param.value).chain(&param.extra);
        (param.key.as_str(), words.map(Word::as_str).collect())
    };
    let params = action.params.iter().map(words).collect();
    Request { target: action.target.as_str(), params, ..untargeted(call, action.kind) }
}

/// Returns a request that concerns no action.
pub(super) fn untargeted<'a>(call: &'static str, kind: Kind) -> Request<'a> {
    Request { call, kind: kind.as_str(), ..Request::default() }
}

pub(super) fn witness_json(witness: &Witness) -> BTreeMap<&str, Option<&str>> {
    witness
        .iter()
        .filter(|(_, measure)| **measure != Measure::Unreachable)
        .map(|(name, measure)| (name, measure.value()))
        .collect()
}

pub(super) fn witness_of(json: WitnessJson) -> Witness {
    json.into_iter()
        .map(|(name, value)| (name, value.map_or(Measure::Absent, Measure::Value)))
        .collect()
}
