//! Instant queries to the Prometheus HTTP API.

use quorate_member::primitive::Measure;
use quorate_member::transport::HttpAddress;
use serde_json::Value;

use crate::playbook::number;

/// Evaluates `query`, which must give a scalar or at most one series. The caller sets the deadline.
pub(super) async fn query(base: &HttpAddress, query: &str) -> Result<Measure, String> {
    let address = base.child("api").child("v1").child("query");
    let encode = |byte: u8| format!("%{byte:02X}");
    let body: String =
        std::iter::once("query=".to_owned()).chain(query.bytes().map(encode)).collect();
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    let answer = address.request("POST", &headers, body.as_bytes()).await;
    let answer = answer.map_err(|failure| format!("{}: {failure}", base.shown("http")))?;
    read(&answer.body).map_err(|why| format!("HTTP status {}: {why}", answer.status))
}

fn read(body: &[u8]) -> Result<Measure, String> {
    let answer: Value = serde_json::from_slice(body).map_err(|_| "the answer is not JSON")?;
    let text = |pointer| answer.pointer(pointer).and_then(Value::as_str);
    if text("/status") != Some("success") {
        return Err(text("/error").unwrap_or("the answer is not from Prometheus").to_owned());
    }
    let count = answer.pointer("/data/result").and_then(Value::as_array).map(Vec::len);
    let sample = match (text("/data/resultType"), count) {
        // A partial answer may lack a series that exists.
        (Some("vector"), Some(0)) if answer.get("warnings").is_some() => {
            return Err("the answer is empty and has warnings".to_owned());
        }
        (Some("vector"), Some(0)) => return Ok(Measure::Absent),
        (Some("vector"), Some(1)) => text("/data/result/0/value/1"),
        (Some("vector"), Some(count)) => {
            return Err(format!("the query gives {count} series; aggregate them, as with max(…)"));
        }
        (Some("scalar"), _) => text("/data/result/1"),
        _ => None,
    };
    let sample = sample.ok_or("the query gives no single number")?;
    number(sample)
        .map(|_| Measure::Value(sample.to_owned()))
        .ok_or(format!("the value is {sample}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_complete_result_is_absent() {
        let vector = |result: &str, more: &str| {
            let data = format!(r#""data":{{"resultType":"vector","result":[{result}]}}"#);
            read(format!(r#"{{"status":"success",{data}{more}}}"#).as_bytes())
        };
        let zero = r#"{"value":[1,"0"]}"#;
        assert_eq!(vector(zero, ""), Ok(Measure::Value("0".into())));
        assert_eq!(vector("", ""), Ok(Measure::Absent));
        assert!(vector("", r#","warnings":["a store is down"]"#).is_err());
        assert!(vector(&format!("{zero},{zero}"), "").unwrap_err().contains("2 series"));
        assert!(vector(r#"{"value":[1,"NaN"]}"#, "").is_err());
        assert!(read(b"<html>").is_err());
    }
}
