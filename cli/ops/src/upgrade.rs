//! The client's check before an amendment that raises the rules version.

use quorate_attest::charter::Charter;
use quorate_proto::client::{CallError, Route};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::ListPositionsRequest;

use crate::failure::Failure;
use crate::session::Session;

/// Refuses `next` if it raises the rules version while a coordinator runs a program of version 1.
///
/// Newer coordinators refuse such an amendment themselves. The older program does not know the
/// `version` line: it would accept the amendment, and store a log that newer ones replay differently.
///
/// # Errors
/// A coordinator runs that program.
pub async fn check_coordinators(session: &Session, next: &Charter) -> Result<(), Failure> {
    if !next.is_v2() || session.charter().await.is_ok_and(|current| current.is_v2()) {
        return Ok(());
    }
    let mut older = Vec::new();
    for endpoint in &session.context.endpoints {
        // That program reports no supported version, but lacks this method.
        let route = Route::Only(endpoint.id);
        let answer = session.client.list_positions(route, ListPositionsRequest::default()).await;
        if matches!(answer, Err(CallError::NotServed { .. })) {
            older.push(format!("coordinator {}", endpoint.id));
        }
    }
    if older.is_empty() {
        return Ok(());
    }
    let message = format!(
        "cannot raise the rules version to {}: an older program runs on {}",
        next.version(),
        older.join(", ")
    );
    Err(Failure::known(ErrorCode::RuleRefused, message)
        .with("rule", "UpgradeIncomplete")
        .help("upgrade and restart each coordinator, then submit the amendment again"))
}
