//! JSON and YAML encoding of results and failures.

use quorate_attest::terminal::{escape_json, is_unsafe};
use quorate_ops::failure::{Failure, LocalReason};
use serde::Serialize;

use super::Format;

fn refused(error: impl std::fmt::Display) -> Failure {
    Failure::local(LocalReason::FileFailed, format!("cannot encode the output: {error}"))
}

/// Encodes one indented JSON document with a final newline.
pub(super) fn json<T: Serialize + ?Sized>(value: &T) -> Result<String, Failure> {
    serde_json::to_string_pretty(value)
        .map(|text| format!("{}\n", escape_json(&text)))
        .map_err(refused)
}

/// Encodes one JSON object on one line.
pub(super) fn line<T: Serialize + ?Sized>(value: &T) -> Result<String, Failure> {
    serde_json::to_string(value).map(|text| format!("{}\n", escape_json(&text))).map_err(refused)
}

/// Encodes the same data as YAML, quoting ambiguous strings.
pub(super) fn yaml<T: Serialize + ?Sized>(value: &T) -> Result<String, Failure> {
    let value = serde_json::to_value(value).map_err(refused)?;
    let mut text = serde_saphyr::to_string(&value).map_err(refused)?;
    if text.contains(|c| c != '\n' && is_unsafe(c)) {
        // The YAML writer leaves some of them unescaped. JSON is YAML too.
        return json(&value);
    }
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

#[derive(Serialize)]
struct Envelope<'a> {
    error: &'a Failure,
}

/// Encodes a failure, or returns `None` for the human-readable format.
pub(super) fn failure(failure: &Failure, format: Format) -> Option<String> {
    let envelope = Envelope { error: failure };
    match format {
        Format::Table => None,
        Format::Json | Format::Jsonl => line(&envelope).ok(),
        Format::Yaml => yaml(&envelope).ok(),
    }
}
