//! Whether the agent can stop its member, and whether a started one has come up.

use std::time::Duration;

use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::Service;
use crate::probe::Probe;

/// The timeout of one probe.
pub const PROBE: Duration = Duration::from_secs(2);
/// The longest pause between two looks at a member that starts.
pub const POLL: Duration = Duration::from_millis(200);
const NO_PROBE: &str = "its probe does not pass";

/// Checks once that the member itself reports that it works.
pub async fn is_healthy(own: &Probe) -> Result<(), String> {
    own.confirms_health(PROBE).await.ok_or_else(|| NO_PROBE.to_owned())
}

/// Waits until the started member `is_up`. `limit` names the setting that the deadline comes from.
pub async fn until_up<F: Future<Output = Result<(), String>>>(
    service: Option<&Service>,
    is_up: impl Fn() -> F,
    wait: Wait,
    limit: &str,
) -> Result<(), String> {
    while let Err(seen) = is_up().await {
        if let Some(service) = service
            && !service.is_starting_or_running().await
        {
            return Err("the process ended during its start; see its log".to_owned());
        }
        wait.again_or(format!("it did not come up within {limit}: {seen}")).await?;
    }
    Ok(())
}

/// Waits until the started member passes its probe.
pub async fn until_healthy(
    service: &Service,
    own: &Probe,
    end: Instant,
    limit: &str,
) -> Result<(), String> {
    until_up(Some(service), || is_healthy(own), Wait::until(end, POLL), limit).await
}
