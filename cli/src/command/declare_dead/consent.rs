//! The operator's word: that hosts are powered off, which Quorate cannot know and never assumes, and
//! how far the flags that give it reach.

use quorate_ops::failure::{Failure, FailureKind, LocalReason};

use super::Guide;
use super::report::answers_for;
use crate::args::Confirmation;
use crate::command::parse::typed_words;
use crate::command::proposal::guide::command_with;
use crate::confirm::{ask, can_ask};

impl Guide<'_> {
    /// Returns whether time has passed since the flags were typed, so that they no longer answer.
    pub(super) fn has_waited(&self) -> bool {
        self.reporter.has_reported() || self.memory.has_followed
    }

    fn has_attested(&self, hosts: &[String]) -> bool {
        hosts.iter().all(|host| !self.has_waited() && self.args.powered_off.contains(host))
    }

    /// Returns the confirmation for a proposal on `target` that attests `hosts`.
    pub(super) fn consent(&self, target: &str, hosts: &[String]) -> Result<Confirmation, Failure> {
        if hosts.is_empty() && self.memory.rejoins.contains(target) {
            return Ok(self.args.confirmation.clone());
        }
        self.attest(hosts)
    }

    /// Asks whether `hosts` are off, and returns the confirmation for the step that attests it.
    ///
    /// After a wait there is none, nor without the attestation and a terminal. That step then still
    /// shows its cost before it asks or refuses.
    pub(super) fn attest(&self, hosts: &[String]) -> Result<Confirmation, Failure> {
        let confirm = self.args.confirmation.confirm.clone().filter(|_| !self.has_waited());
        if self.has_attested(hosts) {
            return Ok(Confirmation { confirm });
        }
        if !can_ask() {
            return Ok(Confirmation { confirm: None });
        }
        let names = hosts.join(",");
        self.env.printer.say(
            "These hosts must be powered off now, and stay off until the survivor has restarted. A \
             paused or disconnected host is not off.",
        );
        let typed = ask(&format!("If you have made sure of that, type their names ({names}): "))?;
        let typed: Vec<&str> = typed.split([',', ' ']).collect();
        if hosts.iter().all(|host| typed.contains(&host.as_str())) {
            return Ok(Confirmation { confirm });
        }
        let message = format!("nothing is signed without your word that {names} are powered off");
        Err(Failure::local(LocalReason::NotConfirmed, message)
            .help("power them off, or start them to lose nothing; then run this command again"))
    }

    /// Gives a missing confirmation the complete command, which also attests `hosts`.
    pub(super) fn completed(&self, mut failure: Failure, hosts: &[String]) -> Failure {
        if failure.kind != FailureKind::NotConfirmed || !failure.metadata.contains_key("flags") {
            return failure;
        }
        let name = failure.metadata.get("cluster").map_or(self.cluster.as_str(), String::as_str);
        let answers = answers_for(Some(name), hosts);
        let flags = answers.join(" ");
        let mut message = failure.message.split("; add ").next().unwrap_or_default().to_owned();
        if !self.has_attested(hosts) && !can_ask() {
            message += &format!(", and your word that these hosts are off: {}", hosts.join(", "));
        }
        if self.has_waited() && self.args.confirmation.confirm.is_some() {
            message += ", because it came up after this run began";
        }
        failure.message = format!("{message}; add {flags}");
        failure.with("flags", flags).help(command_with(without_answers(typed_words()), answers))
    }
}

/// Removes `--confirm` and `--powered-off` with their values.
fn without_answers(mut words: impl Iterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        if word == "--powered-off" {
            words.next();
        } else if !word.starts_with("--confirm") && !word.starts_with("--powered-off=") {
            kept.push(word);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_complete_command_drops_incomplete_answers() {
        let typed = "declare-dead --powered-off n2 kv --confirm=x --powered-off=n4 --no-wait";
        let kept = without_answers(typed.split(' ').map(str::to_owned));
        assert_eq!(kept, ["declare-dead", "kv", "--no-wait"]);
    }
}
