//! The operators' steps through the survivors' mailboxes.
//!
//! Each operator posts the plan as they have signed it. Nothing is kept on the operator's machine.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::host_order::HostOrder;
use quorate_attest::incarnation::{Abort, Suspension};
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_proto::names::last;
use quorate_proto::pb::v1::RecoveryStage::{self, Alone, Collected, Collecting, InQuorum};

use super::attested::Attested;
use super::coordinators::collect;
use super::reporter::Turn;
use super::{Guide, START_THEM};
use crate::clock::now_ms;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::guide::console::Aside;
use crate::guide::recovery_plan;
use crate::guide::report::{Next, Place};
use crate::incarnation::{Fetched, IncarnationPlan, Log, collection_name, remote};
use crate::mailbox::Mailboxes;
use crate::session::Session;
use crate::signing::Signer;

/// The topic of the letters that hold plans.
const TOPIC: &str = "plan";
/// The time that a survivor gets to replace its store.
const APPLY_WITHIN: Duration = Duration::from_secs(600);
/// The seconds for which a survivor may take to suspend itself, or to restart, without a report.
const PATIENCE_SECONDS: u64 = 30;

/// Returns the coordinators that are at one of `stages`.
fn at(mailboxes: &Mailboxes, stages: &[RecoveryStage]) -> Vec<u64> {
    let hosts = mailboxes.hosts.iter().filter(|(_, host)| stages.contains(&host.stage()));
    hosts.map(|(id, _)| *id).collect()
}

pub(super) fn suspended(mailboxes: &Mailboxes) -> Vec<u64> {
    at(mailboxes, &[Collecting, Collected])
}

fn suspensions(mailboxes: &Mailboxes) -> Vec<Suspension> {
    let nonce = |id: u64| Some((id, mailboxes.hosts.get(&id)?.nonce.parse().ok()?));
    suspended(mailboxes).into_iter().filter_map(nonce).collect()
}

/// Returns whether coordinator `id` has applied `plan`.
fn runs(mailboxes: &Mailboxes, plan: &IncarnationPlan, id: u64) -> bool {
    mailboxes.hosts.get(&id).is_some_and(|host| host.origin == plan.charter().origin.to_string())
}

/// Returns the suspensions whose aborts a coordinator of `charter` has signed.
pub(super) fn aborted(mailboxes: &Mailboxes, charter: &Charter) -> Vec<Suspension> {
    let verified = |note: &Vec<u8>| {
        let signed = Signed::<Abort>::parse(note).ok()?;
        let key = charter.coordinator.iter().find(|key| signed.is_signed_by(key))?;
        Some((charter.node_id(key.name())?, signed.statement.suspension))
    };
    mailboxes.hosts.values().flat_map(|host| &host.aborts).filter_map(verified).collect()
}

/// Returns the posted plans that operators have signed, the oldest first.
pub(super) async fn plans(mailboxes: &Mailboxes) -> Result<Vec<IncarnationPlan>, Failure> {
    let letters = mailboxes.read(TOPIC).await?;
    let plans = letters
        .iter()
        .filter_map(|it| IncarnationPlan::parse(std::str::from_utf8(&it.body).ok()?).ok());
    Ok(plans.filter(|plan| !plan.signers().is_empty()).collect())
}

/// Returns the newest of `plans` that is for the present suspensions, and has not expired.
fn current(plans: Vec<IncarnationPlan>, mailboxes: &Mailboxes) -> Option<IncarnationPlan> {
    plans.into_iter().rfind(|plan| {
        plan.incarnation().suspensions() == suspensions(mailboxes)
            && plan.declarations().iter().all(|it| it.proposal().expires.get() > now_ms())
    })
}

/// Words the commands that end the suspensions of the coordinators `ids`.
pub(super) fn abort_commands(ids: &[u64]) -> String {
    let abort = |id| format!("`{}`", shell::quorate("recover abort").option("--coordinator", id));
    Vec::from_iter(ids.iter().map(abort)).join(" and ")
}

/// Refuses to go on beside the coordinators `running`.
fn have_returned(running: &[u64], mailboxes: &Mailboxes) -> Failure {
    let running = Vec::from_iter(running.iter().map(u64::to_string)).join(", ");
    let message = format!("the recovery stops, because these coordinators are running: {running}");
    Failure::local(LocalReason::RecoveryRefused, message).help(format!(
        "if their hosts are back, run {}, which loses nothing. Otherwise power them off, and run \
         this command again",
        abort_commands(&suspended(mailboxes))
    ))
}

/// Names the hosts of the coordinators `ids` as the operators attest them.
fn host_names(charter: &Charter, ids: impl Iterator<Item = u64>) -> Vec<String> {
    let names = |id| match charter.agents_on_host(id).as_slice() {
        [] => vec![format!("coordinator/{id}")],
        agents => agents.iter().map(|line| line.member.to_string()).collect(),
    };
    ids.flat_map(names).collect()
}

impl Guide<'_> {
    /// Takes one turn of a recovery for which a survivor is suspended, or was during this run.
    pub(super) async fn by_mail(&mut self, mailboxes: &Mailboxes) -> Result<Turn, Failure> {
        if self.memory.survivors.is_empty() {
            self.memory.survivors = suspended(mailboxes);
        }
        if let Some(id) = self.memory.survivors.iter().find(|id| !mailboxes.hosts.contains_key(id))
        {
            return self.await_survivor(format!("coordinator {id} does not answer")).await;
        }
        let (mut plans, suspensions) = (plans(mailboxes).await?, suspensions(mailboxes));
        plans.retain(|plan| !self.memory.false_plans.contains(&plan.charter().id()));
        let runs = |plan: &IncarnationPlan, id: &u64| runs(mailboxes, plan, *id);
        let mut running = at(mailboxes, &[Alone, InQuorum]);
        // The oldest one, so that all operators give all survivors the same signatures.
        let signed = plans.iter().filter(|plan| plan.missing_signatures() == 0).find(|plan| {
            let named = plan.incarnation().suspensions();
            named.iter().any(|it| suspensions.contains(it))
                || (suspensions.is_empty() && running.iter().any(|id| runs(plan, id)))
        });
        if suspensions.is_empty() {
            let Some(plan) = signed else {
                let message = "the suspension has ended without this run's plan";
                return Err(Failure::local(LocalReason::RecoveryRefused, message)
                    .help("`quorate status` shows whether a recovery is still needed"));
            };
            if at(mailboxes, &[InQuorum]).is_empty() {
                return self.await_survivor("the survivors have no quorum yet".to_owned()).await;
            }
            // Each call would otherwise wait for the lost hosts first.
            let has = |charter: &Charter, id| charter.node_ids().any(|listed| listed == id);
            self.session
                .client
                .restrict(|id| has(plan.charter(), id) || !has(plan.previous_charter(), id));
            return Box::pin(self.submit_posted(plan)).await;
        }
        running.retain(|id| signed.is_none_or(|plan| !runs(plan, id)));
        let heard = Vec::from_iter(mailboxes.hosts.values().flat_map(|it| it.old_quorum.clone()));
        if !heard.is_empty() || (signed.is_some() && !running.is_empty()) {
            return Err(have_returned(if heard.is_empty() { &running } else { &heard }, mailboxes));
        }
        if !running.is_empty() {
            return Box::pin(self.suspend(mailboxes)).await;
        }
        if let Some((id, host)) = mailboxes.hosts.iter().find(|(_, it)| it.stage() == Collecting) {
            let words = format!("coordinator {id} is copying its log. {}", host.obstacle);
            return self.await_survivor(words.trim_end_matches(['.', ' ']).to_owned()).await;
        }
        self.memory.settling = None;
        match signed {
            Some(plan) => self.apply(plan, mailboxes).await,
            None => Box::pin(self.sign_posted(current(plans, mailboxes), mailboxes)).await,
        }
    }

    /// Waits for a survivor. If that lasts, it reports `cause` and the way without a mailbox.
    async fn await_survivor(&mut self, cause: String) -> Result<Turn, Failure> {
        if self.is_settling_for(PATIENCE_SECONDS) {
            if !self.is_settling_for(5) {
                self.reporter.note(format!("waiting: {cause}"));
            }
            return self.reporter.pause().await;
        }
        let summary = format!("The recovery waits: {cause}.");
        let next = collect("If that cannot be cured, ").optional(self.reporter.waits());
        self.reporter.hand_over(("no-quorum", summary), vec![next], Exit::NoQuorum).await
    }

    /// Shows which hosts answer, asks, and suspends them.
    pub(super) async fn suspend(&mut self, mailboxes: &Mailboxes) -> Result<Turn, Failure> {
        let running = at(mailboxes, &[Alone, InQuorum]);
        let mut options = self.console.options();
        let asked = self.session.context.endpoints.iter().filter(|it| running.contains(&it.id));
        options.endpoints = asked.map(|it| format!("{}={}", it.id, it.address)).collect();
        options.stale = true;
        let charter = Session::open(&options)?.charter().await?;
        self.check_cluster(&charter)?;
        let survivors = at(mailboxes, &[Alone, InQuorum, Collecting, Collected]);
        if 2 * survivors.len() > charter.coordinator.len() {
            return Err(have_returned(&running, mailboxes));
        }
        // A caller without a key still learns the next steps.
        let name = self.keys().ok().map(|mut keys| keys.swap_remove(0).1);
        let (running, others): (Vec<u64>, Vec<u64>) = running.iter().partition(|id| {
            name.as_ref().is_none_or(|name| HostOrder::check_right(&charter, name, **id).is_ok())
        });
        if running.is_empty() {
            return self.await_owners(&charter, &others).await;
        }
        let lost = host_names(&charter, charter.node_ids().filter(|id| !survivors.contains(id)));
        let kept = host_names(&charter, survivors.iter().copied());
        let clusters = Vec::from_iter(charter.cluster.iter().map(|line| &line.name));
        let [silent, answering] = [&lost, &kept].map(|it| self.located(&charter, &clusters, it));
        if !self.args.suspend || self.has_waited() {
            if !self.console.can_ask() {
                return self.ask_to_suspend(&silent, lost);
            }
            let heading = "Most of Quorate's coordinators are silent, so nothing can be decided.";
            let facts = [("silent", silent), ("answering", answering)];
            self.console.show(Aside::Screen { heading, facts: &facts });
            self.console.say(START_THEM);
            self.console.say(&format!(
                "Otherwise power them off. The recovery first suspends Quorate on the answering \
                 hosts, which touches no data; {} undoes that.",
                abort_commands(&survivors)
            ));
            if !self.console.agrees("Begin the recovery?")? {
                return Err(Failure::local(LocalReason::NotConfirmed, "the answer was no")
                    .help("start the silent hosts, or run this command again"));
            }
        }
        let signer = Signer::open(&self.keys()?.swap_remove(0).0)?;
        for id in running {
            remote::suspend(&self.session.client, &signer, id).await?;
        }
        (self.memory.survivors, self.memory.settling) = (survivors, None);
        self.reporter.restart();
        Ok(Turn::Again)
    }

    /// Hands over to the operators who may suspend the coordinators `ids`, which the caller may not.
    async fn await_owners(&mut self, charter: &Charter, ids: &[u64]) -> Result<Turn, Failure> {
        let step = |id: &u64| {
            let mut names = charter.operator.iter().map(|line| line.key.name());
            let name = names.find(|name| HostOrder::check_right(charter, name, *id).is_ok());
            let why = format!("This asks, and suspends the host of coordinator {id}:");
            let (name, line) = (name.map(|it| last(it.as_str())), self.reporter.line());
            Next::new(Place::Operator, name, &why, &line).answered(vec!["--suspend".to_owned()])
        };
        let next = Vec::from_iter(ids.iter().map(step));
        let summary = format!(
            "The coordinators have no quorum, so nothing can be decided yet. {START_THEM}\n\
             Otherwise each surviving host must be suspended, which only its own operators can order."
        );
        self.reporter.hand_over(("no-quorum", summary), next, Exit::NoQuorum).await
    }

    /// Ends a run that cannot ask, with the command that suspends. The hosts `lost` are `silent`.
    fn ask_to_suspend(&mut self, silent: &str, lost: Vec<String>) -> Result<Turn, Failure> {
        let summary = format!(
            "The coordinators have no quorum, so nothing can be decided yet. Silent: {silent}.\n\
             {START_THEM}\nOtherwise power off the lost hosts, and leave the surviving ones on."
        );
        let why = "This suspends Quorate on the surviving hosts, shows the cost, and signs:";
        let here = self.by_caller_as(self.reporter.line().flag("--suspend"), why);
        let here = here.answered(self.reporter.answers(&Attested::powered_off(lost)));
        self.reporter.end(("no-quorum", summary), vec![here], Exit::NoQuorum)
    }

    /// Signs and posts the `posted` plan or a new one, or else waits for the other signatures.
    async fn sign_posted(
        &mut self,
        posted: Option<IncarnationPlan>,
        mailboxes: &Mailboxes,
    ) -> Result<Turn, Failure> {
        let posted = posted.filter(|_| !self.args.new_plan || self.memory.has_planned);
        let keys = self.keys()?;
        let is_signed =
            |plan: &&IncarnationPlan| keys.iter().all(|(_, name)| plan.signers().contains(name));
        if let Some(plan) = posted.as_ref().filter(is_signed) {
            return self.ask_to_sign(plan).await;
        }
        let fetched = Fetched::from(&self.session.client, &suspended(mailboxes)).await?;
        let mut plan = match posted {
            Some(mut plan) => {
                let pinned = recovery_plan::pinned(self.console)?;
                plan.check_against(&fetched.collections, pinned.as_ref())
                    .map_err(|failure| failure.help("add --new-plan to make a plan of your own"))?;
                plan
            }
            None => self.draft(&fetched.collections)?,
        };
        drop(fetched);
        let has_signed = self.sign(&mut plan, mailboxes).await?;
        self.reporter.restart();
        // The survivor may have rebooted during the prompt.
        while has_signed && let Err(failure) = mailboxes.post(TOPIC, &plan.to_bytes()?).await {
            if failure.kind != Exit::NoQuorum {
                return Err(failure);
            }
            self.reporter.note("waiting: the survivor does not answer".to_owned());
            self.reporter.pause().await?;
        }
        Ok(Turn::Again)
    }

    /// Returns whether `plan` should not be signed after all, because of what happened during the prompt.
    /// A key signs one recovery only.
    pub(super) async fn is_outdated(&self, plan: &IncarnationPlan) -> bool {
        let now = Mailboxes::among(self.session, self.memory.survivors.clone()).await;
        let named = plan.incarnation().suspensions();
        let held = suspensions(&now).into_iter().filter(|it| named.contains(it)).count();
        if held < now.hosts.len() || now.hosts.values().any(|host| !host.old_quorum.is_empty()) {
            return true;
        }
        if !plan.signers().is_empty() || self.args.new_plan {
            return false;
        }
        let mut posted = plans(&now).await.unwrap_or_default();
        posted.retain(|plan| !self.memory.false_plans.contains(&plan.charter().id()));
        current(posted, &now).is_some()
    }

    /// Has each survivor that is still suspended apply the signed `plan`.
    async fn apply(
        &mut self,
        plan: &IncarnationPlan,
        mailboxes: &Mailboxes,
    ) -> Result<Turn, Failure> {
        let Err(failure) = self.apply_to_each(plan, mailboxes).await else {
            self.reporter.restart();
            return self.reporter.pause().await;
        };
        // A plan names the charter that its signatures are checked by, so one operator can make a
        // false one look signed. It must not stand in the way of the true one.
        let Ok(fetched) = Fetched::from(&self.session.client, &suspended(mailboxes)).await else {
            return Err(failure);
        };
        let mut logs = fetched.collections.iter().map(|path| Log::read(path));
        let kept = plan.previous_charter();
        if logs.any(|log| log.is_ok_and(|log| log.export.history.charter() == kept)) {
            return Err(failure);
        }
        self.memory.false_plans.push(plan.charter().id());
        Ok(Turn::Again)
    }

    async fn apply_to_each(
        &mut self,
        plan: &IncarnationPlan,
        mailboxes: &Mailboxes,
    ) -> Result<(), Failure> {
        let (mut due, held) = (suspended(mailboxes), suspensions(mailboxes));
        let mut named = plan.incarnation().suspensions().into_iter();
        // The new incarnation would have no quorum without that survivor.
        if let Some((id, _)) = named.find(|it| !held.contains(it) && !runs(mailboxes, plan, it.0)) {
            let message =
                format!("the signed plan needs coordinator {id}, which is silent or has aborted");
            return Err(Failure::local(LocalReason::RecoveryRefused, message).help(format!(
                "start it and run this command again; or run {} to begin anew",
                abort_commands(&due)
            )));
        }
        let source = due.iter().copied().find(|id| collection_name(*id) == plan.report().source);
        // The others fetch the kept log from its holder, which drops it when it applies the plan.
        due.sort_by_key(|id| Some(*id) == source);
        let client = self.session.client.clone().with_deadline(APPLY_WITHIN);
        self.reporter.note("The plan is signed. The survivor is applying it.".to_owned());
        for id in due {
            let source = source.filter(|source| *source != id).unwrap_or(0);
            let origin = plan.charter().origin.to_string();
            client.apply_plan(id, plan.to_bytes()?, origin, source).await?;
        }
        Ok(())
    }
}
