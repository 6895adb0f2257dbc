//! The operators' steps while the coordinators have a quorum: proposing, voting and following.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Readmission;
use quorate_attest::proposal::Proposal as Text;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::cost::Cost;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::{last, short};
use quorate_proto::pb::v1::{Consistency, ListBudgetsRequest, Preflight, Proposal, ProposalState};
use quorate_proto::planner::{
    Agenda, ClusterState, Declare, Member, Operation, PlannedStep, StopEvidence,
};

use super::attested::Attested;
use super::reporter::{Turn, more};
use super::{Guide, Outlook, START_THEM, names};
use crate::advice::read;
use crate::clock::now_ms;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::guide::confirm::{Confirm, Danger, Question};
use crate::guide::console::Aside;
use crate::guide::disks::read_disks;
use crate::guide::intent::{Intent, typed_param};
use crate::guide::preflight::{Review, with_cost};
use crate::guide::propose::propose_after;
use crate::guide::report::{Next, Place};
use crate::guide::returns::await_returns;
use crate::guide::submission::{Known, Submission};
use crate::guide::tally::{missing_operators, operators_needed};
use crate::guide::vote::{approve, withdraw};
use crate::proposal::{fetch, former};
use crate::signing::{Signer, sentence};

/// The hosts that a declaration concerns.
struct Hosts {
    survivor: String,
    /// The members whose evidence is the operators' word that their hosts are off.
    attested: Vec<String>,
    /// The survivor and those attested members whose agents run, so that their hosts are on.
    running: Vec<String>,
}

impl Hosts {
    fn of(declare: &Declare, state: &ClusterState) -> Self {
        let attested = declare.stopped_by(StopEvidence::Attested);
        let running = state.members.iter().filter(|member| {
            member.has_agent() && (member.id == declare.survivor || attested.contains(&member.id))
        });
        Self {
            survivor: declare.survivor.to_string(),
            attested: names(&attested),
            running: running.map(|member| member.id.to_string()).collect(),
        }
    }
}

/// Returns whether to offer `stays-off`, which is refused for a host whose agent runs.
fn may_stay_off(choice: &Hosts) -> bool {
    choice.attested.iter().all(|host| !choice.running.contains(host))
}

/// Returns the help for a flag that names `member`, whose agent runs.
fn way_forward(choice: &Hosts, member: &str) -> String {
    let next = if choice.survivor == member {
        format!("If {member} is to survive, repeat this command without its name")
    } else {
        format!("Power the host of {member} off, and repeat this command once its agent is silent")
    };
    format!("check which hosts are off; `quorate status` shows what the agents report. {next}")
}

impl Guide<'_> {
    /// Takes one turn with a quorum of coordinators.
    pub(super) async fn with_quorum(&mut self) -> Result<Turn, Failure> {
        let charter = self.session.charter().await?;
        let state = Box::pin(read::state(self.session, &charter, &self.cluster)).await?;
        self.memory.known = Known::of(&state.answers);
        let context = self.console.options().context;
        let mut renderer = read::renderer(self.session, &state, context.as_deref());
        renderer.is_guided = true;
        let outlook = Box::new(Outlook { agenda: Agenda::of(&state), state, renderer });
        let agenda = &outlook.agenda;
        if !agenda.serves {
            self.notice_loss();
        }
        // The choice of the survivor depends on what the stopped members hold.
        if !agenda.serves && agenda.proposals.is_empty() && !self.memory.has_read_disks {
            let is_due = |member: &Member| member.awaits_reading() || member.is_damaged();
            let reading = read_disks(self.session, &charter, &self.cluster, is_due, self.console);
            if Box::pin(reading).await? {
                self.memory.has_read_disks = true;
                return Ok(Turn::Again);
            }
        }
        if agenda.serves && !self.has_waited() {
            self.memory.rejoins = agenda.dead.iter().map(|it| format!("member:{it}")).collect();
        }
        if let Some(turn) = Box::pin(self.admit_hosts(&charter, agenda)).await? {
            return Ok(turn);
        }
        Box::pin(self.withdraw_spare(agenda, &charter)).await?;
        for proposal in &agenda.proposals {
            self.memory.awaited.insert(proposal.target.clone(), proposal.id.clone());
            if Box::pin(self.vote(proposal)).await? {
                return Ok(Turn::Again);
            }
        }
        // Nothing is proposed before the outcome of what has ended is known.
        let is_listed = |target: &String| agenda.proposals.iter().any(|it| it.target == *target);
        if let Some(target) = self.memory.awaited.keys().find(|it| !is_listed(it)).cloned() {
            return Box::pin(self.follow(target)).await;
        }
        if let Some((declare, step)) =
            agenda.declaration().filter(|_| self.memory.targets.is_empty())
        {
            if agenda.is_unsure && self.is_settling() {
                return self.reporter.pause().await;
            }
            return Box::pin(self.declare(declare, step, &charter, &outlook)).await;
        }
        if agenda.serves
            && !self.memory.has_recovered
            && let Some(turn) = Box::pin(self.grow(&charter, agenda)).await?
        {
            return Ok(turn);
        }
        if let Some(proposal) = agenda.proposals.iter().find(|it| operators_needed(it) > 0) {
            return Box::pin(self.ask_for_votes(proposal, &charter)).await;
        }
        match agenda.proposals.first() {
            Some(proposal) => Box::pin(self.follow(proposal.target.clone())).await,
            None => self.conclude(&charter, &outlook).await,
        }
    }

    /// Withdraws what this run has proposed, if another operator has been faster.
    pub(super) async fn withdraw_spare(
        &mut self,
        agenda: &Agenda,
        charter: &Charter,
    ) -> Result<(), Failure> {
        for Proposal { id, kind, target, proposer, .. } in &agenda.spare {
            // No operator is asked to vote on it, so its outcome would never come.
            self.memory.awaited.retain(|_, awaited| awaited != id);
            let is_own = self.own_name().is_some_and(|name| name.as_str() == proposer)
                && self.memory.targets.contains(target);
            if !is_own || !self.memory.withdrawn.insert(id.clone()) {
                continue;
            }
            self.console.explain(&format!(
                "Another proposal for {kind} {target} came first, so yours ({}) is withdrawn.",
                short(id)
            ));
            let signer = Signer::open(&self.keys()?.swap_remove(0).0)?;
            let reason = sentence("the reason", "another proposal came first", charter)?;
            let (text, _) = fetch(self.session, id).await?;
            withdraw(&text, reason, &signer, self.session, self.console).await?;
        }
        Ok(())
    }

    /// Shows the choice and its alternatives, asks for the attestation, and proposes.
    async fn declare(
        &mut self,
        declare: &Declare,
        step: &PlannedStep,
        charter: &Charter,
        outlook: &Outlook,
    ) -> Result<Turn, Failure> {
        let Outlook { state, agenda, renderer } = outlook;
        let choice = &Hosts::of(declare, state);
        let Hosts { survivor, running, .. } = choice;
        let is_named =
            self.args.powered_off.contains(survivor).then_some(("--powered-off", survivor));
        let is_staying = running.iter().find(|it| self.args.stays_off.contains(it));
        if let Some((flag, member)) = is_named.or(is_staying.map(|it| ("--stays-off", it))) {
            let role = if member == survivor { " and which would be the survivor" } else { "" };
            return Err(Failure::usage(format!("{flag} names {member}, whose agent runs{role}"))
                .help(way_forward(choice, member)));
        }
        let mut summary = vec![format!("{}.", outlook.summary())];
        // No gate lets a member start that an earlier declaration has left out.
        if declare.others.iter().any(|it| !it.is_fenced && !agenda.dead.contains(&it.member)) {
            summary.push(START_THEM.to_owned());
        }
        self.console.show(Aside::Declaration {
            summary: &summary,
            steps: &outlook.advice(),
            survivor: &declare.survivor,
            why: &renderer.why(step),
        });
        let saved = may_stay_off(choice).then(|| charter.survivor_wait_seconds(&self.cluster));
        Box::pin(self.open_declaration(self.declaring(declare), saved, charter, agenda)).await
    }

    /// Returns the request for the planner's declaration, with the caller's options.
    pub(super) fn declaring(&self, declare: &Declare) -> Intent {
        let attested = names(&declare.stopped_by(StopEvidence::Attested));
        let hosts = self.strengthened(Attested::powered_off(attested));
        let target = format!("cluster:{}", self.cluster);
        let mut intent = Intent::new(Kind::DeclareDead, target, &self.cluster, &self.args.reason);
        intent.declare(declare, !hosts.staying.is_empty());
        intent.accept_loss = self.args.accept_loss;
        intent.params.extend(self.args.params.iter().map(typed_param));
        intent
    }

    /// Shows the screen of a declaration or a restore, asks, and proposes. Its author may save `saved` seconds.
    pub(super) async fn open_declaration(
        &mut self,
        intent: Intent,
        saved: Option<u64>,
        charter: &Charter,
        agenda: &Agenda,
    ) -> Result<Turn, Failure> {
        let review = |text: &Text, preflights: &[Preflight]| {
            // Such a restore could not be decided, and every later run would vote on it.
            if let Some(failed) = preflights.iter().find(|it| !it.passed && self.restore.is_some())
            {
                let message = format!("nothing is proposed: {}", failed.failure);
                return Err(Failure::known(ErrorCode::RuleRefused, message));
            }
            let agreed = self.review(charter, text, preflights, saved)?;
            Ok((agreed != Attested::by_approving(text))
                .then(|| former::with_hosts_staying_off(text, charter)))
        };
        let target = self.open(intent, None, Some(&review), agenda).await?;
        Ok(self.note_opened(target))
    }

    /// Shows a declaration and asks. `saved` are the seconds that its author may save.
    fn review(
        &self,
        charter: &Charter,
        text: &Text,
        preflights: &[Preflight],
        saved: Option<u64>,
    ) -> Result<Attested, Failure> {
        self.show_declaration(charter, text, preflights);
        let act = format!("{} {}", text.kind, text.target);
        let question = Question::new(Danger::Irreversible, &text.cluster, act, Vec::new());
        let hosts = Attested::by_approving(text);
        let cost = Cost::of(text, preflights, now_ms());
        self.agree(hosts.clone(), saved, &question)
            .map_err(|refusal| self.completed(with_cost(refusal, cost.as_ref()), &hosts))
    }

    /// Opens and approves a proposal, and returns its target. The coordinators refuse it if another
    /// number of members answers than the advice has seen.
    pub(super) async fn open(
        &self,
        intent: Intent,
        confirm: Confirm,
        review: Option<Review<'_>>,
        agenda: &Agenda,
    ) -> Result<Option<String>, Failure> {
        let key = Some(self.keys()?.swap_remove(0).0);
        let mut submit = Submission { key, confirm, ..Submission::default() };
        submit.expect.answering = Some(agenda.answering);
        submit.known = Some(self.memory.known.clone());
        submit.limits = self.args.limits(intent.kind);
        let target = intent.target.clone();
        propose_after(review, intent, &submit, self.console).await?;
        Ok(target)
    }

    pub(super) fn note_opened(&mut self, target: Option<String>) -> Turn {
        self.memory.targets.extend(target);
        self.memory.settling = None;
        self.reporter.restart();
        Turn::Again
    }

    /// Approves with one key whose vote is missing, as `vote approve` does. Returns whether there was one.
    pub(super) async fn vote(&mut self, proposal: &Proposal) -> Result<bool, Failure> {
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
        self.console.explain(&format!("{by} has proposed {kind} {target}. The vote of {voter}:"));
        let (text, _) = fetch(self.session, id).await?;
        let mut submit = Submission { key: Some(key.clone()), ..Submission::default() };
        submit.limits = self.args.limits(text.kind);
        if text.kind == Kind::DeclareDead {
            let charter = self.session.charter().await?;
            let review = |text: &Text, preflights: &[Preflight]| {
                self.review(&charter, text, preflights, None).map(|_| None)
            };
            Box::pin(approve(Some(&review), id, &submit, self.console)).await?;
        } else {
            let hosts = Attested::by_approving(&text);
            submit.confirm = self.consent(target, &hosts)?.or(self.confirmed_with_hosts(&text));
            let voted = Box::pin(approve(None, id, &submit, self.console)).await;
            voted.map_err(|failure| self.completed(failure, &hosts))?;
        }
        self.memory.votes.insert((id.clone(), key));
        self.reporter.restart();
        Ok(true)
    }

    pub(super) async fn ask_for_votes(
        &mut self,
        proposal: &Proposal,
        charter: &Charter,
    ) -> Result<Turn, Failure> {
        let (needed, names) = (operators_needed(proposal), missing_operators(proposal));
        let is_waiting = self.memory.growth.has_second && self.reporter.waits();
        let why = if is_waiting {
            self.reporter.resumes("asks for the vote")
        } else {
            "This shows what it costs, and votes:".to_owned()
        };
        let (text, _) = fetch(self.session, &proposal.id).await?;
        let hosts = Attested::by_approving(&text);
        let window = if Readmission::gives_nothing_up(charter, &text) {
            "It gives nothing up, so"
        } else {
            "If every operator approves,"
        };
        let (why, answers) = (hosts.introduce(why), self.reporter.answers(&hosts));
        let steps = self.by_each(&names, needed, &why).into_iter();
        let next = steps.map(|it| it.answered(answers.clone()).optional(is_waiting)).collect();
        let Proposal { id, kind, target, .. } = proposal;
        let veto = shell::quorate("proposal veto").argument(short(id)).option("--reason", "WHY");
        let summary = format!(
            "Proposal {} ({kind} {target}) needs {}. {window} there is no veto \
             window to wait for.\nTo stop it instead, run `{veto}`.",
            short(id),
            more(needed, "vote")
        );
        self.reporter.hand_over(("vote", summary), next, Exit::Ok).await
    }

    /// Follows the awaited proposal for `target` to its outcome. A failure ends the run.
    pub(super) async fn follow(&mut self, target: String) -> Result<Turn, Failure> {
        let Some(id) = self.memory.awaited.get(&target).cloned() else { return Ok(Turn::Again) };
        self.memory.has_followed = true;
        let exit = self.console.follow(self.session, &id, self.args.limit).await?;
        if exit != Exit::Ok {
            let show =
                match fetch(self.session, &id).await.map_or(0, |(_, it)| it.decision_number) {
                    0 => shell::quorate("proposal show").argument(short(&id)),
                    number => shell::quorate("decision show")
                        .argument(format!("{}/{number}", self.cluster)),
                };
            let mut summary = format!(
                "The proposal for {target} has not taken effect; `{show}` gives the cause."
            );
            let next = if target.starts_with("cluster:") {
                summary += " Keep every data directory as it is.";
                if self.restore.is_some() {
                    summary +=
                        " The other members may be stopped; `quorate status` says how they go on.";
                }
                self.by_caller("This goes on from here, with another survivor if need be:")
            } else {
                self.by_caller("Once that is corrected, this proposes the rejoin again:")
            };
            return self.reporter.end(("failed", summary), vec![next], exit);
        }
        self.memory.awaited.remove(&target);
        if target.starts_with("cluster:") {
            self.memory.has_recovered = true;
            self.memory.rejoins.clear();
            let returns = await_returns(self.session, self.console, &self.cluster, self.args.limit);
            let exit = Box::pin(returns).await?;
            if exit != Exit::Ok {
                let summary = "The declaration has taken effect, but a member is not back.";
                self.reporter.own_line = None;
                let next = self.by_caller("Once its cause is corrected, this rejoins it:");
                return self.reporter.end(("failed", summary.to_owned()), vec![next], exit);
            }
        }
        self.memory.targets.insert(target);
        self.memory.settling = None;
        self.reporter.restart();
        Ok(Turn::Again)
    }

    /// Returns a further line for a summary if the irreversible budget is used up, and else nothing.
    pub(super) async fn budget_note(&self) -> String {
        let (cluster, consistency) = (self.cluster.to_string(), Consistency::Linearizable.into());
        let request = ListBudgetsRequest { cluster, consistency };
        // The recovery has succeeded, so a failure to read the budgets must not end the run.
        let budgets = self.session.client.list_budgets(request).await.map(|it| it.budgets);
        let budgets = budgets.iter().flatten().filter(|it| it.key.ends_with("/irreversible"));
        let until = budgets.filter_map(|it| it.next_allowed).max();
        until.map_or_else(String::new, |until| {
            format!(
                "\nThe irreversible budget is used up: another declaration before {until} needs an \
                 override (`quorate override sign --rule budget`), and `quorate doctor` fails that \
                 check until then."
            )
        })
    }

    /// Reports what is left when there is nothing to propose, vote on or follow.
    async fn conclude(&mut self, charter: &Charter, outlook: &Outlook) -> Result<Turn, Failure> {
        let agenda = &outlook.agenda;
        if [&agenda.lost, &agenda.joined, &agenda.returned]
            .iter()
            .any(|members| !members.is_empty())
        {
            let budget = self.budget_note().await;
            return Box::pin(self.ask_for_hosts(outlook, &budget)).await;
        }
        let has_acted = !self.memory.targets.is_empty();
        let is_whole = agenda.serves && agenda.dead.is_empty();
        let needs_hold =
            agenda.advises(|it| matches!(it, Operation::Hold(..) | Operation::Release(_)));
        let has_advice = agenda.other_steps().next().is_some();
        let is_plain = needs_hold && !has_acted && !agenda.is_unsure;
        // Just after a loss, the last readings still show a cluster that serves.
        let has_begun = has_acted || self.reporter.has_reported();
        let watches = !has_begun && self.reporter.can_pause();
        let may_lag = if is_whole { has_advice || watches } else { !is_plain };
        let is_awaited = is_whole && agenda.is_proposed && self.is_settling_for(30);
        if is_awaited || (may_lag && self.is_settling()) {
            self.memory.has_watched = is_whole;
            self.reporter.note("waiting: the agents' newest reports".to_owned());
            return self.reporter.pause().await;
        }
        let mut next = outlook.advice();
        if !is_whole {
            if next.is_empty() && agenda.declaration().is_none() {
                let why = "No declaration is due now. This shows what is:";
                next.push(Next::new(Place::Operator, None, why, &shell::quorate("status")));
            }
            let heading = ("advice", format!("{}.", outlook.summary()));
            if !needs_hold || !self.reporter.waits() {
                next.push(self.by_caller("Then this goes on:"));
                return self.reporter.end(heading, next, Exit::Precondition);
            }
            next.push(self.by_caller(&self.reporter.resumes("goes on")).optional(true));
            return self.reporter.hand_over(heading, next, Exit::Precondition).await;
        }
        let are_few = charter.coordinators() < 3;
        let few = "Fewer than three coordinators tolerate no failure. Give more hosts of quorate.toml a \
                   `coordinator`, and run `sudo quorate up` on each. The operators then run:";
        if has_begun {
            let add = Next::new(Place::Operator, None, few, &shell::quorate("apply"));
            next.extend(are_few.then(|| add.optional(true)));
            let budget = self.budget_note().await;
            let summary =
                format!("Cluster {} serves, and has no dead member.{budget}", self.cluster);
            return self.reporter.end(("done", summary), next, Exit::Ok);
        }
        let help = if has_advice {
            format!("{}; `quorate status` prints the next step", outlook.summary())
        } else if are_few {
            format!("{few} quorate apply")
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

    fn choice(running: &str) -> Hosts {
        Hosts {
            survivor: "n1".to_owned(),
            attested: vec!["n2".to_owned(), "n3".to_owned()],
            running: running.split(',').map(str::to_owned).collect(),
        }
    }

    #[test]
    fn stays_off_is_not_offered_if_an_attested_agent_runs() {
        assert!(may_stay_off(&choice("n1")));
        assert!(!may_stay_off(&choice("n1,n2")));
    }

    #[test]
    fn a_refused_flag_names_the_way_forward() {
        for (member, next) in [("n2", "Power the host of n2 off"), ("n1", "without its name")] {
            let help = way_forward(&choice("n1,n2"), member);
            assert!(help.contains(next), "{help}");
        }
    }
}
