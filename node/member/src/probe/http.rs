//! The `http` probe: the status is 2xx, and the JSON body meets the address's conditions.

use crate::transport::{Failure, HttpAddress, HttpAnswer};

/// Returns whether the member reports that it is healthy.
pub(super) async fn check(address: &HttpAddress) -> Result<bool, Failure> {
    let (answer, complete) = address.get_prefix().await?;
    check_admitted(&answer)?;
    if !answer.is_ok() || !address.has_conditions() {
        return Ok(answer.is_ok());
    }
    Ok(complete && address.conditions_hold(&answer.body))
}

/// Fails for an answer that turns the request away without saying anything about health.
pub(super) fn check_admitted(answer: &HttpAnswer) -> Result<(), Failure> {
    let status = answer.status;
    match status {
        401 | 403 | 407 => Err(Failure::Denied(format!("HTTP status {status}"))),
        // nginx completes the handshake and reports a missing or bad client certificate this way.
        400 if String::from_utf8_lossy(&answer.body).contains("SSL certificate") => {
            Err(Failure::Tls("the server rejects the client certificate".into()))
        }
        300..400 => Err(Failure::Redirected(status)),
        _ => Ok(()),
    }
}
