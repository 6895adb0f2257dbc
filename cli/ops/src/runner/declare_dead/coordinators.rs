//! The operators' steps while the coordinators have no quorum: the plan, its signatures, and its submission.

use quorate_attest::charter::Charter;
use quorate_proto::error_code::ErrorCode;

use super::attested::Attested;
use super::reporter::{Turn, more};
use super::survivor::{START_THEM, follows};
use super::{Guide, here};
use crate::clock::now_ms;
use crate::declare_dead::Quorum;
use crate::failure::{Failure, LocalReason};
use crate::files::COORDINATOR_CONFIG;
use crate::names::last;
use crate::proposal::fetch;
use crate::recover::{Exchange, Plan};
use crate::runner::console::{Aside, Output};
use crate::runner::exit::Exit;
use crate::runner::recovery_plan::{self, Signing};
use crate::runner::report::{Next, Place};

/// Returns whether the log of `charter` has gone beyond the point at which `plan` could take effect.
fn is_overtaken(plan: &Plan, charter: &Charter) -> bool {
    let planned = &plan.charter().origin;
    planned.network == charter.origin.network && planned.incarnation <= charter.origin.incarnation
}

/// Returns the operators who have not signed `plan`.
fn unsigned(plan: &Plan) -> Vec<&str> {
    let signers = plan.signers();
    let operators = plan.charter().operator.iter().map(|line| line.key.name());
    operators.filter(|it| !signers.contains(*it)).map(|it| it.as_str()).collect()
}

impl Guide<'_> {
    /// Takes one turn before the coordinators are known to have a quorum and no plan is left to submit.
    pub(super) async fn without_quorum(&mut self) -> Result<Turn, Failure> {
        let mut files = match Exchange::read(here()) {
            Ok(files) => files,
            Err(failure) => return self.reporter.await_file(failure).await,
        };
        let has_begun = files.plan.is_some() || !files.collections.is_empty();
        let quorum = Quorum::ask(self.session, has_begun).await?;
        let Some(refusal) = &quorum.refusal else {
            let first = quorum.answers.iter().take(1).filter(|_| !has_begun);
            for alarm in first.flat_map(|status| &status.alarms) {
                self.console.explain(&format!("warning: {}", alarm.message));
            }
            // The plan may have arrived, and been applied, while the coordinators were asked.
            return match Exchange::read(here()) {
                Ok(files) => Box::pin(self.submit_plan(files)).await,
                Err(failure) => self.reporter.await_file(failure).await,
            };
        };
        let plan = files.plan.as_ref();
        let is_applied = plan.is_some_and(|plan| quorum.answers.iter().any(|it| follows(it, plan)));
        if !is_applied && !quorum.is_minority() {
            return Err(refusal.clone());
        }
        if self.advance_host(plan, &quorum)? {
            return Ok(Turn::Again);
        }
        // The signatures will attest that every other coordinator is off or suspended.
        let may_plan = has_begun && (is_applied || quorum.answers.is_empty());
        if !may_plan {
            return self.ask_to_collect(refusal, &quorum);
        }
        if let Err(failure) = files.check_copies() {
            return self.reporter.await_file(failure).await;
        }
        files.check_belonging()?;
        let mut plan = match files.plan.take() {
            Some(plan) => plan,
            None => self.draft(&mut files)?,
        };
        let has_signed = self.sign(&mut plan)?;
        if has_signed && self.advance_host(Some(&plan), &quorum)? {
            return Ok(Turn::Again);
        }
        // A coordinator needs a moment to start after the plan is applied.
        let is_starting = !has_signed && plan.missing_signatures() == 0 && self.opens(&plan);
        if is_starting && !self.reporter.waits() && self.is_settling() {
            return self.reporter.pause().await;
        }
        self.pass_on(&plan, has_signed).await
    }

    fn advance_host(&mut self, plan: Option<&Plan>, quorum: &Quorum) -> Result<bool, Failure> {
        let Some(host) = &mut self.host else { return Ok(false) };
        host.advance(plan, &quorum.answers, &mut self.reporter, self.console)
    }

    /// Returns the name that confirms `plan`. A cluster's name does not stand for another cluster.
    fn name_for(&self, plan: &Plan) -> String {
        let declared = plan.declarations().iter().map(|it| it.proposal());
        let mut proposals = declared.chain(plan.abandons().iter().map(|it| it.proposal()));
        if proposals.all(|it| it.cluster == self.cluster) {
            return self.cluster.to_string();
        }
        plan.charter().origin.network.to_string()
    }

    fn on_survivors(&self, why: &str) -> Next {
        let line = self.reporter.line().option("--config", COORDINATOR_CONFIG);
        Next::new(Place::Survivor, None, why, &line)
    }

    fn ask_to_collect(&mut self, refusal: &Failure, quorum: &Quorum) -> Result<Turn, Failure> {
        let mut summary = format!(
            "The coordinators have no quorum, so nothing can be decided yet: {}.\n{START_THEM}",
            refusal.message
        );
        summary += "\nOtherwise power off the lost hosts, and leave the surviving ones on.";
        let named = |id: u64| match self.session.context.host_of(id) {
            Some(host) => format!("coordinator {id} on {host}"),
            None => format!("coordinator {id}"),
        };
        let running = Vec::from_iter(quorum.answers.iter().map(|it| named(it.coordinator_id)));
        let mut why = "This asks, takes Quorate's coordinator there out of service until the \
                       recovery, and copies its log. The machine keeps running:"
            .to_owned();
        if running.is_empty() {
            summary +=
                "\nIf every coordinator's store is lost, begin with `quorate restore BACKUP`.";
        } else {
            why = format!("Still running: {}.\n{why}", running.join(", "));
        }
        let next = self.on_survivors(&why).answered(vec!["--suspend".to_owned()]);
        self.reporter.end(("no-quorum", summary), vec![next], Exit::NoQuorum)
    }

    fn draft(&mut self, files: &mut Exchange) -> Result<Plan, Failure> {
        let (key, _) = self.keys()?.swap_remove(0);
        let path = here().join(Exchange::PLAN);
        let mut plan = self.commands.draft_plan(&files.collections, &path, &key)?;
        if !self.strengthened(Attested::by_signing(&plan)).staying.is_empty() {
            self.commands.declare_staying_off(&mut plan, &key)?;
        }
        files.retire_outdated()?;
        self.memory.has_planned = true;
        Ok(plan)
    }

    /// Refuses an existing plan if the caller's options rule out a vote for one of its declarations.
    fn check_limits(&self, plan: &Plan) -> Result<(), Failure> {
        let help =
            "leave those options out to sign the plan as it is; `quorate recover plan` changes it";
        for proposal in plan.declarations().iter().map(|it| it.proposal()) {
            let mut limits = self.args.limits(proposal.kind);
            if proposal.cluster != self.cluster {
                // The parameters and the members' names are those of this cluster.
                (limits.params, limits.off) = Default::default();
            }
            limits.check(proposal, &[]).map_err(|refusal| refusal.help(help))?;
        }
        Ok(())
    }

    /// Shows the plan to each key that it lacks, asks, and signs. Returns whether any key signed.
    fn sign(&mut self, plan: &mut Plan) -> Result<bool, Failure> {
        if plan.charter().cluster(&self.cluster).is_none() {
            return Err(Failure::usage(format!("the plan has no cluster named {}", self.cluster))
                .help(
                    "correct the name, or move another deployment's files out of this directory",
                ));
        }
        let (path, mut has_signed) = (here().join(Exchange::PLAN), false);
        for (key, name) in self.keys()? {
            if plan.missing_signatures() == 0 || plan.signers().contains(&name) {
                continue;
            }
            if !self.memory.has_planned {
                self.check_limits(plan)?;
            }
            let ask = |plan: &mut Plan| -> Result<(), Failure> {
                self.console.explain(&format!("The plan for {} to sign:", last(name.as_str())));
                self.console.print(Output::Plan(plan))?;
                self.console.explain(START_THEM);
                let is_own = self.memory.has_planned && plan.signers().is_empty();
                let (shown, saved) = (Attested::by_signing(plan), plan.avoidable_seconds());
                let (hosts, confirm) = self.offer(shown.clone(), saved.filter(|_| is_own))?;
                if hosts != shown {
                    self.commands.declare_staying_off(plan, &key)?;
                }
                let mut question = recovery_plan::question(
                    plan,
                    self.commands.attestation(plan),
                    self.name_for(plan),
                );
                if question.cluster != self.cluster.as_str() {
                    question.impact.push(format!(
                        "It also concerns other clusters, so the name that confirms it is {}.",
                        question.cluster
                    ));
                }
                if confirm.is_some() || !self.console.can_ask() {
                    question.impact.iter().for_each(|line| self.console.explain(line));
                }
                let settled = question.settle(&confirm, None, self.console);
                settled.map_err(|it| it.with("cost", question.impact.join(" ")))?;
                // Before the guard records a signature that could not be saved.
                plan.write(&path)?;
                if confirm.is_some() && plan.signers().is_empty() {
                    recovery_plan::check_unread(plan, &path, self.console)?;
                }
                Ok(())
            };
            let (abort, survivor_destroyed) = (&self.args.abort, self.args.survivor_destroyed);
            let signing = Signing { key: Some(&key), abort, survivor_destroyed };
            let signed = recovery_plan::sign_after(plan, &signing, self.console, ask);
            signed.map_err(|failure| self.completed(failure, &Attested::by_signing(plan)))?;
            plan.write(&path)?;
            has_signed = true;
        }
        Ok(has_signed)
    }

    /// Returns whether the caller goes on with `plan` once it is applied.
    fn opens(&self, plan: &Plan) -> bool {
        plan.proposer().map_or(self.memory.has_planned, |it| self.own_name().as_ref() == Some(it))
    }

    /// Returns the step of the operator who goes on with `plan`.
    fn by_planner(&self, plan: &Plan, why: &str) -> Next {
        match plan.proposer().filter(|_| !self.opens(plan)) {
            Some(name) => self.by_operator(last(name.as_str()), why),
            None => self.by_caller(why),
        }
    }

    /// Reports who needs the plan next, which this turn may have signed. Only the planner waits.
    async fn pass_on(&mut self, plan: &Plan, has_signed: bool) -> Result<Turn, Failure> {
        let (missing, waits) = (plan.missing_signatures() as usize, self.reporter.waits());
        let (heading, next) = if missing > 0 {
            let hosts = Attested::by_signing(plan);
            let answers = hosts.answers(Some(self.name_for(plan).as_str()));
            let why = hosts.introduce("This shows it, and signs:".to_owned());
            let steps = self.by_each(&unsigned(plan), missing, &why);
            let steps = steps.into_iter().map(|it| it.with_files([Exchange::PLAN]));
            let mut summary = format!(
                "{} needs {}. Copy it back here once it is signed.",
                Exchange::PLAN,
                more(missing, "signature")
            );
            if !plan.declarations().is_empty() && unsigned(plan).len() > missing {
                summary += "\nCall the other operators too: if all approve the declaration once it \
                            is open, there is no veto window to wait for.";
            }
            (("sign-plan", summary), steps.map(|it| it.answered(answers.clone())).collect())
        } else {
            let log =
                Some(plan.report().source.as_str()).filter(|_| plan.charter().coordinators() > 1);
            let apply = self.on_survivors(&self.reporter.resumes("applies the plan"));
            let mut steps =
                vec![apply.with_files([Exchange::PLAN].into_iter().chain(log)).optional(waits)];
            if !waits || !self.opens(plan) {
                let why = self.reporter.resumes("verifies the recovered log and goes on");
                steps
                    .push(self.by_planner(plan, &why).with_files([Exchange::PLAN]).optional(waits));
            }
            let mut summary = format!("{} is signed.", Exchange::PLAN);
            if !has_signed && !self.reporter.has_reported() {
                summary +=
                    " If it is left from an earlier recovery, move it away and run this again.";
            }
            (("apply", summary), steps)
        };
        if self.opens(plan) {
            return self.reporter.hand_over(heading, next, Exit::Ok).await;
        }
        self.reporter.end(heading, next, Exit::Ok)
    }

    /// Prints the lines with which the operators who have not signed `plan` end its veto window.
    fn invite_approvals(&self, plan: &Plan) {
        let why = "Optional: if every operator approves, there is no veto window to wait for. This \
                   needs no file, shows the cost, and votes:";
        for name in unsigned(plan) {
            self.console.show(Aside::Step(&self.by_operator(last(name), why)));
        }
    }

    /// Verifies the recovered log and opens the plan's proposals, if a plan here is in force.
    async fn submit_plan(&mut self, files: Exchange) -> Result<Turn, Failure> {
        let charter = if files.plan.is_some() { Some(self.session.charter().await?) } else { None };
        let Some(plan) = files.plan.as_ref().filter(|it| Some(it.charter()) == charter.as_ref())
        else {
            let pair = files.plan.as_ref().zip(charter.as_ref());
            if pair.is_some_and(|(plan, charter)| is_overtaken(plan, charter)) {
                files.retire(here())?;
            }
            self.memory.has_quorum = true;
            return Ok(Turn::Again);
        };
        let mut is_unopened = false;
        for proposal in plan.declarations().iter().map(|it| it.proposal()) {
            match fetch(self.session, &proposal.id().to_string()).await {
                Ok(_) => {}
                Err(failure) if failure.reason == ErrorCode::UnknownProposal.reason() => {
                    is_unopened |= proposal.expires.get() > now_ms();
                }
                Err(failure) => return Err(failure),
            }
        }
        let instead =
            format!("To propose a new declaration instead, move {} away.", Exchange::PLAN);
        if is_unopened && !self.opens(plan) {
            let summary = format!("The coordinators are recovered. {instead}");
            let next =
                self.by_planner(plan, &self.reporter.resumes("opens the signed declaration"));
            let next = next.with_files([Exchange::PLAN]).optional(self.reporter.waits());
            return self.reporter.end(("applied", summary), vec![next], Exit::Ok);
        }
        if is_unopened && plan.missing_signatures() > 0 {
            let summary = format!(
                "The coordinators are recovered, but this copy of the plan lacks a signature. {instead}"
            );
            let next = self.by_caller(&self.reporter.resumes("opens the signed declaration"));
            let next = next.with_files([Exchange::PLAN]).optional(self.reporter.waits());
            return self.reporter.hand_over(("applied", summary), vec![next], Exit::Ok).await;
        }
        let limit = Some(self.args.limit);
        let verified = Box::pin(recovery_plan::verified(self.session, Some(plan), limit)).await?;
        self.console.print(Output::Verified(&verified))?;
        let is_valid = plan.declarations().iter().all(|it| it.proposal().expires.get() > now_ms());
        if self.opens(plan) && is_valid {
            let submitted = recovery_plan::submit(plan, self.session, limit, self.console);
            let opened = Box::pin(submitted).await.map_err(|mut failure| {
                if failure.reason == LocalReason::RecoveryRefused.word() {
                    failure.message = format!("{}. {instead}", failure.message);
                }
                failure
            })?;
            if is_unopened && !opened.is_empty() {
                self.invite_approvals(plan);
            }
            // One that an earlier run opened is followed only while it is under way.
            let opened = opened.into_iter().filter(|_| is_unopened);
            for proposal in opened.map(|it| it.proposal()) {
                self.memory.awaited.insert(proposal.target.to_string(), proposal.id().to_string());
            }
        }
        files.retire(here())?;
        (self.memory.has_quorum, self.memory.settling) = (true, None);
        self.reporter.restart();
        Ok(Turn::Again)
    }
}
