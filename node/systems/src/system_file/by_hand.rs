//! A file's starts as a person makes them without Quorate, for the bare twin of `system test`.

use quorate_member::profile::HostPort;

use super::placeholder::Values;
use super::settings::{Steps, SystemFile};

/// The reason for a start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartOccasion {
    /// The member founds the cluster.
    First,
    /// The member joins the founder at this address.
    Join(HostPort),
    /// The member is the first to start after all have stopped.
    Alone,
    /// The member follows that one.
    Return,
}

/// The steps around one start. Each command is a program with its arguments.
#[derive(Debug)]
pub struct StartByHand {
    /// The command that prepares the start.
    pub before: Option<Vec<String>>,
    /// Further arguments of the start command.
    pub arguments: Vec<String>,
    /// The commands that are then repeated until they succeed.
    pub after: Vec<Vec<String>>,
}

impl SystemFile {
    /// Returns the command that runs a throw-away member without a gate.
    pub fn ungated_command(&self, values: &Values) -> Option<Vec<String>> {
        let own = self.test.as_ref().and_then(|test| test.command.as_ref());
        Some(own.or(self.command.as_ref())?.start_command(values))
    }

    /// Returns the steps around the start of the member that `values` describes.
    pub fn start_by_hand(&self, occasion: &StartOccasion, values: Values) -> StartByHand {
        let returning = Steps { before: self.alone.before_return.clone(), ..Steps::default() };
        let (steps, on_survivor, values) = match occasion {
            StartOccasion::First => {
                (self.first.as_ref().unwrap_or(&self.alone.steps), None, values)
            }
            StartOccasion::Join(founder) => {
                (&self.join.steps, self.join.on_survivor.as_ref(), values.with_survivor(founder))
            }
            StartOccasion::Alone => (&self.alone.steps, None, values),
            StartOccasion::Return => (&returning, None, values),
        };
        let after = on_survivor.into_iter().chain(&steps.after);
        StartByHand {
            before: steps.before.as_ref().map(|script| script.command(&values)),
            arguments: steps.arguments(&values),
            after: after.map(|script| script.command(&values)).collect(),
        }
    }
}
