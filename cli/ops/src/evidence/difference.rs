//! Finds the first field in which a file differs from its signed content.

use serde_json::Value;

use super::file::File;
use crate::failure::Failure;

/// Returns the first difference between two documents, with both values.
///
/// # Errors
/// Never for these types.
pub(super) fn first_difference(
    found: &File,
    right: &File,
) -> Result<(String, String, String), Failure> {
    let value = |file: &File| {
        serde_json::to_value(file).map_err(|error| Failure::unverified(error.to_string()))
    };
    Ok(below(String::new(), &value(found)?, &value(right)?))
}

fn below(place: String, found: &Value, right: &Value) -> (String, String, String) {
    let deeper = match (found, right) {
        (Value::Object(found), Value::Object(right)) => found
            .iter()
            .filter_map(|(key, value)| Some((format!("{place}.{key}"), value, right.get(key)?)))
            .find(|(_, found, right)| found != right),
        (Value::Array(found), Value::Array(right)) if found.len() == right.len() => found
            .iter()
            .zip(right)
            .enumerate()
            .map(|(nth, (found, right))| (format!("{place}[{nth}]"), found, right))
            .find(|(_, found, right)| found != right),
        _ => None,
    };
    match deeper {
        Some((place, found, right)) => below(place, found, right),
        None => (place.trim_start_matches('.').to_owned(), found.to_string(), right.to_string()),
    }
}
