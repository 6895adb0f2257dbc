//! The operator's word: that hosts are powered off, which Quorate cannot know and never assumes, and
//! how far the flags that give it reach.

use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::watch::UNGATED_PARAM;

use super::Guide;
use super::attested::Attested;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::guide::confirm::{Confirm, Question};
use crate::guide::console::command_with;
use crate::proposal::start_wait::attest_staying_off;

impl Guide<'_> {
    /// Returns whether time has passed since the flags were typed, so that they no longer answer.
    pub(super) fn has_waited(&self) -> bool {
        self.reporter.has_reported() || self.memory.has_followed
    }

    fn has_attested(&self, hosts: &Attested) -> bool {
        let is_given = hosts.is_given_by(&self.args.powered_off, &self.args.stays_off);
        *hosts == Attested::NONE || (is_given && !self.has_waited())
    }

    /// Returns `hosts` as staying off if `--stays-off` names them all. Fewer would save no wait.
    pub(super) fn strengthened(&self, hosts: Attested) -> Attested {
        let staying = hosts.all_staying();
        if staying.is_given_by(&[], &self.args.stays_off) { staying } else { hosts }
    }

    /// Returns the confirmation for a proposal on `target` that attests `hosts`.
    pub(super) fn consent(&self, target: &str, hosts: &Attested) -> Result<Confirm, Failure> {
        if *hosts == Attested::NONE && self.memory.rejoins.contains(target) {
            return Ok(self.args.confirm.clone());
        }
        self.attest(hosts)
    }

    /// Asks whether `hosts` are off, and returns the confirmation for the step that attests it.
    ///
    /// After a wait there is none, nor without the attestation and a terminal. That step then still
    /// shows its cost before it asks or refuses.
    pub(super) fn attest(&self, hosts: &Attested) -> Result<Confirm, Failure> {
        Ok(self.offer(hosts.clone(), None)?.1)
    }

    /// Takes the one answer that follows a screen: the names of `hosts`, or without any, the answer to
    /// `question`. Flags must give both. Returns what was attested, as [`Self::offer`] does.
    pub(super) fn agree(
        &self,
        hosts: Attested,
        seconds: Option<u64>,
        question: &Question,
    ) -> Result<Attested, Failure> {
        let is_typed = !self.has_attested(&hosts) && self.console.can_ask();
        let (hosts, confirm) = self.offer(hosts, seconds)?;
        if !is_typed || confirm.is_some() {
            if question.cluster == self.cluster.as_str() {
                question.settle(&confirm, None, self.console)?;
            } else {
                question.settle_for_network(&confirm, self.console)?;
            }
        }
        Ok(hosts)
    }

    /// Like [`Self::attest`], for the author of a text, who may add that the hosts stay off if that
    /// saves `seconds`. Also returns what was attested.
    fn offer(&self, hosts: Attested, seconds: Option<u64>) -> Result<(Attested, Confirm), Failure> {
        attest_staying_off(&hosts.staying).iter().for_each(|line| self.console.explain(line));
        let confirm = self.args.confirm.clone().filter(|_| !self.has_waited());
        if self.has_attested(&hosts) {
            return Ok((hosts, confirm));
        }
        let (console, names) = (self.console, hosts.all().join(","));
        let seconds = seconds.filter(|_| hosts.staying.is_empty());
        let offer = |how: String| {
            seconds.map(|seconds| {
                format!(
                    "To save up to {seconds} s, {how}. You then promise that they, and these members' \
                     former hosts, STAY off until the survivor has started. If one is on or boots, \
                     two clusters may take writes."
                )
            })
        };
        if !self.console.can_ask() {
            let flag = offer(format!("give --stays-off {names} instead of --powered-off"));
            flag.into_iter().for_each(|line| console.explain(&line));
            return Ok((hosts, None));
        }
        if !hosts.off.is_empty() {
            console.say(
            "The lost hosts must be powered off now, and their members must not run until the \
             survivor has started. A paused or disconnected host, or a stopped container, is not off.",
        );
        }
        let word =
            offer(format!("add the word {STAYS_OFF} to their names, as in `{names} {STAYS_OFF}`"));
        word.into_iter().for_each(|line| console.say(&line));
        let answer = if hosts.staying.is_empty() {
            format!("({names})")
        } else {
            format!("and the word {STAYS_OFF} ({names} {STAYS_OFF})")
        };
        let typed =
            console.ask(&format!("To sign, make sure of that, and type their names {answer}: "))?;
        match answered(&hosts, &typed, seconds.is_some()) {
            Some(hosts) => Ok((hosts, confirm)),
            None => Err(unattested(&hosts, self.way_back())),
        }
    }

    /// Returns the way to drop a text that another operator has signed.
    fn way_back(&self) -> &'static str {
        if self.memory.has_quorum { "veto the proposal" } else { "add --new-plan" }
    }

    /// Gives a missing confirmation the complete command, which also attests `hosts`.
    pub(super) fn completed(&self, mut failure: Failure, hosts: &Attested) -> Failure {
        if failure.kind != Exit::NotConfirmed
            || !failure.metadata.contains_key("flags")
            || failure.metadata.contains_key(UNGATED_PARAM)
        {
            return failure;
        }
        let name = failure.metadata.get("cluster").map_or(self.cluster.as_str(), String::as_str);
        let answers = hosts.answers(Some(name));
        let flags = answers.join(" ");
        let mut message = failure.unconfirmed.take().unwrap_or_else(|| failure.message.clone());
        if !self.has_attested(hosts) && !self.console.can_ask() {
            for (state, hosts) in [("are off", &hosts.off), ("stay off", &hosts.staying)] {
                if !hosts.is_empty() {
                    message +=
                        &format!(", and your word that these hosts {state}: {}", hosts.join(", "));
                }
            }
        }
        if self.has_waited() && self.args.confirm.is_some() {
            message += ", because it came up after this run began";
        }
        failure.message = format!("{message}; add {flags}");
        let words = without_answers(self.console.typed_words().into_iter());
        failure.with("flags", flags).help(command_with(words, answers))
    }
}

/// Returns what the answer `typed` attests, unless that is less than `hosts`. It is more only if that
/// `is_offered`.
fn answered(hosts: &Attested, typed: &str, is_offered: bool) -> Option<Attested> {
    let typed: Vec<&str> = typed.split([',', ' ']).collect();
    let stays = typed.contains(&STAYS_OFF);
    let is_complete = hosts.all().iter().all(|host| typed.contains(&host.as_str()))
        && (stays || hosts.staying.is_empty());
    is_complete.then(|| if stays && is_offered { hosts.all_staying() } else { hosts.clone() })
}

fn unattested(hosts: &Attested, way_back: &str) -> Failure {
    let mut message = format!(
        "nothing is signed without your word that {} are powered off",
        hosts.all().join(",")
    );
    let mut help =
        "power them off, or start them to lose nothing; then run this command again".to_owned();
    if !hosts.staying.is_empty() {
        message += ", and stay off";
        help += &format!(". If they may boot, {way_back}, and begin again without stays-off");
    }
    Failure::local(LocalReason::NotConfirmed, message).help(help)
}

/// Removes `--confirm`, `--powered-off` and `--stays-off` with their values.
fn without_answers(mut words: impl Iterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        let flag = word.split('=').next().unwrap_or_default();
        if !["--confirm", "--powered-off", "--stays-off"].contains(&flag) {
            kept.push(word);
        } else if flag == word && flag != "--confirm" {
            words.next();
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_complete_command_drops_incomplete_answers() {
        let typed = "declare-dead --powered-off n2 --confirm kv --confirm=x --powered-off=n4 \
                     --stays-off n3 --stays-off=n5 --no-wait";
        let kept = without_answers(typed.split(' ').map(str::to_owned));
        assert_eq!(kept, ["declare-dead", "kv", "--no-wait"]);
    }

    #[test]
    fn names_alone_never_attest_that_hosts_stay_off() {
        let off = Attested::powered_off(vec!["n2".to_owned(), "n3".to_owned()]);
        let staying = off.all_staying();
        for (asked, typed, is_offered, given) in [
            (&off, "n2,n3", true, Some(&off)),
            (&off, "n3 n2 stays-off", true, Some(&staying)),
            (&off, "n2,n3 stays-off", false, Some(&off)),
            (&off, "n2 stays-off", true, None),
            (&staying, "n2,n3", false, None),
            (&staying, "n2,n3 stays-off", false, Some(&staying)),
        ] {
            assert_eq!(answered(asked, typed, is_offered).as_ref(), given, "{typed}");
        }
    }
}
