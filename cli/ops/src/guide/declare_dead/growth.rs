//! The operators' steps that bring the dead members back: the amendment for their new hosts, the grants,
//! and the rejoins.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{CONTENTS, EMPTY, Readmission};
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_proto::client::Endpoint;
use quorate_proto::names::last;
use quorate_proto::planner::{Agenda, Operation};

use super::attested::Attested;
use super::decisions::one_vote;
use super::reporter::Turn;
use super::{Guide, Outlook, names, unsigned};
use crate::declare_dead::Quorum;
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::files::AGENT_CONFIG;
use crate::guide::confirm::{Confirm, Danger, Question, unconfirmed};
use crate::guide::console::Aside;
use crate::guide::intent::Intent;
use crate::guide::propose::proposer;
use crate::guide::report::{Next, Place};
use crate::join::pinned::Pinned;
use crate::join::{self, Draft, Grant, NamedHost, Query, Request, Standing};
use crate::proposal::preflight::DryRun;
use crate::proposal::{executors, open_draft};
use crate::signing::Signer;

/// The options of `declare-dead` for joining without files, whose help describes them.
#[derive(Debug)]
#[allow(missing_docs, reason = "the fields are the flags of the command")]
pub struct GrowthOptions {
    pub approve: Vec<NamedHost>,
    pub from: Vec<Endpoint>,
    pub server_keys: Vec<Digest>,
    pub pin: Option<Digest>,
    pub no_install: bool,
}

/// The progress of one run in joining without files.
#[derive(Default)]
pub(super) struct Progress {
    /// The coordinator that passes the letters.
    pub(super) mailbox: Option<u64>,
    /// That coordinator's id, with the digest of its TLS key.
    pub(super) server_key: Option<(u64, Digest)>,
    pub(super) has_posted: bool,
    /// Whether nothing is left to do for the hosts of `--approve` but their rejoins.
    pub(super) has_approved: bool,
    /// The texts that amendments may pin.
    pub(super) settings: Vec<Pinned>,
    /// The topics of the grants that this run has posted.
    pub(super) granted: BTreeSet<String>,
    /// Whether this run waits, and has proposed a rejoin without a veto window.
    skips_windows: bool,
    /// The confirmed charter, and the targets whose rejoins onto empty hosts that answer covers.
    covered: Option<(Charter, Vec<String>)>,
}

/// Returns the names of the operators whose signatures `signed` carries.
fn signers(signed: &Signed<Charter>, old: &Charter) -> Vec<String> {
    let keys = signed.lines.iter().filter_map(|line| old.full_operator_of_line(line));
    keys.map(|key| key.name().to_string()).collect()
}

impl Guide<'_> {
    /// Takes the next step towards the full size, if one is due before any vote or outcome.
    pub(super) async fn grow(
        &mut self,
        charter: &Charter,
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        let (lost, joined) = (names(&agenda.lost), names(&agenda.joined));
        let absent = Vec::from_iter(lost.iter().chain(&joined));
        // An amendment would end the open rejoins.
        if agenda.proposals.is_empty() && !absent.is_empty() {
            if let Some(turn) = Box::pin(self.approve_hosts(charter, &absent, agenda)).await? {
                return Ok(Some(turn));
            }
            // The rejoins are proposed together, so that their veto windows overlap.
            if !joined.is_empty() {
                return Box::pin(self.start_hosts(&joined)).await.map(Some);
            }
        }
        // Such a rejoin begins at once, and would change what the next one's dry run has measured.
        if self.memory.growth.skips_windows && !agenda.proposals.is_empty() {
            return Ok(None);
        }
        let target = |member: &MemberId| format!("member:{member}");
        let mut targets = agenda.returned.iter().map(target);
        let Some(target) = targets.find(|it| !self.memory.targets.contains(it)) else {
            return Ok(None);
        };
        if let Some(drafter) = self.memory.drafter.clone() {
            let next = self.by_operator(&drafter, &self.reporter.resumes("proposes their rejoins"));
            let (summary, waits) = ("The new hosts run.".to_owned(), self.reporter.waits());
            let next = vec![next.optional(waits)];
            return self.reporter.hand_over(("rejoin", summary), next, Exit::Ok).await.map(Some);
        }
        let mut intent =
            Intent::new(Kind::Readmit, target.clone(), &self.cluster, "back to full size");
        intent.rejoin.join = agenda.advises(|it| matches!(it, Operation::Rejoin(_)));
        // A limit that allows an unknown loss is left out, so that the text states only what is found.
        intent.accept_loss = self.args.accept_loss.filter(|limit| !limit.covers(Loss::UNKNOWN));
        let (key, _) = self.keys()?.swap_remove(0);
        let mut confirm = self.consent(&target, &Attested::NONE)?;
        if Box::pin(self.finds_empty(&mut intent, charter)).await? {
            self.memory.growth.skips_windows = self.reporter.waits();
            intent.params.push(format!("{CONTENTS}={EMPTY}"));
            intent.accept_loss = Some(AcceptedLoss::UpTo(Loss::NONE));
            if self.covering(&target) == Some(charter) {
                confirm = Some(Some(self.cluster.to_string()));
            }
        }
        self.propose(intent, one_vote(key, confirm), &Attested::NONE, agenda).await.map(Some)
    }

    /// Asks the agent whether the rejoin of `intent` would find an empty directory and lose nothing.
    async fn finds_empty(&self, intent: &mut Intent, charter: &Charter) -> Result<bool, Failure> {
        intent.complete_rejoin(self.console).await?;
        let draft = intent.draft(self.cluster.clone(), charter)?;
        let draft = executors::choose(draft, self.session, charter, drop::<String>).await?;
        let text = open_draft(draft, charter, proposer(self.session)?)?;
        let dry_run =
            DryRun::ask(self.session, charter, &text, |line| self.console.explain(line)).await?;
        Ok(dry_run.finds_empty())
    }

    fn covering(&self, target: &str) -> Option<&Charter> {
        let (charter, targets) = self.memory.growth.covered.as_ref()?;
        targets.iter().any(|it| it == target).then_some(charter)
    }

    /// Returns the confirmation of `text` if the operator gave it with that of the new hosts.
    pub(super) fn confirmed_with_hosts(&self, text: &Proposal) -> Confirm {
        let charter = self.covering(text.target.as_ref())?;
        let is_covered = text.epoch == charter.epoch
            && Readmission::gives_nothing_up(charter, text)
            && text.params("peer-url").next().is_none();
        is_covered.then(|| Some(self.cluster.to_string()))
    }

    /// Returns the verified state of the deployment, unless the charter `old` has been replaced.
    pub(super) async fn standing(
        &self,
        old: &Charter,
        absent: &[&String],
    ) -> Result<Option<Standing>, Failure> {
        let in_force = join::signed_charter(self.session, 0).await?;
        let mut standing = Box::pin(join::standing(self.session, &in_force)).await?;
        standing.note_dead(&self.cluster, absent);
        Ok((standing.charter == *old).then_some(standing))
    }

    /// Returns a step for each operator whose signature the amendment lacks.
    pub(super) fn ask_for_signatures(
        &mut self,
        signed: &Signed<Charter>,
        old: &Charter,
    ) -> Vec<Next> {
        let signers = signers(signed, old);
        let names = unsigned(old, |name| signers.iter().any(|it| it == name.as_str()));
        let why = "This shows it and signs, and then votes on the rejoins:";
        self.memory.has_second = true;
        let signers =
            old.full_operators().filter(|name| signers.iter().any(|it| it == name.as_str()));
        let missing = old.operators_needed(1).saturating_sub(old.count_operators(signers));
        self.by_each(&names, missing.max(1) as usize, why)
    }

    pub(super) async fn draft_amendment(
        &mut self,
        standing: &Standing,
        named: &[(&str, Request)],
        absent: &[&String],
    ) -> Result<Signed<Charter>, Failure> {
        let requests = Vec::from_iter(named.iter().map(|(_, request)| request.clone()));
        let removals = requests.iter().flat_map(|it| standing.replaced_by(&self.cluster, it));
        let mut removals = Vec::from_iter(removals);
        // After a recovery, each request replaces only an agent, and no silent host need be awaited.
        if removals.iter().any(|it| it.to_string().starts_with("coordinator/")) {
            for running in Quorum::ask(self.session).await?.answers {
                removals.retain(|it| {
                    it.to_string() != format!("coordinator/{}", running.coordinator_id)
                });
            }
        }
        let describe = |query: &Query| self.commands.describe(query);
        let draft = Draft::amendment(standing, &requests, &removals, &describe)?;
        let left_out =
            absent.iter().filter(|it| named.iter().all(|(member, _)| *member != it.as_str()));
        let left_out =
            left_out.map(|it| format!("there is no new request for {it}, so it is left out"));
        for warning in draft.warnings.into_iter().chain(left_out) {
            self.console.explain(&format!("warning: {warning}"));
        }
        let signed = Signed::new(draft.charter, Vec::new());
        // A trial: a failure after the amendment would leave coordinators that cannot start.
        let issued = self.commands.issue_grants(&signed, &requests, standing, self.session)?;
        let grants = Vec::from_iter(issued.into_iter().map(|(grant, _)| grant));
        let pinned = Box::pin(self.pin_settings(&standing.charter, &signed.statement, &grants));
        Ok(Signed::new(pinned.await?, Vec::new()))
    }

    /// Shows the requests and the changes from `old` to `new`, and asks.
    fn confirm_amendment(
        &mut self,
        new: &Charter,
        old: &Charter,
        requests: &[(&str, Request)],
    ) -> Result<(), Failure> {
        self.show_settings(old, new)?;
        let console = self.console;
        for (member, request) in requests {
            let (roles, fingerprint) = (request.roles().join(", "), request.fingerprint());
            console
                .explain(&format!("The new host of {member}: {roles}; fingerprint {fingerprint}"));
        }
        console.show(Aside::Amendment { old, new });
        let check = "that each new host has printed the fingerprint of its request, as shown above";
        let act = format!("adding the new hosts in epoch {}", new.epoch);
        let impact = vec![
            "ends        all open proposals".to_owned(),
            "allows      the commands above on the new hosts".to_owned(),
            format!("check       {check}"),
        ];
        let mut question = Question::new(Danger::Irreversible, &self.cluster, act, impact);
        question
            .impact
            .push("approves    the rejoin of each of these hosts that holds no data".to_owned());
        // Another operator can post any request, so a flag answers only for those that were named.
        let are_named = requests.iter().all(|(_, request)| self.has_named(request));
        let confirm = self.args.confirm.clone().filter(|_| are_named);
        if confirm.is_none() && !console.can_ask() {
            let all = Vec::from_iter(requests.iter().map(|(_, it)| it.fingerprint().to_string()));
            let flags = format!("--approve {} --confirm={}", all.join(","), self.cluster);
            return Err(unconfirmed(format!("{}: check {check}", question.act), &flags));
        }
        let settled = question.settle(&confirm, None, console);
        settled.map_err(|failure| self.completed(failure, &Attested::NONE))?;
        let targets = requests.iter().map(|(member, _)| format!("member:{member}"));
        self.memory.growth.covered = Some((new.clone(), targets.collect()));
        Ok(())
    }

    /// Shows the amendment to each key that it lacks, asks, and signs. Returns whether any key signed.
    pub(super) fn sign_amendment(
        &mut self,
        signed: &mut Signed<Charter>,
        old: &Charter,
        requests: &[(&str, Request)],
    ) -> Result<bool, Failure> {
        let (before, mut keys) = (signers(signed, old), self.keys()?);
        let count = keys.len();
        keys.retain(|(_, name)| before.iter().all(|it| it != name.as_str()));
        if keys.len() == count {
            self.memory.drafter = before.first().map(|name| last(name).to_owned());
        }
        let mut has_signed = false;
        for (key, name) in keys {
            if join::check_successor(old, signed).is_ok() {
                break;
            }
            self.console.explain(&format!("The amendment for {} to sign:", last(name.as_str())));
            self.confirm_amendment(&signed.statement, old, requests)?;
            let own = Signer::open(&key)?.sign(signed.statement.clone())?;
            let lines = signed.lines.iter().chain(&own.lines).cloned().collect();
            *signed = Signed::new(own.statement, lines);
            has_signed = true;
        }
        Ok(has_signed)
    }

    /// Issues the grant of `request`. The first one also enrols its journal, so a grant marks both as done.
    pub(super) async fn issue(
        &self,
        request: &Request,
        is_first: bool,
    ) -> Result<Option<Grant>, Failure> {
        let signed = join::signed_charter(self.session, 0).await?;
        let standing = Box::pin(join::standing(self.session, &signed)).await?;
        let one = std::slice::from_ref(request);
        let mut issued = self.commands.issue_grants(&signed, one, &standing, self.session)?;
        if is_first {
            let signer = Signer::open(&self.keys()?.swap_remove(0).0)?;
            join::enrol(self.session, &signed.statement, request, &signer).await?;
        }
        for warning in issued.iter().flat_map(|(_, warnings)| warnings) {
            self.console.explain(&format!("warning: {warning}"));
        }
        Ok(issued.pop().map(|(grant, _)| grant))
    }

    /// Waits for the hosts of `joined`, which the charter lists.
    async fn start_hosts(&mut self, joined: &[String]) -> Result<Turn, Failure> {
        self.memory.has_newcomers = true;
        if !self.reporter.waits() && self.is_settling() {
            return self.reporter.pause().await;
        }
        let summary = format!(
            "The charter now lists the new hosts of {}. Each must accept its grant and start its daemons.",
            joined.join(", ")
        );
        let again = self.by_caller("Once their daemons run, this proposes the rejoins:");
        let next = vec![again.optional(self.reporter.waits())];
        self.reporter.hand_over(("start-hosts", summary), next, Exit::Ok).await
    }

    fn approval_by_lines(&self) -> Next {
        let mut why = String::new();
        let missing = self.missing_materials().join(" and ");
        if !missing.is_empty() {
            why = format!("One approving operator needs {missing}, which this machine lacks.\n");
        }
        why += "Give the lines that the new hosts print for REQUEST, separated by commas. If only old \
                hosts return, leave out --approve.\nThis asks for a second operator, and brings the \
                members back:";
        let line = self.reporter.line().option("--approve", "REQUEST");
        let line = self
            .args
            .deployment
            .iter()
            .fold(line, |line, it| line.option("--deployment", it.display()));
        let line = if self.args.own_ca { line.flag("--own-ca") } else { line };
        self.by_caller_as(line, &why).with_placeholders(&["REQUEST"])
    }

    /// Ends the run with the steps that give each dead member a host. `budget` ends the summary.
    pub(super) async fn ask_for_hosts(
        &mut self,
        charter: &Charter,
        Outlook { agenda, renderer, .. }: &Outlook,
        budget: &str,
    ) -> Result<Turn, Failure> {
        let source = self.source(charter).await;
        let mut next = Vec::new();
        for member in &agenda.lost {
            let agent = charter.agents(&self.cluster).find(|line| line.member == *member);
            let is_beside = agent.is_some_and(|line| charter.host_of(line.key.name()).is_some());
            let mut line = self.reporter.line().option("--join", format!("{member}=HOST:PORT"));
            line = line.option("--network", &charter.origin.network);
            // A recovery has removed the coordinators of the lost hosts.
            if is_beside || (charter.shares_hosts() && charter.coordinators() < 3) {
                line = line.option("--coordinator", "HOST");
            }
            let why = format!(
                "Give its address for HOST, and the port on which the member serves clients for PORT. \
                 If both are as on the lost host, `--join {member}` is enough."
            );
            let step = |what: &str, line: &shell::Command| {
                Next::new(Place::NewHost, Some(member.as_str()), &format!("{why}\n{what}"), line)
                    .with_placeholders(&["HOST", "PORT"])
            };
            if let Some(source) = &source {
                let what = "As root, this prints a request, and installs and starts the host once that is approved:";
                let line = source.iter().fold(line, |line, (flag, it)| line.option(flag, it));
                next.push(step(what, &line));
            }
        }
        next.extend((!next.is_empty()).then(|| self.approval_by_lines()));
        // A host without a gate must not simply come back.
        let arming =
            agenda.other_steps().filter(|step| matches!(step.operation, Operation::Arm(_)));
        next.splice(0..0, arming.map(|step| Next::advised(step, renderer)));
        if !agenda.lost.is_empty() {
            let why =
                "If it comes back instead of a new one, keep a copy of its member's data, and run:";
            let line = shell::quorate("agent run").option("--config", AGENT_CONFIG);
            next.push(Next::new(Place::Host, None, why, &line).optional(true));
        }
        let rejoins = agenda.other_steps().filter(|step| {
            matches!(&step.operation, Operation::Rejoin(member) | Operation::Readmit(member)
                if agenda.returned.contains(member))
        });
        let mut why = Vec::from_iter(rejoins.map(|step| renderer.statement(step)));
        why.push("This brings the members back:".to_owned());
        next.extend(agenda.lost.is_empty().then(|| self.by_caller(&why.join("\n"))));
        let summary = format!(
            "Cluster {} serves. Still declared dead: {}.{budget}",
            self.cluster,
            names(&agenda.dead).join(", ")
        );
        self.reporter.end(("new-hosts", summary), next, Exit::Ok)
    }
}
