//! `quorate system start`: the first start of a cluster, or its cold start after a full stop.

use std::time::Duration;

use quorate_attest::charter::{Charter, WORK_MAX, WORK_PARAM};
use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::preflight::{Loss, Preflight};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::Veto;
use quorate_ops::failure::{Failure, FailureKind, LocalReason};
use quorate_ops::proposal::declare::add_default_method;
use quorate_ops::proposal::{Draft, former, open_draft};
use quorate_ops::recovery::Step;
use quorate_ops::recovery::start::{Choices, Need, Part, Past, Plan, Survey};
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, sentence};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    self as pb, DecisionRef, OpenProposalRequest, OpenProposalResponse, ProposalState,
    ValidatorRole, VetoProposalRequest,
};
use serde::Serialize;
use tokio::time::Instant;

use crate::args::{Confirmation, Proposing, Wait};
use crate::command::proposal::{
    approve, proposer, wait_for, wait_for_outcome, warn_of_attestations,
};
use crate::confirm::{Danger, Question};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};
use crate::view::{next_votes, short};

const POLL: Duration = Duration::from_millis(500);
/// The time that agents get to report, since they may have just booted or missed a check-in.
const AGENTS_MAX: Duration = Duration::from_secs(20);
/// The time that the members get to stop and have their disks read, without `--wait`.
const READY_MAX: Duration = Duration::from_secs(300);
/// The time for which a preflight may fail once every disk is read. An agent repeats it every few seconds.
const PREFLIGHT_MAX: Duration = Duration::from_secs(20);

/// Arguments of `system start`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate system start --wait
  quorate system start --dry-run
  quorate system start --dead n3=attest:powered-off --confirm=shop

The agents stop their members, which serve no client, and read their disks. The member with the
newest data then starts alone, and the others join it with their data. If no member and no data is
given up, one operator is enough. A cluster that serves is left as it is.")]
pub(crate) struct Args {
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The member that starts alone [default: the one with the newest data that has not failed to]
    #[arg(long, value_name = "MEMBER")]
    member: Option<MemberId>,
    /// A member that stays out until it rejoins, and the evidence that it has stopped: attest:TEXT,
    /// proof (an agent's fencing proof) or stop (its agent stops it)
    #[arg(long, value_name = "MEMBER=HOW")]
    dead: Vec<String>,
    /// Attest yourself that the hosts which another operator's start lists as stays-off are powered off,
    /// and stay off until the survivor has started; to approve one, --confirm needs this
    #[arg(long)]
    stays_off: bool,
    #[command(flatten)]
    proposing: Proposing,
    /// Show the plan by the last readings, without stopping or proposing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    wait: Wait,
}

impl Args {
    /// Lists the members whose agents do not report, except those named as dead.
    fn awaited<'a>(&self, survey: &'a Survey) -> Vec<&'a str> {
        let mut unheard = survey.unheard();
        unheard.retain(|name| self.dead.iter().all(|it| it.split('=').next() != Some(name)));
        unheard
    }
}

/// The result.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct StartView {
    cluster: String,
    /// `first`, `cold` or `none`.
    due: &'static str,
    summary: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<String>,
    members: Vec<Part>,
    #[serde(skip_serializing_if = "Option::is_none")]
    accept_loss: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal: Option<String>,
    /// The commands of the operators who may still approve, if more approvals are needed.
    votes: Vec<String>,
    next: Vec<Step>,
}

impl StartView {
    fn without_start(cluster: &ClusterId, summary: &str, next: Vec<Step>) -> Self {
        let summary = format!("Cluster {cluster} {summary}.");
        Self { cluster: cluster.to_string(), due: "none", summary, next, ..Self::default() }
    }

    fn of(cluster: &ClusterId, plan: &Plan) -> Self {
        let Plan { kind, survivor, loss, .. } = plan;
        let lost = if *loss == Loss::NONE {
            "No data is lost".to_owned()
        } else {
            format!("DATA MAY BE LOST: {loss}")
        };
        let summary = if *kind == StartKind::First {
            format!(
                "First start of {cluster}: {survivor} founds the cluster, and the others join it."
            )
        } else {
            format!("Cold start of {cluster}: {survivor} starts alone with its data. {lost}.")
        };
        Self {
            cluster: cluster.to_string(),
            due: kind.as_str(),
            summary,
            member: Some(survivor.to_string()),
            members: plan.members.clone(),
            accept_loss: Some(loss.to_string()),
            ..Self::default()
        }
    }
}

impl View for StartView {
    fn draw(&self, paper: &mut Paper) {
        paper.line(&self.summary);
        let row = |one: &Part| {
            let read = if one.from_disk { "stopped disk" } else { "last reading" };
            let part = match &one.why {
                Some(why) => format!("stays out until it rejoins: {why}"),
                None => one.part.replace('-', " "),
            };
            let position = one.position.clone().unwrap_or_else(|| "unknown".to_owned());
            vec![one.member.clone(), position, read.to_owned(), part]
        };
        if !self.members.is_empty() {
            let rows = self.members.iter().map(row).collect();
            paper.table(&["member", "position", "from", "part"], rows);
        }
        self.proposal.iter().for_each(|id| paper.facts(&[("proposal", id.clone())]));
        if !self.votes.is_empty() {
            paper.line("It needs another operator's approval:");
        }
        self.votes.iter().for_each(|vote| paper.line(format_args!("  {vote}")));
        let mut said = "";
        for step in &self.next {
            if std::mem::replace(&mut said, &step.why) != step.why {
                paper.line(&step.why);
            }
            paper.line(format_args!("  {}", step.command));
        }
    }
}

/// One run of the command.
struct Start<'a> {
    args: &'a Args,
    env: &'a Env,
    session: Session,
    charter: Charter,
    cluster: ClusterId,
    end: Instant,
    /// The progress that was printed last.
    said: String,
    /// The lossy plan that the operator has confirmed.
    confirmed: Vec<String>,
}

pub(crate) async fn run(args: Args, env: &Env) -> CommandResult {
    let end = Instant::now() + args.wait.span().unwrap_or(READY_MAX);
    let session = env.session()?;
    let founded = end.min(Instant::now() + AGENTS_MAX);
    let charter = loop {
        match session.charter().await {
            // Coordinators that run for the first time have yet to log their charter.
            Err(failure)
                if failure.reason == ErrorCode::UnknownTarget.reason()
                    && Instant::now() < founded =>
            {
                tokio::time::sleep(POLL).await;
            }
            Err(failure)
                if failure.kind == FailureKind::NoQuorum
                    && args.wait.span().is_some()
                    && Instant::now() < end =>
            {
                env.printer.explain("waiting: the coordinators do not answer");
                tokio::time::sleep(POLL * 4).await;
            }
            charter => break charter?,
        }
    };
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    let (said, confirmed) = Default::default();
    Box::pin(Start { args: &args, env, session, charter, cluster, end, said, confirmed }.run())
        .await
}

/// Returns whether a check has failed for another reason than a disk that was not read yet. A loss
/// alone is no failure: the plan takes it over, or it rests on readings that the agent still lacks.
fn has_failed(preflight: &pb::Preflight) -> bool {
    let mut unmet = preflight.checks.iter().filter(|check| check.result != "passed").peekable();
    unmet.peek().is_some()
        && !unmet.any(|it| it.name == "stopped" || it.name.starts_with("returns-"))
}

impl Start<'_> {
    async fn run(mut self) -> CommandResult {
        let survey = self.await_agents().await?;
        let past = Past::read(&self.session, &self.cluster).await?;
        self.start(survey, &past).await
    }

    /// Reports on the start or declaration that holds the slot.
    async fn follow(&mut self, decision: &pb::Decision) -> CommandResult {
        let of = DecisionRef { cluster: decision.cluster.clone(), number: decision.number };
        let summary = format!("is being started by decision {}", of.number);
        self.env.printer.print(&StartView::without_start(&self.cluster, &summary, Vec::new()))?;
        if !self.waits() {
            return Ok(Exit::Ok);
        }
        let exit = wait_for_outcome(&self.session, of, self.left(), self.env).await?;
        self.finish(exit).await
    }

    fn waits(&self) -> bool {
        self.args.wait.span().is_some() && !self.args.dry_run
    }

    fn left(&self) -> Duration {
        Duration::from_secs(self.end.saturating_duration_since(Instant::now()).as_secs() + 1)
    }

    /// Says what is awaited, pauses, and looks again.
    async fn pause(&mut self, awaited: String) -> Result<Survey, Failure> {
        if Instant::now() >= self.end {
            let failure =
                Failure::local(LocalReason::WaitTimedOut, format!("still waiting: {awaited}"));
            return Err(failure.help("run this command again, which goes on; `quorate status` and the agents' logs tell more"));
        }
        if self.said != awaited {
            self.env.printer.explain(format!("waiting: {awaited}"));
            self.said = awaited;
        }
        loop {
            tokio::time::sleep(POLL).await;
            match Survey::take(&self.session, &self.cluster).await {
                // The coordinators may be electing a leader.
                Err(failure)
                    if failure.kind == FailureKind::NoQuorum && Instant::now() < self.end => {}
                taken => return taken,
            }
        }
    }

    /// Waits for the agents that have fallen silent between `before` and `survey`, and updates the
    /// latter. Returns whether there were any.
    async fn await_lapsed(
        &mut self,
        before: &Survey,
        survey: &mut Survey,
    ) -> Result<bool, Failure> {
        let (until, mut has_waited) = (Instant::now() + AGENTS_MAX, false);
        loop {
            let mut lapsed = self.args.awaited(survey);
            lapsed.retain(|name| !before.unheard().contains(name));
            if lapsed.is_empty() || Instant::now() >= until {
                return Ok(has_waited);
            }
            *survey = self.pause(format!("the agents of {}", lapsed.join(", "))).await?;
            has_waited = true;
        }
    }

    async fn await_agents(&mut self) -> Result<Survey, Failure> {
        let until = self.end.min(Instant::now() + AGENTS_MAX);
        let awaited = |survey: &Survey| self.args.awaited(survey).join(", ");
        let mut survey = Survey::take(&self.session, &self.cluster).await?;
        // A reading from before this command may be from just before a power cut.
        let old = survey.last_served();
        let is_unsure = |survey: &Survey| {
            if survey.serves() {
                old.is_some() && survey.last_served() <= old
            } else {
                !awaited(survey).is_empty()
            }
        };
        while is_unsure(&survey) && Instant::now() + POLL < until {
            if self.said.is_empty() && !survey.serves() {
                self.said = format!("the agents of {}", awaited(&survey));
                self.env.printer.explain(format!("waiting: {}", self.said));
            }
            tokio::time::sleep(POLL).await;
            survey = Survey::take(&self.session, &self.cluster).await?;
        }
        Ok(survey)
    }

    /// Opens the start, corrects it once the disks are read, and approves it.
    async fn start(&mut self, mut survey: Survey, past: &Past) -> CommandResult {
        let mut choices = Choices::default();
        (choices.member, choices.dead) = (self.args.member.clone(), self.args.dead.clone());
        // The newest preflight of this plan's survivor, and since when every disk has been read.
        let (mut measured, mut ready) = (None::<(MemberId, Preflight)>, None);
        loop {
            if let Some(decision) = survey.under_way() {
                return self.follow(decision).await;
            }
            let need = survey.need(past);
            let Need::Start(kind) = need else { return self.without_start(survey, need).await };
            if !self.charter.is_v3() {
                let message = format!("a {kind} start needs rules version 3");
                let help =
                    "draft the amendment with `quorate charter next --upgrade`, sign and submit it";
                return Err(Failure::known(ErrorCode::RuleRefused, message).help(help));
            }
            let mut plan = survey.plan(past, kind, &choices)?;
            let known = measured.as_ref().filter(|(of, _)| *of == plan.survivor).map(|(_, it)| it);
            let params = self.params(&mut plan, known)?;
            if self.args.dry_run {
                self.validate(&plan, params).await?;
                self.env.printer.print(&StartView::of(&self.cluster, &plan))?;
                return Ok(Exit::Ok);
            }
            let is_ready = plan.pending.is_empty();
            ready = is_ready.then(|| ready.unwrap_or_else(Instant::now));
            let is_planned = |text: &Proposal| params.iter().all(|it| text.param.contains(it));
            let awaited = match survey.open_starts().iter().find(|(text, _)| is_planned(text)) {
                None if is_ready || survey.open_starts().is_empty() => {
                    self.open(&plan, params, &survey).await?;
                    ready = None;
                    "the agents".to_owned()
                }
                Some((text, shown)) if is_ready => {
                    let signed = shown
                        .preflights
                        .first()
                        .and_then(|it| Signed::<Preflight>::parse(&it.note).ok());
                    let is_new = signed.as_ref().map(|it| &it.statement) != known;
                    measured = signed.map(|it| (plan.survivor.clone(), it.statement));
                    match shown.preflights.first() {
                        Some(it) if it.passed && !is_new => {
                            return self.approve(&plan, text, shown).await;
                        }
                        Some(it)
                            if has_failed(it)
                                && ready.is_some_and(|at| at.elapsed() >= PREFLIGHT_MAX) =>
                        {
                            return Err(self.unfit(&plan, shown, &it.failure));
                        }
                        Some(it) if !it.passed => {
                            format!("the preflight of {} ({})", plan.survivor, it.failure)
                        }
                        Some(_) | None => format!("the preflight of {}", plan.survivor),
                    }
                }
                Some(_) | None => plan.pending.join(", "),
            };
            let before = std::mem::replace(&mut survey, self.pause(awaited).await?);
            if self.await_lapsed(&before, &mut survey).await? {
                // A preflight may have failed only because that agent was silent.
                ready = None;
            }
        }
    }

    /// Returns the parameters of `plan`, with the loss and the work that its survivor has `measured`.
    fn params(&self, plan: &mut Plan, measured: Option<&Preflight>) -> Result<Vec<Param>, Failure> {
        // The coordinators may hold different last positions of a member that stays out.
        if let Some(loss) = measured.and_then(|it| it.loss).filter(|_| !plan.is_lossless()) {
            plan.loss.known = plan.loss.known.max(loss.known);
        }
        let mut params = plan.params()?;
        for typed in &self.args.proposing.params {
            let wrong = || Failure::usage(format!("--param {typed}: write it as KEY=VALUE"));
            let (key, value) = typed.split_once('=').ok_or_else(wrong)?;
            params.push(format!("{key} {value}").parse().map_err(|_| wrong())?);
        }
        // The start window has room for ordinary work. A long forensic copy gets the longest one.
        let window =
            self.charter.policy(&self.cluster, Kind::DeclareDead.class()).map(|it| it.start);
        let work = measured.and_then(|it| it.estimate).map_or(0, Span::get);
        if window.is_some_and(|window| work > window.get() / 4) {
            params.extend(format!("{WORK_PARAM} {}", WORK_MAX.get()).parse::<Param>().ok());
        }
        Ok(params)
    }

    /// Builds the proposal, and has the coordinators check it.
    async fn validate(&self, plan: &Plan, params: Vec<Param>) -> Result<Proposal, Failure> {
        let Self { session, charter, cluster, .. } = self;
        let reason =
            self.args.proposing.reason.clone().unwrap_or_else(|| format!("{} start", plan.kind));
        let target = format!("cluster:{cluster}");
        let target = target.parse().map_err(|why| Failure::usage(format!("{target}: {why}")))?;
        let reason = sentence("--reason", &reason, charter)?;
        let mut draft = Draft::new(Kind::DeclareDead, target, cluster.clone(), reason);
        draft.params = params;
        add_default_method(&mut draft, charter);
        loop {
            let proposal = open_draft(draft.clone(), charter, proposer(session)?)?;
            let text = proposal.text().into_bytes();
            let request = OpenProposalRequest { text, validate_only: true, ..Default::default() };
            match session.client.open_proposal(request).await.map_err(Failure::from) {
                Err(refusal) if former::attest_hosts(&mut draft, &refusal) => {}
                answer => return answer.map(|_| proposal),
            }
        }
    }

    /// Opens the proposal of `plan`, and withdraws the earlier ones.
    async fn open(
        &mut self,
        plan: &Plan,
        params: Vec<Param>,
        survey: &Survey,
    ) -> Result<(), Failure> {
        Signer::of(self.args.proposing.key.as_deref(), &self.session.context)?;
        let proposal = self.validate(plan, params).await?;
        self.confirm(plan, &proposal)?;
        let (text, request_id) = (proposal.text().into_bytes(), uuid::Uuid::new_v4().to_string());
        let request = OpenProposalRequest { text, request_id, ..Default::default() };
        self.session.client.open_proposal(request).await?;
        self.withdraw(survey, "the disks call for another start").await;
        Ok(())
    }

    /// Withdraws the open starts. One that stays open expires, or ends with the start's decision.
    async fn withdraw(&self, survey: &Survey, reason: &str) {
        let signer = Signer::of(self.args.proposing.key.as_deref(), &self.session.context);
        let (Ok(signer), Ok(reason)) = (signer, sentence("", reason, &self.charter)) else {
            return;
        };
        for (open, _) in survey.open_starts() {
            let (origin, epoch, reason) = (open.origin.clone(), open.epoch, reason.clone());
            let note = signer.sign(Veto { origin, epoch, proposal: open.id(), reason }).to_bytes();
            let request_id = uuid::Uuid::new_v4().to_string();
            let request = VetoProposalRequest { note, request_id, validate_only: false };
            if let Err(why) = self.session.client.veto_proposal(request).await {
                let id = open.id().to_string();
                self.env.printer.explain(format!("warning: cannot withdraw {}: {why}", short(&id)));
            }
        }
    }

    /// Asks for the confirmation of a plan that gives something up, once for each such plan.
    fn confirm(&mut self, plan: &Plan, proposal: &Proposal) -> Result<(), Failure> {
        let out = plan.members.iter().filter_map(|it| Some((&it.member, it.why.as_ref()?)));
        let mut impact =
            vec![format!("survivor    {}", plan.survivor), format!("accept loss {}", plan.loss)];
        impact.extend(out.map(|(member, why)| format!("stays out   {member}: {why}")));
        let staying = former::staying_off(proposal);
        impact.extend(staying.iter().map(|host| format!("stays off   {host}")));
        let is_harmless =
            plan.is_lossless() && !self.charter.attests_hosts(proposal) && staying.is_empty();
        if is_harmless || self.confirmed == impact {
            return Ok(());
        }
        warn_of_attestations(proposal, self.env);
        let act = format!("a cold start from {} with a data loss of {}", plan.survivor, plan.loss);
        let (danger, cluster) = (Danger::Irreversible, self.cluster.to_string());
        let question = Question { danger, cluster, act, impact, answering: None };
        // The plan takes over the evidence of an open start, which this operator may not have read.
        let is_typed =
            |host: &String| self.args.dead.contains(&format!("{host}=attest:{STAYS_OFF}"));
        let is_attested = self.args.stays_off || staying.iter().all(is_typed);
        question.check_staying_off(&staying, is_attested, &self.args.confirmation)?;
        question.settle(&self.args.confirmation, None, &self.env.printer)?;
        self.confirmed = question.impact;
        Ok(())
    }

    async fn approve(
        &mut self,
        plan: &Plan,
        text: &Proposal,
        shown: &pb::Proposal,
    ) -> CommandResult {
        self.confirm(plan, text)?;
        let signer = Signer::of(self.args.proposing.key.as_deref(), &self.session.context)?;
        let mut response = OpenProposalResponse::default();
        approve(text, &signer, &self.session, &mut response, self.env).await?;
        let shown = response.proposal.as_ref().unwrap_or(shown);
        let mut view =
            StartView { proposal: Some(shown.id.clone()), ..StartView::of(&self.cluster, plan) };
        let tally = shown.tally.clone().unwrap_or_default();
        let observers =
            tally.missing.iter().filter(|it| it.role() != ValidatorRole::Operator).count();
        let is_short = tally.need.saturating_sub(tally.have) as usize > observers;
        if shown.state() == ProposalState::Open
            && (is_short || tally.operators_have < tally.operators_need)
        {
            let votes = next_votes(shown, &self.session.context.contexts);
            view.votes = votes.into_iter().map(|vote| vote + " --wait").collect();
        }
        self.env.printer.print(&view)?;
        if !self.waits() {
            self.env.printer.explain(format!("To follow it: {}", self.command().flag("--wait")));
            return Ok(Exit::Ok);
        }
        let exit = wait_for(&self.session, &shown.id, self.left(), self.env).await?;
        self.finish(exit).await
    }

    fn command(&self) -> shell::Command {
        let mut command = shell::quorate("system start");
        let context = self.env.global.connection.context.as_ref();
        command = self.args.cluster.iter().fold(command, |it, name| it.option("--cluster", name));
        command = self.args.dead.iter().fold(command, |it, dead| it.option("--dead", dead));
        context.into_iter().fold(command, |it, name| it.option("--context", name))
    }

    /// Returns the failure for a survivor whose preflight does not pass.
    fn unfit(&self, plan: &Plan, shown: &pb::Proposal, cause: &str) -> Failure {
        let others = plan
            .members
            .iter()
            .filter(|it| it.member != plan.survivor.as_str() && it.why.is_none());
        let second =
            others.max_by_key(|it| it.position.as_ref().and_then(|it| it.parse::<u64>().ok()));
        let second = second.map(|it| {
            format!(", or choose another member: {}", self.command().option("--member", &it.member))
        });
        Failure::known(
            ErrorCode::RuleRefused,
            format!("{} cannot start alone: {cause}", plan.survivor),
        )
        .with("rule", "preflight")
        .with("proposal", &shown.id)
        .help(format!("correct that and run this command again{}", second.unwrap_or_default()))
    }

    /// Reports on a cluster in which no member has to start alone.
    async fn without_start(&mut self, mut survey: Survey, need: Need) -> CommandResult {
        if !self.args.dry_run {
            self.withdraw(&survey, "no member has to start alone").await;
        }
        let view = if let Need::Members(why, steps) = need {
            StartView::without_start(&self.cluster, &why, steps)
        } else {
            StartView::without_start(&self.cluster, "serves, and needs no start", Vec::new())
        };
        self.env.printer.print(&view)?;
        if !self.waits() {
            return Ok(Exit::Ok);
        }
        while !survey.serves() {
            survey = self.pause("until the cluster serves".to_owned()).await?;
        }
        self.finish(Exit::Ok).await
    }

    /// After an effective start, waits until the other members have joined.
    async fn finish(&mut self, exit: Exit) -> CommandResult {
        if exit != Exit::Ok {
            self.env.printer.explain(format!(
                "The cluster has not started. To try again, with the next best member if this one has failed: {}",
                self.command()
            ));
            return Ok(exit);
        }
        let mut survey = Survey::take(&self.session, &self.cluster).await?;
        let past = Past::read(&self.session, &self.cluster).await?;
        loop {
            let joining = survey.joining(&past);
            if joining.is_empty() {
                // The readings may lag behind the outcome.
                let state = if survey.serves() {
                    "has started, and serves"
                } else {
                    "has started; `quorate status` shows whether it serves yet"
                };
                self.env.printer.explain(format!("Cluster {} {state}.", self.cluster));
                return Ok(Exit::Ok);
            }
            survey = self.pause(format!("{} to join", joining.join(", "))).await?;
        }
    }
}
