//! Runs a command whose only good answer is exit code 0.

use std::time::Duration;

use crate::action::Order;
use crate::toolkit::command::SiteCommand;

/// Runs `command`, as part of `order` if it has an effect, and returns its output if it exits with 0.
pub(crate) async fn run(
    command: &SiteCommand,
    order: Option<&Order>,
    deadline: Duration,
) -> Result<String, String> {
    let ended = match order {
        Some(order) => command.run(Some(&order.proposal), deadline, &order.stop).await,
        None => command.ask(deadline).await,
    };
    let output = ended.map_err(|why| format!("{}: {why}", command.name()))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(format!("{} ended with {}", command.name(), output.summary()))
}
