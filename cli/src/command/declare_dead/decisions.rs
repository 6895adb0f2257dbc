//! The operators' steps while the coordinators have a quorum: proposing, voting and following.

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_attest::shell;
use quorate_ops::declare_dead::{Choice, Due};
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::proposal::{fetch, start_wait};
use quorate_ops::recovery::Action;
use quorate_proto::pb::v1::{
    Consistency, ListBudgetsRequest, Proposal, ProposalState, Tally, ValidatorRole,
};

use super::Guide;
use super::attested::Attested;
use super::report::{Next, Place, Turn, more};
use super::survivor::START_THEM;
use crate::args::Confirmation;
use crate::command::proposal::guide::{self, Guiding};
use crate::command::proposal::wait_for;
use crate::exit::Exit;
use crate::output::time::rfc3339;
use crate::view::{last, ms, short};

/// Returns how many more operators must approve, because the observers cannot make up for them.
fn operators_needed(proposal: &Proposal) -> usize {
    let needed = |tally: &Tally| {
        let observers = tally.missing.iter().filter(|it| it.role() != ValidatorRole::Operator);
        let votes =
            (tally.need.saturating_sub(tally.have) as usize).saturating_sub(observers.count());
        votes.max(tally.operators_need.saturating_sub(tally.operators_have) as usize)
    };
    proposal.tally.as_ref().filter(|_| proposal.state() == ProposalState::Open).map_or(0, needed)
}

fn missing_operators(proposal: &Proposal) -> Vec<&str> {
    let missing = proposal.tally.iter().flat_map(|tally| &tally.missing);
    missing.filter(|it| it.role() == ValidatorRole::Operator).map(|it| it.name.as_str()).collect()
}

/// Returns whether to offer `stays-off`, which is refused for a host whose agent runs. The agent of a
/// reseat's seat must run, even if it does not yet.
fn may_stay_off(choice: &Choice) -> bool {
    !choice.reseats && choice.attested.iter().all(|host| !choice.running.contains(host))
}

/// Returns the help for a flag that names `member`, whose agent runs.
fn way_forward(choice: &Choice, member: &str) -> String {
    let next = if choice.survivor == member {
        format!("If {member} is to survive, repeat this command without its name")
    } else if choice.reseats {
        format!(
            "If {member} is the seat on a new host and the old hosts are off, give --powered-off {} \
             instead of --stays-off: the survivor then waits",
            choice.attested.join(",")
        )
    } else {
        format!("Power the host of {member} off, and repeat this command once its agent is silent")
    };
    format!("check which hosts are off; `quorate status` shows what the agents report. {next}")
}

impl Guide<'_> {
    /// Takes one turn with a quorum of coordinators.
    pub(super) async fn with_quorum(&mut self) -> Result<Turn, Failure> {
        let charter = self.session.charter().await?;
        let context = self.env.global.connection.context.as_deref();
        let due = Box::pin(Due::read(self.session, &charter, &self.cluster, context)).await?;
        if due.serves && !self.has_waited() {
            self.memory.rejoins = due.dead.iter().map(|it| format!("member:{it}")).collect();
        }
        for proposal in &due.proposals {
            self.memory.awaited.insert(proposal.target.clone(), proposal.id.clone());
            if Box::pin(self.vote(proposal)).await? {
                return Ok(Turn::Again);
            }
        }
        // Nothing is proposed before the outcome of what has ended is known.
        let is_listed = |target: &String| due.proposals.iter().any(|it| it.target == *target);
        if let Some(target) = self.memory.awaited.keys().find(|it| !is_listed(it)).cloned() {
            return Box::pin(self.follow(target)).await;
        }
        if let Some(choice) = due.choice.as_ref().filter(|_| self.memory.targets.is_empty()) {
            if due.is_unsure && self.is_settling() {
                return self.reporter.pause().await;
            }
            return Box::pin(self.declare(choice, &charter, &due)).await;
        }
        if due.serves
            && !self.memory.has_recovered
            && let Some(turn) = Box::pin(self.grow(&charter, &due)).await?
        {
            return Ok(turn);
        }
        if let Some(proposal) = due.proposals.iter().find(|it| operators_needed(it) > 0) {
            return Box::pin(self.ask_for_votes(proposal)).await;
        }
        match due.proposals.first() {
            Some(proposal) => Box::pin(self.follow(proposal.target.clone())).await,
            None => self.conclude(&charter, &due).await,
        }
    }

    /// Shows the choice and its alternatives, asks for the attestation, and proposes.
    async fn declare(
        &mut self,
        choice: &Choice,
        charter: &Charter,
        due: &Due,
    ) -> Result<Turn, Failure> {
        let Choice { survivor, attested, running, cautions, .. } = choice;
        let is_named =
            self.args.powered_off.contains(survivor).then_some(("--powered-off", survivor));
        let is_staying = running.iter().find(|it| self.args.stays_off.contains(it));
        if let Some((flag, member)) = is_named.or(is_staying.map(|it| ("--stays-off", it))) {
            let role = if member == survivor { " and which would be the survivor" } else { "" };
            return Err(Failure::usage(format!("{flag} names {member}, whose agent runs{role}"))
                .help(way_forward(choice, member)));
        }
        let mut paper = self.env.printer.aside();
        paper.line(format_args!("{}.", due.summary));
        // No gate lets a member start that an earlier declaration has left out.
        let can_return =
            |it: &String| !due.dead.iter().any(|dead| it.split('=').next() == Some(dead));
        if choice.dead.iter().any(can_return) {
            paper.line(START_THEM);
        }
        due.steps.iter().for_each(|step| Next::advised(step).draw(&mut paper));
        paper.heading(format_args!("Otherwise {survivor} goes on as the survivor"));
        cautions.iter().for_each(|line| paper.line(line));
        self.env.printer.explain_page(paper);
        let key = self.keys()?.swap_remove(0).0;
        let saved =
            start_wait::avoidable_seconds(charter, &self.cluster).filter(|_| may_stay_off(choice));
        let hosts = self.strengthened(Attested::powered_off(attested.clone()));
        let (hosts, confirmation) = self.offer(hosts, saved)?;
        let mut words = vec!["declare-dead".to_owned(), format!("--reason={}", self.args.reason)];
        words.extend(choice.options(!hosts.staying.is_empty()));
        words.extend(self.args.accept_loss.map(|loss| format!("--accept-loss={loss}")));
        let params = self.args.params.iter().map(|it| it.to_string().replacen(' ', "=", 1));
        words.extend(params.map(|it| format!("--param={it}")));
        self.propose(format!("cluster:{}", self.cluster), words, (key, confirmation), &hosts, due)
            .await
    }

    /// Opens and approves a proposal as `proposal create WORDS` does. The coordinators refuse it if
    /// another number of members answers than the advice has seen.
    pub(super) async fn propose(
        &mut self,
        target: String,
        mut words: Vec<String>,
        (key, confirmation): (PathBuf, Confirmation),
        hosts: &Attested,
        due: &Due,
    ) -> Result<Turn, Failure> {
        words.push(format!("--cluster={}", self.cluster));
        let mut guiding = Guiding::one_vote(key, confirmation);
        guiding.expect_answering = Some(due.answering);
        let opened = Box::pin(guide::open(guide::creation(words)?, &guiding, self.env)).await;
        opened.map_err(|failure| self.completed(failure, hosts))?;
        self.memory.targets.insert(target);
        self.memory.settling = None;
        self.reporter.restart();
        Ok(Turn::Again)
    }

    /// Returns the hosts that an approval of the proposal `id` attests to be off.
    async fn attested_by(&self, id: &str) -> Result<Attested, Failure> {
        Ok(Attested::by_approving(&fetch(self.session, id).await?.0))
    }

    /// Approves with one key whose vote is missing, as `vote approve` does. Returns whether there was one.
    async fn vote(&mut self, proposal: &Proposal) -> Result<bool, Failure> {
        if proposal.state() == ProposalState::Decided {
            return Ok(false);
        }
        let (id, missing) = (&proposal.id, missing_operators(proposal));
        let due = self.keys()?.into_iter().find(|(key, name)| {
            missing.contains(&name.as_str())
                && !self.memory.votes.contains(&(id.clone(), key.clone()))
        });
        let Some((key, name)) = due else { return Ok(false) };
        let Proposal { kind, target, proposer, .. } = proposal;
        let (by, voter) = (last(proposer), last(name.as_str()));
        self.env
            .printer
            .explain(format!("{by} has proposed {kind} {target}. The vote of {voter}:"));
        let hosts = self.attested_by(id).await?;
        let guiding = Guiding::one_vote(key.clone(), self.consent(target, &hosts)?);
        let voted = Box::pin(guide::approve(id, &guiding, self.env)).await;
        voted.map_err(|failure| self.completed(failure, &hosts))?;
        self.memory.votes.insert((id.clone(), key));
        self.reporter.restart();
        Ok(true)
    }

    async fn ask_for_votes(&mut self, proposal: &Proposal) -> Result<Turn, Failure> {
        let (needed, names) = (operators_needed(proposal), missing_operators(proposal));
        let is_waiting = self.memory.has_second && self.reporter.waits();
        let why = if is_waiting {
            self.reporter.resumes("asks for the vote")
        } else {
            "This shows what it costs, and votes:".to_owned()
        };
        let hosts = self.attested_by(&proposal.id).await?;
        let (why, answers) = (hosts.introduce(why), self.reporter.answers(&hosts));
        let steps = self.by_each(&names, needed, &why).into_iter();
        let next = steps.map(|it| it.answered(answers.clone()).optional(is_waiting)).collect();
        let Proposal { id, kind, target, .. } = proposal;
        let veto = shell::quorate("proposal veto").argument(short(id)).option("--reason", "WHY");
        let summary = format!(
            "Proposal {} ({kind} {target}) needs {}. If every operator approves, there is no veto \
             window to wait for.\nTo stop it instead, run `{veto}`.",
            short(id),
            more(needed, "vote")
        );
        self.reporter.hand_over(("vote", summary), next, Exit::Ok).await
    }

    /// Follows the awaited proposal for `target` to its outcome. A failure ends the run.
    async fn follow(&mut self, target: String) -> Result<Turn, Failure> {
        let Some(id) = self.memory.awaited.get(&target).cloned() else { return Ok(Turn::Again) };
        self.memory.has_followed = true;
        let exit = Box::pin(wait_for(self.session, &id, self.args.limit(), self.env)).await?;
        if exit != Exit::Ok {
            let show = shell::quorate("proposal show").argument(short(&id));
            let summary = format!(
                "The proposal for {target} has not taken effect; `{show}` gives the cause. Keep every \
                 data directory as it is."
            );
            let next = self.by_caller("This goes on from here, with another survivor if need be:");
            return self.reporter.end(("failed", summary), vec![next], exit);
        }
        self.memory.awaited.remove(&target);
        if target.starts_with("cluster:") {
            self.memory.has_recovered = true;
            self.memory.rejoins.clear();
        }
        self.memory.targets.insert(target);
        self.memory.settling = None;
        self.reporter.restart();
        Ok(Turn::Again)
    }

    /// Returns a further line for a summary if the irreversible budget is used up, and else nothing.
    async fn budget_note(&self) -> String {
        let (cluster, consistency) = (self.cluster.to_string(), Consistency::Linearizable.into());
        let request = ListBudgetsRequest { cluster, consistency };
        // The recovery has succeeded, so a failure to read the budgets must not end the run.
        let budgets = self.session.client.list_budgets(request).await.map(|it| it.budgets);
        let budgets = budgets.iter().flatten().filter(|it| it.key.ends_with("/irreversible"));
        let until = budgets.filter_map(|it| ms(it.next_allowed.as_ref())).max();
        until.map_or_else(String::new, |until| {
            format!(
                "\nThe irreversible budget is used up: another declaration before {} needs an \
                 override (`quorate override sign --rule budget`), and `quorate doctor` fails that \
                 check until then.",
                rfc3339(until)
            )
        })
    }

    /// Reports what is left when there is nothing to propose, vote on or follow.
    async fn conclude(&mut self, charter: &Charter, due: &Due) -> Result<Turn, Failure> {
        if [&due.lost, &due.joined, &due.returned].iter().any(|members| !members.is_empty()) {
            let budget = self.budget_note().await;
            return self.ask_for_hosts(charter, due, &budget);
        }
        let has_acted = !self.memory.targets.is_empty();
        let is_whole = due.serves && due.dead.is_empty();
        let needs_hold = due.steps.iter().any(|it| it.action == Action::Hold);
        let is_plain = needs_hold && !has_acted && !due.is_unsure;
        // Just after a loss, the last readings still show a cluster that serves.
        let may_lag = if is_whole { !due.steps.is_empty() } else { !is_plain };
        let is_awaited = is_whole && due.is_proposed && self.is_settling_for(30);
        if is_awaited || (may_lag && self.is_settling()) {
            self.reporter.note("waiting: the agents' newest reports".to_owned());
            return self.reporter.pause().await;
        }
        let mut next = Vec::from_iter(due.steps.iter().map(Next::advised));
        if !is_whole {
            if next.is_empty() && due.choice.is_none() {
                let why = "No declaration is due now. This shows what is:";
                next.push(Next::new(Place::Operator, None, why, &shell::quorate("status")));
            }
            let heading = ("advice", format!("{}.", due.summary));
            if !needs_hold || !self.reporter.waits() {
                next.push(self.by_caller("Then this goes on:"));
                return self.reporter.end(heading, next, Exit::Precondition);
            }
            next.push(self.by_caller(&self.reporter.resumes("goes on")).optional(true));
            return self.reporter.hand_over(heading, next, Exit::Precondition).await;
        }
        let join = shell::quorate("join request").argument("new");
        let join =
            join.option("--network", &charter.origin.network).option("--coordinator", "HOST");
        let are_few = charter.coordinators() < 3;
        if has_acted || self.reporter.has_reported() {
            let why = "Fewer than three coordinators tolerate no failure. Add more:";
            next.extend(
                are_few.then(|| Next::new(Place::NewHost, None, why, &join).optional(true)),
            );
            let budget = self.budget_note().await;
            let summary =
                format!("Cluster {} serves, and has no dead member.{budget}", self.cluster);
            return self.reporter.end(("done", summary), next, Exit::Ok);
        }
        let help = if !due.steps.is_empty() {
            format!("{}; `quorate status` prints the next step", due.summary)
        } else if are_few {
            format!("fewer than three coordinators tolerate no failure; on each new host: {join}")
        } else {
            "`quorate doctor` checks that it could be recovered".to_owned()
        };
        let message = format!("{} serves, so there is nothing to declare", self.cluster);
        Err(Failure::local(LocalReason::ClusterServes, message).help(help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(reseats: bool, running: &str) -> Choice {
        let mut choice = Choice::default();
        choice.survivor = "n1".to_owned();
        choice.attested = vec!["n2".to_owned(), "n3".to_owned()];
        choice.running = running.split(',').map(str::to_owned).collect();
        choice.reseats = reseats;
        choice
    }

    #[test]
    fn stays_off_is_not_offered_if_an_attested_agent_runs_or_must_run() {
        assert!(may_stay_off(&choice(false, "n1")));
        assert!(!may_stay_off(&choice(false, "n1,n2")));
        assert!(!may_stay_off(&choice(true, "n1")));
    }

    #[test]
    fn a_refused_flag_names_the_way_forward() {
        for (reseats, member, next) in [
            (true, "n2", "give --powered-off n2,n3 instead of --stays-off"),
            (false, "n2", "Power the host of n2 off"),
            (true, "n1", "without its name"),
        ] {
            let help = way_forward(&choice(reseats, "n1,n2"), member);
            assert!(help.contains(next), "{help}");
        }
    }
}
