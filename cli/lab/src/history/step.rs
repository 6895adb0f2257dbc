//! The steps of a history, and their text.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::{Layout, MEMBERS, Shape};

/// The verbs of one kind of system.
pub(super) trait Vocabulary: Copy + PartialEq + Sync + 'static {
    /// Each verb's word, and the fewest and most members that it takes.
    const VERBS: &'static [(Self, &'static str, usize, usize)];
    /// Some steps, for an error message.
    const EXAMPLE: &'static str;

    /// Lists the members that a step can name.
    fn members() -> Vec<Who>;

    /// Returns whether the verb chooses the deployment.
    fn is_layout(self) -> bool;

    /// Returns whether the verb waits until the cluster works again, which ends an episode.
    fn is_recovery(self) -> bool;
}

/// The action of a step. `docs/how-to/write-a-system-file.md` describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Shared,
    Dedicated,
    SharedFive,
    DedicatedFive,
    Hang,
    Crash,
    Lag,
    Cut,
    Damage,
    Erase,
    Empty,
    Older,
    Foreign,
    Hold,
    Hide,
    Async,
    Agentless,
    Start,
    ByHand,
    Watch,
    Midway(Interruption),
    Off,
    Lose,
    LoseCoordinators,
    EraseCoordinators,
    On,
    Return,
    Rotate,
    RotateOperator,
    Backup,
    BackupData,
    Doctor,
    Compare,
    Serve,
    DeclareDead,
    Recover,
}

/// A fault that strikes during the next recovery. The first three wait until an agent has claimed a
/// decision, and the others for the recovery of the coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interruption {
    /// That agent's host loses power, and boots.
    Reboot,
    /// That agent's host is lost.
    Lose,
    /// Every coordinator is killed, and starts again.
    CrashCoordinators,
    /// The surviving coordinator's host loses power and boots, once it is suspended.
    RebootCollected,
    /// The same happens once the plan is applied there.
    RebootApplied,
}

const VERBS: [(Verb, &str, usize, usize); 40] = [
    (Verb::Shared, "shared", 0, 0),
    (Verb::Dedicated, "dedicated", 0, 0),
    (Verb::SharedFive, "shared-five", 0, 0),
    (Verb::DedicatedFive, "dedicated-five", 0, 0),
    (Verb::Hang, "hang", 1, 1),
    (Verb::Crash, "crash", 1, 5),
    (Verb::Lag, "lag", 1, 1),
    (Verb::Cut, "cut", 1, 1),
    (Verb::Damage, "damage", 1, 5),
    (Verb::Erase, "erase", 1, 5),
    (Verb::Empty, "empty", 1, 5),
    (Verb::Older, "older", 1, 5),
    (Verb::Foreign, "foreign", 1, 1),
    (Verb::Hold, "hold", 1, 5),
    (Verb::Hide, "hide", 2, 4),
    (Verb::Async, "async", 0, 0),
    (Verb::Agentless, "agentless", 1, 5),
    (Verb::Start, "start", 1, 5),
    (Verb::ByHand, "by-hand", 0, 0),
    (Verb::Watch, "watch", 0, 0),
    (Verb::Midway(Interruption::Reboot), "midway-reboot", 0, 0),
    (Verb::Midway(Interruption::Lose), "midway-lose", 0, 0),
    (Verb::Midway(Interruption::CrashCoordinators), "midway-crash-coordinators", 0, 0),
    (Verb::Midway(Interruption::RebootCollected), "midway-reboot-collected", 0, 0),
    (Verb::Midway(Interruption::RebootApplied), "midway-reboot-applied", 0, 0),
    (Verb::Off, "off", 1, 5),
    (Verb::Lose, "lose", 1, 4),
    (Verb::LoseCoordinators, "lose-coordinators", 0, 0),
    (Verb::EraseCoordinators, "erase-coordinators", 0, 0),
    (Verb::On, "on", 0, 5),
    (Verb::Return, "return", 0, 0),
    (Verb::Rotate, "rotate", 1, 1),
    (Verb::RotateOperator, "rotate-operator", 0, 0),
    (Verb::Backup, "backup", 0, 0),
    (Verb::BackupData, "backup-data", 1, 1),
    (Verb::Doctor, "doctor", 0, 0),
    (Verb::Compare, "compare", 0, 0),
    (Verb::Serve, "serve", 0, 0),
    (Verb::DeclareDead, "declare-dead", 0, 0),
    (Verb::Recover, "recover", 0, 0),
];

impl Vocabulary for Verb {
    const VERBS: &'static [(Self, &'static str, usize, usize)] = &VERBS;
    const EXAMPLE: &'static str = "lose n2 n3, recover";

    fn members() -> Vec<Who> {
        MEMBERS.into_iter().map(Who::Member).chain([Who::Writer, Who::Standby]).collect()
    }

    fn is_layout(self) -> bool {
        matches!(self, Self::Shared | Self::Dedicated | Self::SharedFive | Self::DedicatedFive)
    }

    fn is_recovery(self) -> bool {
        matches!(self, Self::Serve | Self::DeclareDead | Self::Recover)
    }
}

/// A member, by its name or by its role when the step begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    Member(&'static str),
    /// The member that acknowledged the newest write.
    Writer,
    /// The first running member besides that one.
    Standby,
}

impl Who {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Member(name) => name,
            Self::Writer => "writer",
            Self::Standby => "standby",
        }
    }
}

/// One step, such as `lose n2 n3`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step<V = Verb> {
    pub verb: V,
    pub members: Vec<Who>,
}

impl<V: Vocabulary> Step<V> {
    pub(super) fn is_layout(&self) -> bool {
        self.verb.is_layout()
    }

    pub(super) fn is_recovery(&self) -> bool {
        self.verb.is_recovery()
    }
}

impl<V: Vocabulary> FromStr for Step<V> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let word = words.next().unwrap_or_default();
        let Some((verb, _, fewest, most)) = V::VERBS.iter().copied().find(|it| it.1 == word) else {
            let known = Vec::from_iter(V::VERBS.iter().map(|it| it.1)).join(", ");
            return Err(format!("there is no step {word:?}; the steps are {known}"));
        };
        let mut members = Vec::new();
        for name in words {
            let who =
                V::members().into_iter().find(|who| who.word() == name && !members.contains(who));
            members.push(who.ok_or_else(|| {
                let known = Vec::from_iter(V::members().into_iter().map(Who::word)).join(", ");
                format!(
                    "{word} {name}: name each of {known} at most once, and end a step with a comma"
                )
            })?);
        }
        if !(fewest..=most).contains(&members.len()) {
            return Err(match (fewest, most) {
                (0, 0) => format!("{word} takes no member"),
                (1, 1) => format!("{word} takes one member"),
                _ => format!("{word} takes {fewest} to {most} members"),
            });
        }
        Ok(Self { verb, members })
    }
}

impl<V: Vocabulary> Display for Step<V> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let word = V::VERBS.iter().find(|it| it.0 == self.verb).map(|it| it.1);
        let words = word.into_iter().chain(self.members.iter().map(|who| who.word()));
        out.write_str(&Vec::from_iter(words).join(" "))
    }
}

/// A list of steps, separated by commas in its text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct History<V = Verb>(pub(super) Vec<Step<V>>);

impl History {
    /// Returns the deployment that the steps need: by default three members on shared hosts.
    pub(super) fn shape(&self) -> Shape {
        let has = |verbs: [Verb; 2]| self.0.iter().any(|step| verbs.contains(&step.verb));
        let is_dedicated = has([Verb::Dedicated, Verb::DedicatedFive]);
        Shape {
            layout: if is_dedicated { Layout::Dedicated } else { Layout::Shared },
            members: if has([Verb::SharedFive, Verb::DedicatedFive]) { 5 } else { 3 },
            expires_early: has([Interruption::Reboot, Interruption::Lose].map(Verb::Midway)),
        }
    }

    /// Refuses steps that do not suit the number of members.
    pub(super) fn check_members(&self) -> Result<(), String> {
        let count = self.shape().members;
        for step in &self.0 {
            let named = step.members.len();
            if step.members.iter().any(|who| MEMBERS[count..].contains(&who.word())) {
                return Err(format!("{step}: begin with shared-five or dedicated-five"));
            }
            if step.verb == Verb::Lose && named >= count {
                return Err(format!("lose takes 1 to {} members", count - 1));
            }
            if step.verb == Verb::Hide && (named >= count || 2 * named < count) {
                return Err(format!("{step}: name most of the {count} members, but not all"));
            }
        }
        Ok(())
    }
}

impl<V: Vocabulary> FromStr for History<V> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let steps = text.split([',', '\n']).filter(|step| !step.trim().is_empty());
        let steps = steps.map(str::parse).collect::<Result<Vec<Step<V>>, _>>()?;
        if steps.is_empty() {
            return Err(format!("name at least one step, as in '{}'", V::EXAMPLE));
        }
        if let Some(late) = steps.iter().skip(1).find(|step| step.is_layout()) {
            return Err(format!("{late} can only be the first step"));
        }
        Ok(Self(steps))
    }
}

impl<V: Vocabulary> Display for History<V> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(&Vec::from_iter(self.0.iter().map(ToString::to_string)).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_history_parses_to_itself() {
        let text = "dedicated, lag standby, lose n1 writer, on, erase-coordinators, recover";
        assert_eq!(text.parse::<History>().unwrap().to_string(), text);
        assert_eq!(" off  n1\nserve,".parse::<History>().unwrap().to_string(), "off n1, serve");
    }

    #[test]
    fn a_wrong_step_is_refused_with_the_choices() {
        for (text, error) in [
            ("", "at least one step"),
            ("loose n1", "the steps are shared, dedicated, shared-five"),
            ("lose n6", "n1, n2, n3, n4, n5, writer, standby"),
            ("lose n4", "begin with shared-five"),
            ("shared-five, hide n1 n2", "most of the 5 members"),
            ("lose n1 n1", "at most once"),
            ("lose n1 recover", "end a step with a comma"),
            ("lose n1 n2 n3", "lose takes 1 to 2 members"),
            ("hang", "hang takes one member"),
            ("serve n1", "serve takes no member"),
            ("serve, shared", "shared can only be the first step"),
        ] {
            let refusal = text.parse::<History>().and_then(|it| it.check_members()).unwrap_err();
            assert!(refusal.contains(error), "{text}: {refusal}");
        }
    }
}
