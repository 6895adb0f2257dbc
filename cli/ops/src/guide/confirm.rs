//! Confirmation of dangerous actions. Each prompt has an equivalent flag, so no terminal is
//! required.
//!
//! * local: `[y/N]`, or `--confirm`
//! * cluster: the impact, then `[y/N]`, or `--confirm`
//! * irreversible: the impact, then the operator types the cluster's name and a number that depends
//!   on the current state; or `--confirm=CLUSTER --expect-answering N`, which the server checks
//!   atomically

use std::fmt::Display;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Class;
use quorate_attest::run::{Run, host_of};
use quorate_attest::watch::UNGATED_PARAM;

use super::console::{Console, command_with};
use crate::failure::{Failure, LocalReason};
use crate::proposal::former;
use crate::proposal::start_wait::{attest_staying_off, attest_ungated};

/// The flag `--confirm`, if it is given, with the name that may follow it.
pub type Confirm = Option<Option<String>>;

/// The danger level, which follows from the remediation's class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Danger {
    /// Affects one member and loses nothing.
    Local,
    /// Affects the whole cluster and can be undone.
    Cluster,
    /// Cannot be undone.
    Irreversible,
}

/// A confirmation prompt.
#[derive(Debug, Clone)]
pub struct Question {
    /// The kind of confirmation that it needs.
    pub danger: Danger,
    /// The guarded cluster, or else the network, whose name confirms an irreversible act.
    pub cluster: String,
    /// The action in a few words, such as `restart member:n4`.
    pub act: String,
    /// The impact, one fact per line.
    pub impact: Vec<String>,
    /// The number of members that answered recently, and the total.
    pub answering: Option<(u32, u32)>,
}

impl Question {
    /// Creates a prompt that does not ask for the number of answering members.
    pub fn new(danger: Danger, cluster: impl Display, act: String, impact: Vec<String>) -> Self {
        Self { danger, cluster: cluster.to_string(), act, impact, answering: None }
    }

    /// Creates the prompt before a `run` is proposed or approved, as `verb` says.
    pub(super) fn of_run(proposal: &Proposal, verb: &str) -> Option<Self> {
        let run = Run::of(proposal)?;
        let mut facts = run.describe(&proposal.param, proposal.executor.iter().map(host_of));
        facts.push(("reason", proposal.reason.to_text()));
        let impact = facts.iter().map(|(label, text)| format!("{label:12}{text}")).collect();
        Some(Self::new(
            Danger::Cluster,
            &proposal.cluster,
            format!("{verb} run {}", run.name),
            impact,
        ))
    }

    /// Creates the prompt before the approval of a text whose parameters the operator has not typed.
    pub(super) fn of_approval(text: &Proposal) -> Self {
        let mut impact = vec![format!("reason      {}", text.reason.to_text())];
        impact.extend(text.param.iter().map(|param| format!("param       {param}")));
        let act = format!("approve {} {}", text.kind, text.target);
        Self::of_run(text, "approve").unwrap_or(Self::new(
            Danger::Cluster,
            &text.cluster,
            act,
            impact,
        ))
    }

    /// Prompts, or takes the answer from the flags. Returns the number of answering members that
    /// the operator expects, for the server to check.
    ///
    /// # Errors
    /// `NOT_CONFIRMED`, with the flags to add.
    pub fn settle(
        &self,
        confirm: &Confirm,
        expect_answering: Option<u32>,
        console: &dyn Console,
    ) -> Result<Option<u32>, Failure> {
        self.settle_by("cluster", confirm, expect_answering, console)
    }

    /// Like [`Self::settle`] for an act on the whole deployment, which the network's name confirms.
    ///
    /// # Errors
    /// `NOT_CONFIRMED`, with the flags to add.
    pub fn settle_for_network(
        &self,
        confirm: &Confirm,
        console: &dyn Console,
    ) -> Result<(), Failure> {
        self.settle_by("network", confirm, None, console).map(drop)
    }

    /// `owner` is the kind of thing whose name confirms the act.
    fn settle_by(
        &self,
        owner: &str,
        confirm: &Confirm,
        expect_answering: Option<u32>,
        console: &dyn Console,
    ) -> Result<Option<u32>, Failure> {
        match confirm {
            Some(name) => self.by_flag(owner, name.as_deref(), expect_answering),
            None if console.can_ask() => self.by_person(owner, expect_answering, console),
            None => Err(self.refused("this needs a confirmation")),
        }
    }

    /// Refuses unless the signer has said, or is about to be asked, that `hosts` stay off. `--confirm`
    /// alone would sign that unread.
    pub fn check_staying_off(
        &self,
        hosts: &[String],
        is_attested: bool,
        confirm: &Confirm,
        can_ask: bool,
    ) -> Result<(), Failure> {
        if hosts.is_empty() || is_attested || (confirm.is_none() && can_ask) {
            return Ok(());
        }
        let flags = match confirm {
            Some(_) => "--stays-off".to_owned(),
            None => format!("{} --stays-off", self.flags()),
        };
        Err(not_staying_off(&self.act, hosts, &flags).with("cluster", &self.cluster))
    }

    /// Returns the flags that confirm without a terminal.
    fn flags(&self) -> String {
        match (self.danger, self.answering) {
            (Danger::Local | Danger::Cluster, _) => "--confirm".to_owned(),
            (Danger::Irreversible, None) => format!("--confirm={}", self.cluster),
            (Danger::Irreversible, Some((answering, _))) => {
                format!("--confirm={} --expect-answering {answering}", self.cluster)
            }
        }
    }

    fn refused(&self, why: &str) -> Failure {
        unconfirmed(format!("{}: {why}", self.act), &self.flags()).with("cluster", &self.cluster)
    }

    fn by_flag(
        &self,
        owner: &str,
        name: Option<&str>,
        answering: Option<u32>,
    ) -> Result<Option<u32>, Failure> {
        if self.danger < Danger::Irreversible {
            return Ok(answering);
        }
        match name {
            None => {
                return Err(
                    self.refused(&format!("it cannot be undone, so the {owner} must be named"))
                );
            }
            Some(name) if name != self.cluster => {
                return Err(self.refused(&format!("{name:?} is not this {owner}'s name")));
            }
            Some(_) => {}
        }
        if answering.is_none() && self.answering.is_some() {
            return Err(self.refused("state how many members are answering"));
        }
        Ok(answering)
    }

    fn by_person(
        &self,
        owner: &str,
        expected: Option<u32>,
        console: &dyn Console,
    ) -> Result<Option<u32>, Failure> {
        if self.danger > Danger::Local {
            for line in &self.impact {
                console.say(&format!("  {line}"));
            }
        }
        if self.danger < Danger::Irreversible {
            let agrees = console.agrees(&format!("{}?", self.act))?;
            return if agrees { Ok(expected) } else { Err(self.refused("the answer was no")) };
        }
        let typed =
            console.ask(&format!("{} cannot be undone. Type the {owner}'s name: ", self.act))?;
        if typed != self.cluster {
            return Err(self.refused(&format!("that is not the {owner}'s name")));
        }
        let Some((answering, members)) = self.answering else { return Ok(expected) };
        let typed = console.ask(&format!(
            "{answering} of {members} members answered recently. If you expect that, type {answering}: "
        ))?;
        match typed.parse() {
            Ok(number) if number == answering => Ok(Some(expected.unwrap_or(number))),
            _ => Err(self.refused("that number does not match")),
        }
    }
}

/// Returns the refusal of `act`, which attests that `hosts` stay off and needs `flags` for that.
pub fn not_staying_off(act: &str, hosts: &[String], flags: &str) -> Failure {
    let message = format!(
        "{act} attests that these hosts are powered off now, and STAY off until the survivor has \
         started: {}. If one is on, or boots before then, two clusters may take writes. Make sure \
         of that yourself",
        hosts.join(", ")
    );
    unconfirmed(message, flags)
}

/// Returns the refusal of an act that `flags` would confirm.
pub(super) fn unconfirmed(cause: String, flags: &str) -> Failure {
    let mut failure = Failure::local(LocalReason::NotConfirmed, format!("{cause}; add {flags}"));
    failure.unconfirmed = Some(cause);
    failure.with("flags", flags)
}

pub(crate) fn danger_of(class: Class) -> Danger {
    match class {
        Class::Local => Danger::Local,
        Class::Cluster => Danger::Cluster,
        Class::Irreversible | Class::Charter | Class::Abandon => Danger::Irreversible,
    }
}

/// Tells the proposer or approver of a declaration what its attestations promise.
pub(crate) fn warn_of_attestations(proposal: &Proposal, console: &dyn Console) {
    let attested = Declaration::hows(proposal).filter(|(_, how)| matches!(how, How::Attest(_)));
    let members: Vec<String> = attested.map(|(member, _)| member.to_string()).collect();
    for host in proposal.attested_hosts() {
        console.explain(&format!("You attest that the replaced host {host} runs no member."));
    }
    if !members.is_empty() {
        console.explain(&format!(
            "You attest that these members are stopped: {}. That must stay true until the survivor \
             has started.",
            members.join(", ")
        ));
        console.explain(
            "A paused member or host is not stopped: it resumes without passing its gate.",
        );
    }
    for line in attest_staying_off(&former::staying_off(proposal)) {
        console.explain(&line);
    }
}

/// Takes the signer's word for each member of `proposal` that no gate keeps stopped. That promise
/// outlasts the recovery, so no other flag or answer gives it.
pub fn confirm_ungated(proposal: &Proposal, console: &dyn Console) -> Result<(), Failure> {
    const WORD: &str = "off-until-armed";
    let mut members = Vec::from_iter(proposal.params(UNGATED_PARAM).map(|it| it.value.to_string()));
    members.iter().for_each(|member| console.say(&attest_ungated(member)));
    members.retain(|member| !console.off_until_armed().contains(member));
    let question = format!("If you have made sure of that, type {WORD}: ");
    if members.is_empty() || (console.can_ask() && console.ask(&question)? == WORD) {
        return Ok(());
    }
    let names = members.join(",");
    let cause = format!(
        "nothing is signed without your word that these members stay stopped until their hosts are \
         armed or their data is wiped: {names}"
    );
    let flags = [format!("--{WORD}"), names.clone()];
    let failure = unconfirmed(cause, &flags.join(" ")).with(UNGATED_PARAM, names);
    Err(failure.help(command_with(console.typed_words(), flags)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::exit::Exit;

    fn question(danger: Danger) -> Question {
        Question {
            danger,
            cluster: "shop".to_owned(),
            act: "wipe-member member:n4".to_owned(),
            impact: Vec::new(),
            answering: Some((2, 5)),
        }
    }

    #[test]
    fn local_and_cluster_dangers_are_confirmed_by_the_flag_alone() {
        for danger in [Danger::Local, Danger::Cluster] {
            assert_eq!(question(danger).by_flag("cluster", None, None).ok(), Some(None));
        }
    }

    #[test]
    fn a_confirmation_alone_does_not_attest_that_hosts_stay_off() {
        let (question, hosts) = (question(Danger::Irreversible), ["n2".to_owned()]);
        let flags = Some(Some("shop".to_owned()));
        assert!(question.check_staying_off(&[], false, &flags, false).is_ok());
        assert!(question.check_staying_off(&hosts, true, &flags, false).is_ok());
        let failure =
            question.check_staying_off(&hosts, false, &flags, false).expect_err("refused");
        assert_eq!(failure.metadata["flags"], "--stays-off");
        assert!(failure.message.contains("STAY off until the survivor has started: n2"));
    }

    #[test]
    fn an_irreversible_act_needs_the_cluster_name_and_the_answering_count() {
        let question = question(Danger::Irreversible);
        assert_eq!(question.by_flag("cluster", Some("shop"), Some(2)).ok(), Some(Some(2)));
        for (name, number) in [(None, Some(2)), (Some("shop2"), Some(2)), (Some("shop"), None)] {
            let failure = question.by_flag("cluster", name, number).expect_err("refused");
            assert_eq!(failure.kind, Exit::NotConfirmed);
            assert_eq!(failure.metadata["flags"], "--confirm=shop --expect-answering 2");
        }
    }

    #[test]
    fn a_refusal_says_whether_the_cluster_or_the_network_is_to_be_named() {
        let question = question(Danger::Irreversible);
        for (name, said) in
            [(None, "the network must be named"), (Some("kv"), "this network's name")]
        {
            let failure = question.by_flag("network", name, None).expect_err("refused");
            assert!(failure.message.contains(said), "{}", failure.message);
        }
    }
}
