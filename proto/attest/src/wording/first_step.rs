//! The command that a verdict names: the way into the recovery planner for pages and the board.

use crate::id::ClusterId;
use crate::shell;

/// The first thing for an operator to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstStep {
    /// Read the plan in `status`.
    Status,
    /// Look for the cause with `doctor`.
    Doctor,
    /// Let `declare-dead` lead through the declaration and the regrowth.
    DeclareDead,
    /// Give the cluster its first start, or a cold start.
    Start,
    /// End a stall by a view change.
    ViewChange,
    /// Let shared hosts go on without a missing one.
    PermitHosts,
}

impl FirstStep {
    /// Returns the command line for `cluster`.
    pub fn command(self, cluster: &ClusterId) -> String {
        String::from(match self {
            Self::Status => shell::quorate("status"),
            Self::Doctor => shell::quorate("doctor"),
            Self::DeclareDead => shell::quorate("declare-dead").argument(cluster),
            Self::Start => shell::quorate("system start").option("--cluster", cluster),
            Self::ViewChange => shell::quorate("view-change").option("--cluster", cluster),
            Self::PermitHosts => shell::quorate("hosts permit"),
        })
    }

    /// Returns the step that a verdict's or a page's `command` names. The end of a halt is none of them.
    pub fn decode(command: &str) -> Option<Self> {
        match Vec::from_iter(command.split(' '))[..] {
            ["quorate", "status"] => Some(Self::Status),
            ["quorate", "doctor"] => Some(Self::Doctor),
            ["quorate", "declare-dead", ..] => Some(Self::DeclareDead),
            ["quorate", "system", "start", ..] => Some(Self::Start),
            ["quorate", "view-change", ..] => Some(Self::ViewChange),
            ["quorate", "hosts", "permit"] => Some(Self::PermitHosts),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_of_a_verdict_are_frozen() {
        for (step, command) in [
            (FirstStep::Status, "quorate status"),
            (FirstStep::Doctor, "quorate doctor"),
            (FirstStep::DeclareDead, "quorate declare-dead kv"),
            (FirstStep::Start, "quorate system start --cluster kv"),
            (FirstStep::ViewChange, "quorate view-change --cluster kv"),
            (FirstStep::PermitHosts, "quorate hosts permit"),
        ] {
            assert_eq!(step.command(&"kv".parse().unwrap()), command);
            assert_eq!(FirstStep::decode(command), Some(step));
        }
        assert_eq!(FirstStep::decode("quorate proposal create resume cluster:kv"), None);
        assert_eq!(FirstStep::decode(""), None);
    }
}
