//! The operators' steps while the coordinators have no quorum: the plan, its signatures, and its submission.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::remediation::Kind;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{ListProposalsRequest, ProposalState, RecoveryStage};
use quorate_proto::planner::Agenda;

use super::attested::Attested;
use super::reporter::{Turn, more};
use super::survivor::{START_THEM, follows};
use super::{Guide, here, remote, unsigned};
use crate::advice::read;
use crate::clock::now_ms;
use crate::declare_dead::Quorum;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::files::COORDINATOR_CONFIG;
use crate::guide::console::Output;
use crate::guide::recovery_plan::{self, Signing};
use crate::guide::report::{Next, Place};
use crate::incarnation::{Exchange, IncarnationPlan};
use crate::mailbox::Mailboxes;
use crate::proposal;

/// Returns whether the log of `charter` has gone beyond the point at which `plan` could take effect.
fn is_overtaken(plan: &IncarnationPlan, charter: &Charter) -> bool {
    let planned = &plan.charter().origin;
    planned.network == charter.origin.network && planned.incarnation <= charter.origin.incarnation
}

/// Words the way past a key's earlier signature for an operator who has no files.
fn with_remote_help(failure: Failure, mailboxes: &Mailboxes) -> Failure {
    if failure.reason != LocalReason::WouldEquivocate.word() {
        return failure;
    }
    failure.help(format!(
        "if that plan was for the same survivors, run {}, and begin again. If its survivors are \
         destroyed, add --survivor-destroyed",
        remote::abort_commands(&remote::suspended(mailboxes))
    ))
}

impl Guide<'_> {
    /// Takes one turn before the coordinators are known to have a quorum and no plan is left to submit.
    pub(super) async fn without_quorum(&mut self) -> Result<Turn, Failure> {
        let mut files = match Exchange::read(here()) {
            Ok(files) => files,
            Err(failure) => return self.reporter.await_file(failure).await,
        };
        let has_begun = files.plan.is_some() || !files.collections.is_empty();
        let uses_mail = !has_begun && self.host.is_none();
        if uses_mail && !self.memory.survivors.is_empty() {
            let mailboxes = Mailboxes::among(self.session, self.memory.survivors.clone()).await;
            return Box::pin(self.by_mail(&mailboxes)).await;
        }
        // A suspended coordinator answers only as a mailbox, so finding one ends the other question.
        let session = self.session;
        let finding = Box::pin(async {
            let found = if uses_mail { Some(Mailboxes::find(session).await) } else { None };
            match found {
                Some(found) if !remote::suspended(&found).is_empty() => Err(Box::new(found)),
                found => Ok(found),
            }
        });
        let asking = Box::pin(async { Ok(Quorum::ask(session, has_begun).await) });
        let (mailboxes, quorum) = match tokio::try_join!(finding, asking) {
            Ok((mailboxes, quorum)) => (mailboxes, quorum?),
            Err(mailboxes) => return Box::pin(self.by_mail(&mailboxes)).await,
        };
        let Some(refusal) = &quorum.refusal else {
            let first = quorum.answers.iter().take(1).filter(|_| !has_begun);
            for alarm in first.flat_map(|status| &status.alarms) {
                self.console.explain(&format!("warning: {}", alarm.message));
            }
            if let Some(plan) = self.posted_in_force(mailboxes.as_ref()).await? {
                return Box::pin(self.submit_posted(&plan)).await;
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
            return Box::pin(self.begin(refusal, &quorum, mailboxes)).await;
        }
        if let Err(failure) = files.check_copies() {
            return self.reporter.await_file(failure).await;
        }
        files.check_belonging()?;
        let mut plan = match files.plan.take() {
            Some(plan) => plan,
            None => {
                let plan = self.draft(&files.collections, &here().join(Exchange::PLAN))?;
                files.retire_outdated()?;
                plan
            }
        };
        let has_signed = Box::pin(self.sign(&mut plan, None)).await?;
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

    /// Has the survivors suspended: from here if each has a mailbox, and else on their hosts.
    async fn begin(
        &mut self,
        refusal: &Failure,
        quorum: &Quorum,
        mailboxes: Option<Mailboxes>,
    ) -> Result<Turn, Failure> {
        let has_all = |found: &Mailboxes| {
            found.hosts.values().any(|host| host.stage() != RecoveryStage::Retired)
                && quorum.answers.iter().all(|it| found.hosts.contains_key(&it.coordinator_id))
        };
        let Some(mailboxes) = mailboxes.filter(has_all) else {
            return self.ask_to_collect(refusal, quorum);
        };
        let alone = mailboxes.hosts.values().filter(|host| host.stage() == RecoveryStage::Alone);
        if !quorum.answers.is_empty() && alone.count() == quorum.answers.len() {
            return self.suspend(&mailboxes).await;
        }
        // A survivor needs a moment to notice the loss, or another operator has just suspended it.
        if self.is_settling() {
            return self.reporter.pause().await;
        }
        self.ask_to_collect(refusal, quorum)
    }

    fn advance_host(
        &mut self,
        plan: Option<&IncarnationPlan>,
        quorum: &Quorum,
    ) -> Result<bool, Failure> {
        let Some(host) = &mut self.host else { return Ok(false) };
        host.advance(plan, &quorum.answers, &mut self.reporter, self.console)
    }

    /// Returns the name that confirms `plan`. A cluster's name does not stand for another cluster.
    fn name_for(&self, plan: &IncarnationPlan) -> String {
        let declared = plan.declarations().iter().map(|it| it.proposal());
        let mut proposals = declared.chain(plan.abandons().iter().map(|it| it.proposal()));
        if proposals.all(|it| it.cluster == self.cluster) {
            return self.cluster.to_string();
        }
        plan.charter().origin.network.to_string()
    }

    pub(super) fn on_survivors(&self, why: &str) -> Next {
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
            summary += "\nIf a surviving host is still starting, run this again. If every coordinator's \
                 store is lost, begin with `quorate restore BACKUP`.";
        } else {
            why = format!("Still running: {}.\n{why}", running.join(", "));
        }
        let next = self.on_survivors(&why).answered(vec!["--suspend".to_owned()]);
        self.reporter.end(("no-quorum", summary), vec![next], Exit::NoQuorum)
    }

    /// Makes a plan from `collections`, for the file `out`.
    pub(super) fn draft(
        &mut self,
        collections: &[PathBuf],
        out: &Path,
    ) -> Result<IncarnationPlan, Failure> {
        let (key, _) = self.keys()?.swap_remove(0);
        let mut plan = self.commands.draft_plan(collections, out, &key)?;
        if !self.strengthened(Attested::by_signing(&plan)).staying.is_empty() {
            self.commands.declare_staying_off(&mut plan, &key)?;
        }
        self.memory.has_planned = true;
        Ok(plan)
    }

    /// Returns the way to go on without the plan that is there.
    pub(super) fn without_plan(&self) -> String {
        if here().join(Exchange::PLAN).exists() {
            return format!("move {} away", Exchange::PLAN);
        }
        "add --new-plan".to_owned()
    }

    pub(super) fn check_cluster(&self, charter: &Charter) -> Result<(), Failure> {
        if charter.cluster(&self.cluster).is_some() {
            return Ok(());
        }
        let (network, cluster) = (&charter.origin.network, &self.cluster);
        Err(Failure::usage(format!("{network} has no cluster named {cluster}"))
            .help("correct the name, or move another deployment's files out of this directory"))
    }

    /// Refuses an existing plan if the caller's options rule out a vote for one of its declarations.
    fn check_limits(&self, plan: &IncarnationPlan) -> Result<(), Failure> {
        let help = format!(
            "leave those options out to sign the plan as it is, or {} to make your own",
            self.without_plan()
        );
        for proposal in plan.declarations().iter().map(|it| it.proposal()) {
            let mut limits = self.args.limits(proposal.kind);
            if proposal.cluster != self.cluster {
                // The parameters and the members' names are those of this cluster.
                (limits.params, limits.off) = Default::default();
            }
            limits.check(proposal, &[]).map_err(|refusal| refusal.help(help.clone()))?;
        }
        Ok(())
    }

    /// Returns all that `signer` agrees to with `plan`, which leaves out its author and reason.
    fn terms(&self, plan: &IncarnationPlan, signer: &KeyName) -> Vec<String> {
        let kept = plan.incarnation();
        let mut terms = vec![format!("{signer} {} {:?}", kept.root, kept.suspensions())];
        let params = plan.declarations().iter().flat_map(|it| &it.proposal().param);
        terms.extend(params.map(ToString::to_string));
        terms.extend(self.commands.attestation(plan));
        terms
    }

    /// Shows the plan and asks. Its author may add that the hosts stay off. Returns whether a person
    /// has answered.
    fn review_plan(
        &self,
        plan: &mut IncarnationPlan,
        key: &Path,
        is_own: bool,
    ) -> Result<bool, Failure> {
        self.show_plan(plan)?;
        self.console.explain(START_THEM);
        let question = recovery_plan::question(plan, Vec::new(), self.name_for(plan));
        let (shown, saved) = (Attested::by_signing(plan), plan.avoidable_seconds());
        let hosts =
            self.agree(shown.clone(), saved.filter(|_| is_own), &question).map_err(|it| {
                self.completed(it.with("cost", self.commands.attestation(plan).join(" ")), &shown)
            })?;
        if hosts != shown {
            self.commands.declare_staying_off(plan, key)?;
        }
        Ok(self.args.confirm.is_none() || self.has_waited())
    }

    /// Shows the plan to each key that it lacks, asks, and signs. Without `mailboxes` it also saves the
    /// plan. Returns whether any key signed.
    pub(super) async fn sign(
        &mut self,
        plan: &mut IncarnationPlan,
        mailboxes: Option<&Mailboxes>,
    ) -> Result<bool, Failure> {
        self.check_cluster(plan.charter())?;
        let (path, mut has_signed) = (here().join(Exchange::PLAN), false);
        for (key, name) in self.keys()? {
            if plan.missing_signatures() == 0 || plan.signers().contains(&name) {
                continue;
            }
            let is_first = plan.signers().is_empty();
            let is_own = self.memory.has_planned && is_first;
            if !is_own && !has_signed {
                self.check_limits(plan)?;
            }
            let (abort, survivor_destroyed) = (&self.args.abort, self.args.survivor_destroyed);
            let signing = Signing { key: Some(&key), abort, survivor_destroyed };
            let mut signer = signing.prepare(plan, self.console)?;
            // Operators who begin at once have each read the terms in a plan of their own.
            let is_agreed = mailboxes.is_some() && self.memory.agreed == self.terms(plan, &name);
            let is_read = !is_agreed && self.review_plan(plan, &key, is_own)?;
            self.memory.agreed = self.terms(plan, &name);
            if let Some(mailboxes) = mailboxes {
                if !has_signed && Box::pin(self.is_outdated(plan)).await {
                    return Ok(false);
                }
                if is_first && !is_read {
                    let checked = plan.check_unread(recovery_plan::pinned(self.console)?.as_ref());
                    checked.map_err(|it| it.help("run this at a terminal, without --confirm"))?;
                }
                signer.release.aborted.extend(remote::aborted(mailboxes, plan.previous_charter()));
                signer.sign(plan, self.console).map_err(|it| with_remote_help(it, mailboxes))?;
            } else {
                // Before the guard records a signature that could not be saved.
                plan.write(&path)?;
                if is_first && !is_read {
                    recovery_plan::check_unread(plan, &path, self.console)?;
                }
                signer.sign(plan, self.console)?;
                plan.write(&path)?;
            }
            has_signed = true;
        }
        Ok(has_signed)
    }

    /// Returns the summary and the steps for the signatures that `plan` lacks, which need `files`.
    pub(super) fn ask_to_sign(
        &self,
        plan: &IncarnationPlan,
        files: &[&str],
    ) -> (String, Vec<Next>) {
        let (missing, hosts) = (plan.missing_signatures() as usize, Attested::by_signing(plan));
        let answers = hosts.answers(Some(self.name_for(plan).as_str()));
        let why = hosts.introduce("This shows it, and signs:".to_owned());
        let names = unsigned(plan.charter(), |name| plan.signers().contains(name));
        let steps = self.by_each(&names, missing, &why).into_iter();
        let steps = steps.map(|it| it.with_files(files.to_vec()).answered(answers.clone()));
        let needed = more(missing, "signature");
        let summary = match files.first() {
            Some(file) => format!("{file} needs {needed}. Copy it back here once it is signed."),
            None => format!("The plan needs {needed}."),
        };
        (summary, steps.collect())
    }

    /// Returns whether the caller goes on with `plan` once it is applied.
    fn opens(&self, plan: &IncarnationPlan) -> bool {
        plan.proposer().map_or(self.memory.has_planned, |it| self.own_name().as_ref() == Some(it))
    }

    /// Returns the step of the operator who goes on with `plan`.
    fn by_planner(&self, plan: &IncarnationPlan, why: &str) -> Next {
        match plan.proposer().filter(|_| !self.opens(plan)) {
            Some(name) => self.by_operator(last(name.as_str()), why),
            None => self.by_caller(why),
        }
    }

    /// Reports who needs the plan next, which this turn may have signed. Only the planner waits.
    async fn pass_on(&mut self, plan: &IncarnationPlan, has_signed: bool) -> Result<Turn, Failure> {
        let (missing, waits) = (plan.missing_signatures() as usize, self.reporter.waits());
        let (heading, next) = if missing > 0 {
            let (summary, steps) = self.ask_to_sign(plan, &[Exchange::PLAN]);
            (("sign-plan", summary), steps)
        } else {
            let log = (plan.charter().coordinators() > 1).then_some(plan.report().source.as_str());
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

    /// Returns the signed plan in `mailboxes` whose charter is in force.
    async fn posted_in_force(
        &self,
        mailboxes: Option<&Mailboxes>,
    ) -> Result<Option<IncarnationPlan>, Failure> {
        let Some(mailboxes) = mailboxes.filter(|_| !self.args.new_plan) else { return Ok(None) };
        let mut plans = remote::plans(mailboxes).await?;
        plans.retain(|plan| plan.missing_signatures() == 0);
        if plans.is_empty() {
            return Ok(None);
        }
        let charter = self.session.charter().await?;
        Ok(plans.into_iter().find(|plan| *plan.charter() == charter))
    }

    /// Returns whether a declaration of `plan` can still be opened.
    async fn is_unopened(&self, plan: &IncarnationPlan) -> Result<bool, Failure> {
        for bundle in plan.declarations() {
            let is_valid = bundle.proposal().expires.get() > now_ms();
            if is_valid && bundle.ballot().state(self.session).await?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a declaration that is not in `plan` has taken the place of one that is.
    async fn is_replaced(&self, plan: &IncarnationPlan) -> Result<bool, Failure> {
        use ProposalState::{Approved, Decided, Open};
        let request = ListProposalsRequest {
            kind: Kind::DeclareDead.to_string(),
            states: vec![Open.into(), Approved.into(), Decided.into()],
            consistency: self.session.consistency,
            ..ListProposalsRequest::default()
        };
        let listed = proposal::list(self.session, request, usize::MAX).await?.proposals;
        Ok(plan.declarations().iter().map(|bundle| bundle.proposal()).any(|own| {
            listed.iter().any(|other| {
                (other.cluster.as_str(), other.epoch) == (own.cluster.as_str(), own.epoch.get())
                    && other.id != own.id().to_string()
            })
        }))
    }

    /// Opens the proposals of a posted plan that is in force, or waits for its author to do so.
    pub(super) async fn submit_posted(&mut self, plan: &IncarnationPlan) -> Result<Turn, Failure> {
        let mut is_due = self.is_unopened(plan).await? && !self.is_replaced(plan).await?;
        let (is_new, waits) = (!self.memory.survivors.is_empty(), self.reporter.waits());
        self.memory.growth.follows_author = is_new && !self.opens(plan);
        if is_due && !self.opens(plan) && waits && self.is_settling() {
            return self.reporter.pause().await;
        }
        // The letter outlasts the outage, which may have ended in another way.
        if is_due && !(is_new && (self.opens(plan) || !waits)) {
            let state = Box::pin(read::state(self.session, plan.charter(), &self.cluster)).await?;
            is_due = !Agenda::of(&state).serves;
        }
        if is_due && !self.opens(plan) {
            let summary = "The coordinators are recovered. Only the plan's author can open its \
                           declaration. To propose a new one instead, add --new-plan.";
            let why = self.reporter.resumes("opens the signed declaration");
            let next = vec![self.by_planner(plan, &why).optional(waits)];
            return self.reporter.hand_over(("applied", summary.to_owned()), next, Exit::Ok).await;
        }
        if is_due || (plan.declarations().is_empty() && (is_new || self.opens(plan))) {
            Box::pin(self.open_plan(plan, is_due)).await?;
        }
        for ballot in plan.declarations().iter().map(|bundle| bundle.ballot()) {
            // The author may have been interrupted between the opening and the votes.
            if !is_due && ballot.state(self.session).await? == Some(ProposalState::Open) {
                ballot.submit(self.session).await?;
            }
        }
        (self.memory.has_quorum, self.memory.settling) = (true, None);
        self.reporter.restart();
        Ok(Turn::Again)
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
        let is_unopened = self.is_unopened(plan).await?;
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
        Box::pin(self.open_plan(plan, is_unopened)).await?;
        files.retire(here())?;
        (self.memory.has_quorum, self.memory.settling) = (true, None);
        self.reporter.restart();
        Ok(Turn::Again)
    }

    /// Verifies the recovered log, and submits the plan's proposals if the caller is their author.
    async fn open_plan(
        &mut self,
        plan: &IncarnationPlan,
        is_unopened: bool,
    ) -> Result<(), Failure> {
        let limit = Some(self.args.limit);
        let verified = Box::pin(recovery_plan::verified(self.session, Some(plan), limit)).await?;
        if self.args.details || !verified.agents_unsettled.is_empty() {
            self.console.print(Output::Verified(&verified))?;
        }
        let is_valid = plan.declarations().iter().all(|it| it.proposal().expires.get() > now_ms());
        if !self.opens(plan) || !is_valid {
            return Ok(());
        }
        let submitted = recovery_plan::submit(plan, self.session, limit, self.console);
        let opened = Box::pin(submitted).await.map_err(|mut failure| {
            if failure.reason == LocalReason::RecoveryRefused.word() {
                let instead = self.without_plan();
                failure.message += &format!(". To propose a new declaration instead, {instead}");
            }
            failure
        })?;
        // One that an earlier run opened is followed only while it is under way.
        for proposal in opened.into_iter().filter(|_| is_unopened).map(|it| it.proposal()) {
            self.memory.awaited.insert(proposal.target.to_string(), proposal.id().to_string());
        }
        Ok(())
    }
}
