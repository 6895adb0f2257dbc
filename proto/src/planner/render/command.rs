//! The command line of each operation.

use std::path::Path;

use quorate_attest::declaration::RETURN_PARAM;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::shell::{self, Command, quorate};

use super::Renderer;
use crate::names::{last, short};
use crate::planner::step::{Declare, Operation, StopEvidence};

/// The path of an agent's configuration, as the packages install it.
pub const AGENT_CONFIG: &str = "/etc/quorate/agent/agent.toml";
/// The script beside that configuration that sets a member up.
pub const SETUP_FILE: &str = "setup-member.sh";
/// The next step while a settlement is open.
pub const SETTLE: &str = "quorate recover settle";
/// The one command on a new host.
pub const UP: [&str; 3] = ["sudo", "quorate", "up"];
/// The value of `--accept-loss` for data that has no history in common with the kept one.
const UNRELATED: &str = "unrelated";

impl Declare {
    /// Returns the flags and values that describe the declaration to `proposal create`.
    pub fn options(&self) -> Vec<(&'static str, String)> {
        let mut options = vec![("--survivor", self.survivor.to_string())];
        for other in &self.others {
            options.push((if other.is_fenced { "--fenced" } else { "--dead" }, other.to_string()));
        }
        options.extend(self.returns().map(|param| ("--param", param)));
        options
    }

    /// Lists the values of `--param` for the members that rejoin by the same vote.
    pub fn returns(&self) -> impl Iterator<Item = String> {
        let returning = self.others.iter().filter(|other| other.returns);
        returning.map(|other| format!("{RETURN_PARAM}={}", other.member))
    }
}

/// Returns the guided command that adopts the restored data of `cluster`.
pub(in crate::planner) fn adopting(cluster: &ClusterId) -> Command {
    quorate("declare-dead").argument(cluster).option("--accept-loss", UNRELATED)
}

/// Adds the caller's `--context` to a command that a coordinator has suggested.
pub fn in_context(command: &str, context: Option<&str>) -> String {
    let option = match context.filter(|_| !command.is_empty()) {
        None => return command.to_owned(),
        Some(name) if name.starts_with('-') => shell::command([format!("--context={name}")]),
        Some(name) => shell::command(["--context", name]),
    };
    // In a shell, only arguments follow `--`.
    match command.split_once(" -- ") {
        Some((options, arguments)) => format!("{options} {option} -- {arguments}"),
        None => format!("{command} {option}"),
    }
}

/// Adds the attestation that the hosts of `members` are off.
pub(super) fn attesting(command: Command, members: &[MemberId]) -> Command {
    members.iter().fold(command, |command, member| {
        command.option("--dead", format_args!("{member}={}", StopEvidence::Attested))
    })
}

fn create(kind: &str, member: &MemberId) -> Command {
    quorate("proposal create").argument(kind).argument(format_args!("member:{member}"))
}

impl Renderer {
    /// Returns the words of the command that carries out `operation`.
    pub fn arguments(&self, operation: &Operation) -> Vec<String> {
        let on_host = |verb| quorate(verb).option("--config", AGENT_CONFIG);
        let of_decision =
            |verb, number: &u64| quorate(verb).argument(format_args!("{}/{number}", self.cluster));
        let approved = |command: Command, reason: &str| {
            self.proposing(command.option("--reason", reason).flag("--approve"))
        };
        let fence =
            |command: Command| approved(command.option("--param", "gate=closed"), "primary lost");
        let command = match operation {
            Operation::Cure { cause, .. } => {
                quorate("agent cure").argument(cause).option("--config", AGENT_CONFIG)
            }
            Operation::Remove { .. } => self.calling(quorate("apply")),
            Operation::Withdraw { proposal, operator } => {
                let withdraw = quorate("proposal withdraw").argument(short(proposal));
                self.signed_by(withdraw.option("--reason", "its preflight fails"), operator)
            }
            Operation::Arm(_) => on_host("system arm").flag("--no-restart"),
            Operation::StartMember(_) => on_host("agent start-member"),
            Operation::Hold(_, symptom) => {
                on_host("agent hold").option("--reason", symptom).flag("--wait")
            }
            Operation::Restart(member, symptom) => {
                self.proposing(quorate("restart").argument(member).option("--reason", symptom))
            }
            Operation::Adopt(member) => {
                let restart = create("restart", member).option("--param", "planned=yes");
                approved(restart.option("--accept-loss", UNRELATED), "restored")
            }
            Operation::Release(_) => on_host("agent release").flag("--wait"),
            Operation::RunAgent(_) => on_host("agent run"),
            Operation::Enrol { agent, .. } => {
                let enrol = quorate("agent enrol").argument(last(agent));
                self.calling(
                    enrol.option("--new-journal", AGENT_CONFIG).option("--reason", "new host"),
                )
            }
            Operation::Join { .. } => return UP.map(str::to_owned).into(),
            Operation::Declare(Declare { is_restored: true, .. }) => {
                self.calling(adopting(&self.cluster))
            }
            Operation::Declare(declare) => {
                let mut command = quorate("proposal create declare-dead");
                for (flag, value) in declare.options() {
                    command = command.option(flag, value);
                }
                if declare.is_adoption {
                    command = command.option("--accept-loss", UNRELATED);
                } else if let Some(loss) = declare.loss {
                    command = command.option("--accept-loss", loss);
                }
                approved(command, "quorum lost")
            }
            Operation::Start { absent, .. } => {
                let command = self.proposing(attesting(quorate("system start"), absent));
                // A guided command goes on only once the start has ended.
                if self.is_guided { command.flag("--wait") } else { command }
            }
            Operation::Rejoin(member) => approved(create("rejoin", member), "back to full size"),
            Operation::Replace(member) => self.proposing(quorate("rejoin").argument(member)),
            Operation::SetAside(member) => approved(
                create("rejoin", member).option("--accept-loss", UNRELATED),
                "back to full size",
            ),
            Operation::Readmit(member) => approved(create("readmit", member), "back to full size"),
            Operation::Failover(member) => fence(create("failover", member)),
            Operation::Isolate(member) => fence(create("isolate-member", member)),
            Operation::Copy { source, .. } => {
                let script = Path::new(AGENT_CONFIG).with_file_name(SETUP_FILE);
                let words = ["sh".to_owned(), script.display().to_string(), "standby".to_owned()];
                return words.into_iter().chain(source.clone()).collect();
            }
            Operation::Vote { proposal, operator, .. } => self.vote(proposal, last(operator)),
            Operation::Inspect { proposal, .. } => {
                self.calling(quorate("proposal show").argument(short(proposal)))
            }
            Operation::Follow { decision, .. } => {
                self.calling(of_decision("decision show", decision).flag("--wait"))
            }
            Operation::LookAgain { .. } | Operation::Repair(_) => self.calling(quorate("status")),
            Operation::Reissue { decision } => {
                self.calling(of_decision("action reissue", decision).flag("--wait"))
            }
            Operation::Abandon { decision, .. } => {
                let abandon = of_decision("action abandon", decision);
                self.calling(
                    abandon.option("--stopped", "powered-off").option("--reason", "executor lost"),
                )
            }
            Operation::PermitHosts => self.calling(quorate("hosts permit")),
            Operation::Upgrade => quorate("upgrade"),
            Operation::Collect => quorate("recover collect").option("--out", "survivor.collection"),
        };
        command.arguments().into_iter().map(str::to_owned).collect()
    }

    /// Returns the same as one line for a POSIX shell.
    pub fn command(&self, operation: &Operation) -> String {
        shell::command(self.arguments(operation))
    }

    /// Completes a command that talks to the coordinators as the reader.
    fn calling(&self, command: Command) -> Command {
        self.context.iter().fold(command, |command, context| command.option("--context", context))
    }

    /// Completes a command that opens a proposal.
    pub(super) fn proposing(&self, mut command: Command) -> Command {
        if self.names_cluster {
            command = command.option("--cluster", &self.cluster);
        }
        self.calling(command)
    }

    fn vote(&self, proposal: &str, operator: &str) -> Command {
        self.signed_by(quorate("vote approve").argument(short(proposal)), operator).flag("--wait")
    }

    fn signed_by(&self, command: Command, operator: &str) -> Command {
        if self.contexts.iter().any(|context| context == operator) {
            command.option("--context", operator)
        } else {
            command.option("--key", format_args!("{operator}.pem"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_quoted_and_precedes_arguments_that_look_like_flags() {
        for (command, context, expected) in [
            ("quorate status", None, "quorate status"),
            ("", Some("ben"), ""),
            ("quorate status", Some("b n"), "quorate status --context 'b n'"),
            (
                "quorate declare-dead -- -kv",
                Some("ben"),
                "quorate declare-dead --context ben -- -kv",
            ),
        ] {
            assert_eq!(in_context(command, context), expected);
        }
    }
}
