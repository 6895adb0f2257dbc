//! Operators who run the page's command at a terminal, and then those that their screens name.
//!
//! They add only what no output can know: the answers to prompts, and a new host's name and folder. Every
//! command and prompt is counted.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_attest::shell;
use quorate_ops::files::AGENT_CONFIG;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::sleep;

use super::site::{CLUSTER, LOST, MEMBERS, Machine, OPERATORS, Site};
use super::terminal::{Shown, Step, Terminal};

/// The words with which a command reports that the cluster serves, and still lacks members.
pub(super) const NEW_HOSTS: &str = "serves. Still declared dead";
/// The words with which it reports that nothing is left to do.
pub(super) const DONE: &str = "serves, and has no dead member";
const UP: &str = "sudo quorate up";
const GUIDE: &str = "quorate declare-dead ";
const RESTORE: &str = "quorate data restore ";
const POLL: Duration = Duration::from_millis(100);

/// The work that the operators have done.
#[derive(Debug, Clone, Default)]
pub(super) struct Effort {
    /// The commands, as they were printed.
    pub(super) commands: Vec<String>,
    /// The number of prompts on each machine.
    pub(super) prompts: BTreeMap<&'static str, usize>,
}

/// The operators of a site.
pub(super) struct Operators<'a> {
    site: &'a Site,
    /// Whether the third operator takes part too, which ends a veto window.
    all_vote: bool,
    effort: RefCell<Effort>,
    /// The new hosts that have printed their fingerprints.
    waiting: RefCell<BTreeSet<&'static str>>,
    last_line: RefCell<String>,
    have_attested: Cell<bool>,
}

impl<'a> Operators<'a> {
    pub(super) fn new(site: &'a Site, all_vote: bool) -> Self {
        let (effort, waiting, last_line, have_attested) = Default::default();
        Self { site, all_vote, effort, waiting, last_line, have_attested }
    }

    /// Returns whether any of them has given its word that a host is off.
    pub(super) fn have_attested(&self) -> bool {
        self.have_attested.get()
    }

    pub(super) fn effort(&self) -> Effort {
        self.effort.borrow().clone()
    }

    /// Describes how far they have come, for an error message.
    pub(super) fn progress(&self) -> String {
        format!(
            "they ran {:?}, and last read {:?}",
            self.effort().commands,
            self.last_line.borrow()
        )
    }

    /// Returns the guided command that the page names, or else the one that its `command` prints.
    pub(super) async fn read_page(&self, summary: &str, command: &str) -> Result<Step> {
        let mut text = summary.to_owned();
        // Coordinators that are electing a leader give no advice, so it may take several runs.
        loop {
            let rest = text.split_once(GUIDE).map(|(_, rest)| rest);
            if let Some(cluster) = rest.and_then(|rest| rest.split(['`', ' ', '\n']).next()) {
                return Ok(Step::on_call(&format!("{GUIDE}{cluster}")));
            }
            sleep(POLL).await;
            text = self.run(&Step::on_call(command), |_| Ok(())).await?.1.join("\n");
        }
    }

    /// Takes the steps `first` and all that they lead to, until no command runs any more. The operator on
    /// call must have read `goal` by then; returns the steps that are printed after it.
    pub(super) async fn follow(&self, first: Vec<Step>, goal: &str) -> Result<Vec<Step>> {
        let (printed, mut steps) = unbounded_channel();
        for step in first {
            printed.send(step)?;
        }
        let (mut running, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
        let (mut taken, mut later) = (Vec::new(), None);
        loop {
            tokio::select! {
                biased;
                Some(step) = steps.recv() => {
                    // Several screens name the same step, also while it runs.
                    if self.is_due(&step) && !taken.contains(&step) && busy.insert(step.on) {
                        taken.push(step.clone());
                        running.push(self.take(step, goal, &printed));
                    }
                }
                ended = running.next() => {
                    let Some((machine, after_goal)) = ended.transpose()? else { break };
                    busy.remove(&machine);
                    later = after_goal.filter(|_| machine == Machine::ON_CALL).or(later);
                }
            }
        }
        later.with_context(|| format!("no step leads to {goal:?}: {}", self.progress()))
    }

    /// Returns whether they take `step`. They know that the lost members cannot be started again.
    fn is_due(&self, step: &Step) -> bool {
        match step.on {
            Machine::Operator(name) => {
                [GUIDE, RESTORE].iter().any(|guide| step.command.starts_with(guide))
                    && (self.all_vote || name != OPERATORS[2])
            }
            Machine::Host(_) => {
                step.command == UP || step.command.starts_with("quorate agent hold ")
            }
        }
    }

    /// Takes a step, and sends those that an operator reads before `goal` to `printed`. Returns its
    /// machine, and the steps after the goal if it gets there.
    async fn take(
        &self,
        step: Step,
        goal: &str,
        printed: &UnboundedSender<Step>,
    ) -> Result<(Machine, Option<Vec<Step>>)> {
        // An operator goes on once the new hosts wait.
        let has_new_hosts = || self.effort.borrow().commands.iter().any(|it| it == UP);
        while matches!(step.on, Machine::Operator(_))
            && has_new_hosts()
            && self.waiting.borrow().len() < LOST.len()
        {
            sleep(POLL).await;
        }
        let mut after_goal: Option<Vec<Step>> = None;
        let read = |screen: &[String]| {
            if screen.last().is_some_and(|line| line.contains(goal)) {
                after_goal = Some(Vec::new());
            }
            match (Step::ending(screen)?, &mut after_goal, step.on) {
                (Some(next), Some(later), _) => later.push(next),
                (Some(next), None, Machine::Operator(_)) => printed.send(next)?,
                (Some(_), None, Machine::Host(_)) | (None, ..) => {}
            }
            anyhow::Ok(())
        };
        let (has_succeeded, screen) = Box::pin(self.run(&step, read)).await?;
        let end = screen[screen.len().saturating_sub(8)..].join("\n");
        ensure!(has_succeeded, "`{}` failed on {}:\n{end}", step.command, step.on.name());
        Ok((step.on, after_goal))
    }

    /// Runs a command and answers its prompts. `read` gets the screen after each line. Returns whether
    /// the command succeeded, and the whole screen.
    async fn run(
        &self,
        step: &Step,
        mut read: impl FnMut(&[String]) -> Result<()>,
    ) -> Result<(bool, Vec<String>)> {
        let (site, name) = (self.site, step.on.name());
        let typed = self.fill_in(step);
        self.effort.borrow_mut().commands.push(step.command.clone());
        site.note(&format!("{name}$ {typed}"))?;
        let mut terminal = Terminal::open(site.at_terminal(step.on, &typed))?;
        let mut screen = Vec::new();
        loop {
            match terminal.read().await? {
                Shown::Line(line) => {
                    site.note(&format!("{name}| {line}"))?;
                    if matches!(step.on, Machine::Host(_)) && line.contains("fingerprint = ") {
                        self.waiting.borrow_mut().insert(name);
                    }
                    self.last_line.replace(line.clone());
                    screen.push(line);
                    read(&screen)?;
                }
                Shown::Prompt(prompt) => {
                    site.note(&format!("{name}? {prompt}"))?;
                    *self.effort.borrow_mut().prompts.entry(name).or_default() += 1;
                    terminal.type_line(&self.answer(&prompt)?).await?;
                }
                Shown::End(status) => {
                    site.note(&format!("{name}: {status}"))?;
                    return Ok((status.success(), screen));
                }
            }
        }
    }

    /// Replaces the standard paths in a step's command.
    fn fill_in(&self, Step { on, command, .. }: &Step) -> String {
        let site = self.site;
        match *on {
            Machine::Host(at) if command == UP => {
                let folder = shell::command([site.host(at).to_string_lossy()]);
                format!("quorate up --host {} --into {folder}", MEMBERS[at])
            }
            Machine::Host(at) => {
                command.replace(AGENT_CONFIG, &shell::command([site.agent_config(at)]))
            }
            Machine::Operator(_) => command.clone(),
        }
    }

    fn answer(&self, prompt: &str) -> Result<String> {
        Ok(if prompt.ends_with("[y/N]") {
            "y".to_owned()
        } else if prompt.contains("type their names") {
            // The operators know that no lost host boots before the cluster serves.
            self.have_attested.set(true);
            format!("{} stays-off", LOST.map(|at| MEMBERS[at]).join(","))
        } else if prompt.ends_with("the cluster's name:") {
            CLUSTER.to_owned()
        } else if let Some((_, number)) = prompt.split_once("If you expect that, type ") {
            number.trim_end_matches(':').to_owned()
        } else {
            bail!("the operators have no answer to {prompt:?}")
        })
    }
}
