//! The operators' steps while the coordinators have no quorum: the plan, its signatures, and its submission.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{ListProposalsRequest, ProposalState, RecoveryStage};
use quorate_proto::planner::Agenda;

use super::attested::Attested;
use super::reporter::{Turn, more};
use super::{Guide, Options, START_THEM, remote, unsigned};
use crate::advice::read;
use crate::clock::now_ms;
use crate::declare_dead::Quorum;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::guide::console::Output;
use crate::guide::plan_draft::Choices;
use crate::guide::recovery_plan::{self, Signing};
use crate::guide::report::{Next, Place};
use crate::incarnation::{Declare, IncarnationPlan};
use crate::mailbox::Mailboxes;
use crate::proposal;

/// Words the way past a key's earlier signature.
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

/// Returns the first step of a recovery without a mailbox, which `lead` introduces.
pub(super) fn collect(lead: &str) -> Next {
    let why = format!(
        "{lead}`recover collect`, `recover plan`, `sign` and `recover apply` do the same with files, \
         and each prints the next.\nThis takes Quorate's coordinator there out of service until the \
         recovery, and copies its log. The machine keeps running:"
    );
    let line = shell::quorate("recover collect").option("--out", "survivor.collection");
    Next::new(Place::Survivor, None, &why, &line)
}

impl Options {
    /// Returns the choices that leave the clusters and their survivors to the plan.
    fn choices(&self, stays_off: bool) -> Choices {
        let (accept_loss, params) = (self.accept_loss, self.params.clone());
        let declare = Some(Declare { accept_loss, params, stays_off, ..Declare::default() });
        Choices { reason: self.reason.clone(), declare, ..Choices::default() }
    }

    fn signing<'a>(&'a self, key: &'a Path) -> Signing<'a> {
        Signing { key: Some(key), abort: &self.abort, survivor_destroyed: self.survivor_destroyed }
    }
}

impl Guide<'_> {
    /// Takes one turn before the coordinators are known to have a quorum and no plan is left to submit.
    pub(super) async fn without_quorum(&mut self) -> Result<Turn, Failure> {
        let session = self.session;
        if !self.memory.survivors.is_empty() {
            let mailboxes = Mailboxes::among(session, self.memory.survivors.clone()).await;
            return Box::pin(self.by_mail(&mailboxes)).await;
        }
        // A suspended coordinator answers only as a mailbox, so finding one ends the other question.
        let finding = Box::pin(async {
            let found = Mailboxes::find(session).await;
            if remote::suspended(&found).is_empty() { Ok(found) } else { Err(Box::new(found)) }
        });
        let asking = Box::pin(async { Ok(Quorum::ask(session).await) });
        let (mailboxes, quorum) = match tokio::try_join!(finding, asking) {
            Ok((mailboxes, quorum)) => (mailboxes, quorum?),
            Err(mailboxes) => return Box::pin(self.by_mail(&mailboxes)).await,
        };
        match &quorum.refusal {
            Some(refusal) if quorum.is_minority() => {
                return Box::pin(self.begin(refusal, &quorum, &mailboxes)).await;
            }
            Some(refusal) => return Err(refusal.clone()),
            None => {}
        }
        for alarm in quorum.answers.iter().take(1).flat_map(|status| &status.alarms) {
            self.console.explain(&format!("warning: {}", alarm.message));
        }
        if let Some(plan) = self.posted_in_force(&mailboxes).await? {
            return Box::pin(self.submit_posted(&plan)).await;
        }
        self.memory.has_quorum = true;
        Ok(Turn::Again)
    }

    /// Suspends the survivors if each has a mailbox, and else leaves the recovery to `recover`.
    async fn begin(
        &mut self,
        refusal: &Failure,
        quorum: &Quorum,
        mailboxes: &Mailboxes,
    ) -> Result<Turn, Failure> {
        let has_all = mailboxes.hosts.values().any(|host| host.stage() != RecoveryStage::Retired)
            && quorum.answers.iter().all(|it| mailboxes.hosts.contains_key(&it.coordinator_id));
        if !has_all {
            return self.ask_to_collect(refusal, quorum);
        }
        let alone = mailboxes.hosts.values().filter(|host| host.stage() == RecoveryStage::Alone);
        if !quorum.answers.is_empty() && alone.count() == quorum.answers.len() {
            return self.suspend(mailboxes).await;
        }
        // A survivor needs a moment to notice the loss, or another operator has just suspended it.
        if self.is_settling() {
            return self.reporter.pause().await;
        }
        self.ask_to_collect(refusal, quorum)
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
        let mut lead = "This command needs the mailbox of each surviving coordinator.\n".to_owned();
        if running.is_empty() {
            summary += "\nIf a surviving host is still starting, run this again. If every coordinator's \
                 store is lost, begin with `quorate recover collect --backup FILE`.";
        } else {
            lead = format!("Still running: {}.\n{lead}", running.join(", "));
        }
        self.reporter.end(("no-quorum", summary), vec![collect(&lead)], Exit::NoQuorum)
    }

    /// Makes a plan from `collections`.
    pub(super) fn draft(&mut self, collections: &[PathBuf]) -> Result<IncarnationPlan, Failure> {
        let (key, _) = self.keys()?.swap_remove(0);
        let signing = self.args.signing(&key);
        let mut plan = self.args.choices(false).draft(collections, None, &signing, self.console)?;
        if !self.strengthened(Attested::by_signing(&plan)).staying.is_empty() {
            self.args.choices(true).declare_in(&mut plan, Some(&key), self.console)?;
        }
        self.memory.has_planned = true;
        Ok(plan)
    }

    pub(super) fn check_cluster(&self, charter: &Charter) -> Result<(), Failure> {
        if charter.cluster(&self.cluster).is_some() {
            return Ok(());
        }
        let (network, cluster) = (&charter.origin.network, &self.cluster);
        Err(Failure::usage(format!("{network} has no cluster named {cluster}"))
            .help("correct the name, or choose the deployment with --context"))
    }

    /// Refuses an existing plan if the caller's options rule out a vote for one of its declarations.
    fn check_limits(&self, plan: &IncarnationPlan) -> Result<(), Failure> {
        let help =
            "leave those options out to sign the plan as it is, or add --new-plan to make your own";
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

    /// Returns all that `signer` agrees to with `plan`, which leaves out its author and reason.
    fn terms(&self, plan: &IncarnationPlan, signer: &KeyName) -> Vec<String> {
        let kept = plan.incarnation();
        let mut terms = vec![format!("{signer} {} {:?}", kept.root, kept.suspensions())];
        let params = plan.declarations().iter().flat_map(|it| &it.proposal().param);
        terms.extend(params.map(ToString::to_string));
        terms.extend(plan.attestation());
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
        let hosts = self
            .agree(shown.clone(), saved.filter(|_| is_own), &question)
            .map_err(|it| self.completed(it.with("cost", plan.attestation().join(" ")), &shown))?;
        if hosts != shown {
            self.args.choices(true).declare_in(plan, Some(key), self.console)?;
        }
        Ok(self.args.confirm.is_none() || self.has_waited())
    }

    /// Shows the plan to each key that it lacks, asks, and signs. Returns whether any key signed.
    pub(super) async fn sign(
        &mut self,
        plan: &mut IncarnationPlan,
        mailboxes: &Mailboxes,
    ) -> Result<bool, Failure> {
        self.check_cluster(plan.charter())?;
        let mut has_signed = false;
        for (key, name) in self.keys()? {
            if plan.missing_signatures() == 0 || plan.signers().contains(&name) {
                continue;
            }
            let is_first = plan.signers().is_empty();
            let is_own = self.memory.has_planned && is_first;
            if !is_own && !has_signed {
                self.check_limits(plan)?;
            }
            let mut signer = self.args.signing(&key).prepare(plan, self.console)?;
            // Operators who begin at once have each read the terms in a plan of their own.
            let is_agreed = self.memory.agreed == self.terms(plan, &name);
            let is_read = !is_agreed && self.review_plan(plan, &key, is_own)?;
            self.memory.agreed = self.terms(plan, &name);
            if !has_signed && Box::pin(self.is_outdated(plan)).await {
                return Ok(false);
            }
            if is_first && !is_read {
                let checked = plan.check_unread(recovery_plan::pinned(self.console)?.as_ref());
                checked.map_err(|it| it.help("run this at a terminal, without --confirm"))?;
            }
            signer.release.aborted.extend(remote::aborted(mailboxes, plan.previous_charter()));
            signer.sign(plan, self.console).map_err(|it| with_remote_help(it, mailboxes))?;
            has_signed = true;
        }
        Ok(has_signed)
    }

    /// Asks for the signatures that `plan` lacks.
    pub(super) async fn ask_to_sign(&mut self, plan: &IncarnationPlan) -> Result<Turn, Failure> {
        let (missing, hosts) = (plan.missing_signatures() as usize, Attested::by_signing(plan));
        let answers = hosts.answers(Some(self.name_for(plan).as_str()));
        let why = hosts.introduce("This shows it, and signs:".to_owned());
        let names = unsigned(plan.charter(), |name| plan.signers().contains(name));
        let steps = self.by_each(&names, missing, &why).into_iter();
        let next = steps.map(|it| it.answered(answers.clone())).collect();
        let summary = format!("The plan needs {}.", more(missing, "signature"));
        self.reporter.hand_over(("sign-plan", summary), next, Exit::Ok).await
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

    /// Returns the signed plan in `mailboxes` whose charter is in force.
    async fn posted_in_force(
        &self,
        mailboxes: &Mailboxes,
    ) -> Result<Option<IncarnationPlan>, Failure> {
        if self.args.new_plan {
            return Ok(None);
        }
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
                failure.message += ". To propose a new declaration instead, add --new-plan";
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
