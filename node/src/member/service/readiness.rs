//! Whether the agent can stop its member, and whether a started one has come up.

use std::time::Duration;

use tokio::time::Instant;

use super::Service;
use crate::member::wait::Wait;
use crate::probe::{Presence, Probe};

/// The timeout of one probe.
pub(crate) const PROBE: Duration = Duration::from_secs(2);
/// The longest pause between two looks at a member that starts.
pub(crate) const POLL: Duration = Duration::from_millis(200);
const NO_PROBE: &str = "its probe does not pass";

/// Checks that the agent could stop the member that `own` probes, and that the gate knows its data. Describes
/// its state.
pub(crate) async fn can_stop(service: &Service, own: &Probe) -> Result<String, String> {
    service.remains.can_stop().await?;
    let running = service.running().await?;
    if running.is_none() && own.presence(PROBE).await == Presence::Somebody {
        let setting = service.command_setting();
        return Err(format!("the member answers, but no process of {setting} runs; stop it"));
    }
    service.check_directory().await?;
    Ok(running.map_or("stopped".to_owned(), |run| run.to_string()))
}

/// Checks once that the member itself reports that it works.
pub(crate) async fn is_healthy(own: &Probe) -> Result<(), String> {
    own.confirms_health(PROBE).await.ok_or_else(|| NO_PROBE.to_owned())
}

/// Waits until the started member `is_up`. `limit` names the setting that the deadline comes from.
pub(crate) async fn until_up<F: Future<Output = Result<(), String>>>(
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
pub(crate) async fn until_healthy(
    service: &Service,
    own: &Probe,
    end: Instant,
    limit: &str,
) -> Result<(), String> {
    until_up(Some(service), || is_healthy(own), Wait::until(end, POLL), limit).await
}
