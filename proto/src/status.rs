//! [`Problem`] to `tonic::Status` with `google.rpc` details, and back.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::error_code::{ErrorCode, Retry};
use crate::problem::{DOMAIN, Problem};

const ERROR_INFO_URL: &str = "type.googleapis.com/google.rpc.ErrorInfo";

/// The maximum total size of metadata. Keys that do not fit are omitted, last first.
const FACTS_BYTES_MAX: usize = 4_096;

/// The delay after a retryable refusal that names none.
const RETRY_DEFAULT: Duration = Duration::from_millis(100);

/// Shortest delay that is ever asked for.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// `google.rpc.ErrorInfo` with sorted metadata, so that equal errors have equal bytes. HTTP/2 can
/// then compress repeats, and simulations are deterministic.
#[derive(Clone, PartialEq, Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Self {
        let code = Code::from(problem.code().grpc());
        let message = problem.to_string();
        let mut details = ErrorDetails::new();
        if let Some(delay) = retry_delay(&problem) {
            details.set_retry_info(Some(delay));
        }
        // The package installs the manual there.
        let url = problem.code().help().replacen("docs", "file:///usr/share/doc/quorate/manual", 1);
        details.add_help_link(problem.code().row().meaning, url);
        // The status message adds the remedy and retry time. Quorate's client needs it without
        // them.
        details.set_localized_message("en", problem.message());
        add_violation(&mut details, &problem);
        let info = ErrorInfo {
            reason: problem.code().reason().to_owned(),
            domain: DOMAIN.to_owned(),
            metadata: bounded_facts(&problem),
        };
        with_info(Self::with_error_details(code, &*message, details), &info)
    }
}

fn bounded_facts(problem: &Problem) -> BTreeMap<String, String> {
    let mut left = FACTS_BYTES_MAX;
    problem
        .metadata()
        .iter()
        .take_while(|(key, value)| {
            let fits = left.checked_sub(key.len() + value.len());
            left = fits.unwrap_or(0);
            fits.is_some()
        })
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

/// Returns the problem's delay, or a default if it is retryable.
fn retry_delay(problem: &Problem) -> Option<Duration> {
    let default = match problem.code().retry() {
        Retry::Soon => Some(RETRY_DEFAULT),
        Retry::Later => Some(RETRY_MIN),
        Retry::Never => None,
    };
    problem.delay().or(default).map(|delay| delay.max(RETRY_MIN))
}

/// At most one of the standard violation messages, whichever fits the code (AIP-193).
fn add_violation(details: &mut ErrorDetails, problem: &Problem) {
    if let Some(rule) = problem.fact("rule") {
        let subject = problem.fact("facts").unwrap_or_default();
        details.add_precondition_failure_violation(rule, subject, problem.message());
    } else if let Some(field) = problem.fact("field") {
        details.add_bad_request_violation(field, problem.message());
    } else if let Some(key) = problem.fact("key")
        && problem.code().grpc() == crate::grpc_code::GrpcCode::ResourceExhausted
    {
        details.add_quota_failure_violation(key, problem.message());
    }
}

/// Appends the one detail that this module encodes itself.
fn with_info(status: Status, info: &ErrorInfo) -> Status {
    let Ok(mut rich) = tonic_types::Status::decode(status.details()) else {
        return status;
    };
    let type_url = ERROR_INFO_URL.to_owned();
    rich.details.push(prost_types::Any { type_url, value: info.encode_to_vec() });
    Status::with_details_and_metadata(
        status.code(),
        status.message(),
        rich.encode_to_vec().into(),
        MetadataMap::new(),
    )
}

impl Problem {
    /// Parses a status. Returns `None` for one from tonic or a proxy, or with an unknown reason.
    #[must_use]
    pub fn from_status(status: &Status) -> Option<Self> {
        let details = status.check_error_details().ok()?;
        let info = details.error_info().filter(|info| info.domain == DOMAIN)?;
        let code = ErrorCode::from_reason(&info.reason)?;
        let sentence =
            details.localized_message().map_or(status.message(), |text| text.message.as_str());
        let mut problem = Self::new(code, sentence)
            .with_all(info.metadata.iter().map(|(key, value)| (key.clone(), value.clone())));
        if let Some(delay) = details.retry_info().and_then(|retry| retry.retry_delay) {
            problem = problem.retry_after(delay);
        }
        Some(problem)
    }
}
