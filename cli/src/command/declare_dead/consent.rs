//! The operator's word that hosts are powered off, which Quorate cannot know and never assumes.

use quorate_ops::failure::{Failure, FailureKind, LocalReason};

use super::Guide;
use crate::args::Confirmation;
use crate::command::parse::typed_words;
use crate::command::proposal::guide::command_with;
use crate::confirm::{ask, can_ask};

impl Guide<'_> {
    fn has_attested(&self, hosts: &[String]) -> bool {
        hosts.iter().all(|host| self.args.powered_off.contains(host))
    }

    /// Asks whether `hosts` are off, and returns the confirmation for the step that attests it.
    ///
    /// Without the attestation and without a terminal there is none. That step then still shows its
    /// cost before it refuses.
    pub(super) fn attest(&self, hosts: &[String]) -> Result<Confirmation, Failure> {
        if self.has_attested(hosts) {
            return Ok(self.args.confirmation.clone());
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
            return Ok(self.args.confirmation.clone());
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
        let answers = self.reporter.answers(hosts);
        let flags = answers.join(" ");
        let mut message = failure.message.split("; add ").next().unwrap_or_default().to_owned();
        if !self.has_attested(hosts) && !can_ask() {
            message += &format!(", and your word that these hosts are off: {}", hosts.join(", "));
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
