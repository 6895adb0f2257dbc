//! `quorate system start`: the first start of a cluster, or its cold start after a full stop.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::charter::{Charter, WORK_MAX, WORK_PARAM};
use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::preflight::{ACCEPTED_EXTENT_CHECK, AcceptedLoss, Extent, Preflight};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_proto::client::request_id;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{self as pb, DecisionRef, OpenProposalRequest, OpenProposalResponse};
use quorate_proto::planner::{ClusterState, Declare, Member, Renderer, StartNeed, VerifiedLog};
use tokio::time::Instant;

use super::confirm::{Confirm, Danger, Question, confirm_ungated, warn_of_attestations};
use super::console::{Console, Output};
use super::disks::read_disks;
use super::intent::parse_param;
use super::propose::proposer;
use super::report::StartView;
use super::returns::await_returns;
use super::tally::{next_votes, operators_needed};
use super::vote::{approve_own, withdraw};
use crate::advice::start::{Choices, ProposedStart};
use crate::advice::{Step, read};
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::proposal::declare::add_default_method;
use crate::proposal::{Draft, former, open_draft};
use crate::session::Session;
use crate::signing::{Signer, sentence};

const POLL: Duration = Duration::from_millis(500);
/// The time that agents get to report, since they may have just booted or missed a check-in.
const AGENTS_MAX: Duration = Duration::from_secs(20);
/// The time that the members get to stop and have their disks read, without `--wait`.
const READY_MAX: Duration = Duration::from_secs(300);
/// The time for which a preflight may fail once every disk is read. An agent repeats it every few seconds.
const PREFLIGHT_MAX: Duration = Duration::from_secs(20);

/// The options of `system start`, whose help describes them.
#[derive(Debug)]
#[allow(missing_docs, reason = "the fields are the flags of the command")]
pub struct Options {
    pub cluster: Option<ClusterId>,
    pub member: Option<MemberId>,
    pub dead: Vec<String>,
    pub stays_off: bool,
    pub params: Vec<String>,
    pub reason: Option<String>,
    pub key: Option<PathBuf>,
    pub dry_run: bool,
    pub confirm: Confirm,
    pub wait: Option<Duration>,
}

impl Options {
    /// Lists the members whose agents do not report, except those named as dead.
    fn awaited<'a>(&self, state: &'a ClusterState) -> Vec<&'a str> {
        let mut unheard = Vec::from_iter(state.unheard().into_iter().map(|it| it.id.as_str()));
        unheard.retain(|name| self.dead.iter().all(|it| it.split('=').next() != Some(name)));
        unheard
    }
}

/// One run of the command.
struct Start<'a> {
    args: &'a Options,
    console: &'a dyn Console,
    session: Session,
    charter: Charter,
    cluster: ClusterId,
    end: Instant,
    /// The progress that was printed last.
    said: String,
    /// The lossy plan that the operator has confirmed.
    confirmed: Vec<String>,
}

/// Starts the cluster, unless it serves.
pub async fn run(args: &Options, console: &dyn Console) -> CommandResult {
    let end = Instant::now() + args.wait.unwrap_or(READY_MAX);
    let session = console.session()?;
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
                if failure.kind == Exit::NoQuorum
                    && args.wait.is_some()
                    && Instant::now() < end =>
            {
                console.explain("waiting: the coordinators do not answer");
                tokio::time::sleep(POLL * 4).await;
            }
            charter => break charter?,
        }
    };
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    if charter.cluster(&cluster).is_none() {
        let message = format!("the charter has no cluster {cluster}");
        return Err(Failure::usage(message).help("quorate status"));
    }
    let (said, confirmed) = Default::default();
    Box::pin(Start { args, console, session, charter, cluster, end, said, confirmed }.run()).await
}

/// Returns the extent that a preflight has `measured`, if its proposal does not accept it.
fn refused_extent(measured: Option<&Preflight>) -> Option<Extent> {
    measured.filter(|it| it.unmet().any(|check| check.name == ACCEPTED_EXTENT_CHECK))?.extent()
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
        let mut state = self.await_agents().await?;
        let log = read::log(&self.session, &self.cluster).await?;
        if matches!(state.start_need(&log), StartNeed::Alone(_))
            && state.declaration_in_slot().is_none()
        {
            // The operator may have corrected the cause of a failure.
            let is_due = |member: &Member| {
                member.awaits_reading() || member.has_failed_reading() || member.is_damaged()
            };
            let Self { session, charter, cluster, console, .. } = &self;
            if Box::pin(read_disks(session, charter, cluster, is_due, *console)).await? {
                state = self.read().await?;
            }
        }
        self.start(state, &log).await
    }

    async fn read(&self) -> Result<Box<ClusterState>, Failure> {
        Box::pin(read::state(&self.session, &self.charter, &self.cluster)).await.map(Box::new)
    }

    /// Reports on the start or declaration that holds the slot.
    async fn follow(&mut self, decision: &pb::Decision) -> CommandResult {
        let of = DecisionRef { cluster: decision.cluster.clone(), number: decision.number };
        let summary = format!("is being started by decision {}", of.number);
        let view = StartView::without_start(&self.cluster, &summary, Vec::new());
        self.console.print(Output::Start(&view))?;
        if !self.waits() {
            return Ok(Exit::Ok);
        }
        let exit = self.console.follow_decision(&self.session, of, self.left()).await?;
        self.finish(exit).await
    }

    fn waits(&self) -> bool {
        self.args.wait.is_some() && !self.args.dry_run
    }

    fn left(&self) -> Duration {
        Duration::from_secs(self.end.saturating_duration_since(Instant::now()).as_secs() + 1)
    }

    /// Says what is awaited, pauses, and looks again.
    async fn pause(&mut self, awaited: String) -> Result<Box<ClusterState>, Failure> {
        if Instant::now() >= self.end {
            let failure =
                Failure::local(LocalReason::WaitTimedOut, format!("still waiting: {awaited}"));
            return Err(failure.help("run this command again, which goes on; `quorate status` and the agents' logs tell more"));
        }
        if self.said != awaited {
            self.console.explain(&format!("waiting: {awaited}"));
            self.said = awaited;
        }
        loop {
            tokio::time::sleep(POLL).await;
            match self.read().await {
                // The coordinators may be electing a leader, or reading their logs after a restart.
                Err(failure)
                    if (failure.kind == Exit::NoQuorum
                        || failure.reason == LocalReason::NotKnownYet.word())
                        && Instant::now() < self.end => {}
                taken => return taken,
            }
        }
    }

    /// Waits for the agents that have fallen silent between `before` and `state`, and updates the
    /// latter. Returns whether there were any.
    async fn await_lapsed(
        &mut self,
        before: &ClusterState,
        state: &mut Box<ClusterState>,
    ) -> Result<bool, Failure> {
        let (until, mut has_waited) = (Instant::now() + AGENTS_MAX, false);
        loop {
            let mut lapsed = self.args.awaited(state);
            lapsed.retain(|name| before.unheard().iter().all(|it| it.id.as_str() != *name));
            if lapsed.is_empty() || Instant::now() >= until {
                return Ok(has_waited);
            }
            *state = self.pause(format!("the agents of {}", lapsed.join(", "))).await?;
            has_waited = true;
        }
    }

    async fn await_agents(&mut self) -> Result<Box<ClusterState>, Failure> {
        let until = self.end.min(Instant::now() + AGENTS_MAX);
        let awaited = |state: &ClusterState| self.args.awaited(state).join(", ");
        let mut state = self.read().await?;
        // A reading from before this command may be from just before a power cut.
        let old = state.last_served();
        let is_unsure = |state: &ClusterState| {
            if state.is_started() {
                old.is_some() && state.last_served() <= old
            } else {
                !awaited(state).is_empty()
            }
        };
        while is_unsure(&state) && Instant::now() + POLL < until {
            if self.said.is_empty() && !state.is_started() {
                self.said = format!("the agents of {}", awaited(&state));
                self.console.explain(&format!("waiting: {}", self.said));
            }
            tokio::time::sleep(POLL).await;
            state = self.read().await?;
        }
        Ok(state)
    }

    /// Opens the start, corrects it once the disks are read, and approves it.
    async fn start(&mut self, mut state: Box<ClusterState>, log: &VerifiedLog) -> CommandResult {
        let mut choices = Choices::default();
        (choices.member, choices.dead) = (self.args.member.clone(), self.args.dead.clone());
        // The newest preflight of this plan's survivor, and since when every disk has been read.
        let (mut measured, mut ready) = (None::<(MemberId, Preflight)>, None);
        loop {
            if let Some(decision) = state.declaration_in_slot() {
                return self.follow(decision).await;
            }
            self.check_not_halted(&state)?;
            let need = state.start_need(log);
            let StartNeed::Alone(kind) = need else { return self.without_start(state, need).await };
            let mut plan = ProposedStart::of(&state, log, kind, &choices)?;
            let known = measured.as_ref().filter(|(of, _)| *of == plan.survivor).map(|(_, it)| it);
            let params = self.params(&state, &mut plan, known)?;
            if self.args.dry_run {
                self.validate(&plan, params).await?;
                self.console.print(Output::Start(&StartView::of(&self.cluster, &plan)))?;
                return Ok(Exit::Ok);
            }
            let is_ready = plan.pending.is_empty();
            ready = is_ready.then(|| ready.unwrap_or_else(Instant::now));
            // Coordinators know different moments, so only the survivor's preflight rules a text's out.
            let is_planned = |text: &Proposal| {
                params.iter().all(|it| text.param.contains(it))
                    && refused_extent(known)
                        .is_none_or(|it| Extent::accepted(&text.param).covers(it))
            };
            let open = state.open_starts();
            let awaited = match open.iter().find(|(text, _)| is_planned(text)) {
                None if is_ready || open.is_empty() => {
                    self.open(&plan, params, &state).await?;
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
            let before = std::mem::replace(&mut state, self.pause(awaited).await?);
            if self.await_lapsed(&before, &mut state).await? {
                // A preflight may have failed only because that agent was silent.
                ready = None;
            }
        }
    }

    /// Refuses a start while a halt is in force. The agents would not take part in it.
    fn check_not_halted(&self, state: &ClusterState) -> Result<(), Failure> {
        // A member's report lags behind the end of its halt.
        let halted = state
            .members
            .iter()
            .filter(|it| it.is_halted() && !state.answers.restricted.is_empty());
        let halted = Vec::from_iter(halted.map(|member| member.id.as_str()));
        if halted.is_empty() || state.is_started() {
            return Ok(());
        }
        let message = format!("a halt keeps {} stopped", halted.join(", "));
        let resume = shell::quorate("proposal create resume")
            .argument(format!("cluster:{}", self.cluster))
            .option("--reason", "cause found")
            .flag("--approve");
        Err(Failure::known(ErrorCode::RuleRefused, message)
            .with("rule", "cluster-start")
            .help(resume))
    }

    /// Returns the parameters of `plan`, with the loss and the work that its survivor has `measured`.
    fn params(
        &self,
        state: &ClusterState,
        plan: &mut ProposedStart,
        measured: Option<&Preflight>,
    ) -> Result<Vec<Param>, Failure> {
        // The coordinators may hold different last positions of a member that stays out.
        if let Some(loss) = measured.and_then(|it| it.loss).filter(|_| !plan.is_lossless()) {
            plan.loss.known = plan.loss.known.max(loss.known);
        }
        plan.extent = plan.extent.into_iter().chain(refused_extent(measured)).reduce(Extent::or);
        if plan.extent == Some(Extent::Unrelated) {
            return Err(self.unrelated(state, plan));
        }
        let mut params = plan.params()?;
        for typed in &self.args.params {
            params.push(parse_param(typed)?);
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
    async fn validate(
        &self,
        plan: &ProposedStart,
        params: Vec<Param>,
    ) -> Result<Proposal, Failure> {
        let Self { session, charter, cluster, .. } = self;
        let reason = self.args.reason.clone().unwrap_or_else(|| format!("{} start", plan.kind));
        let target = format!("cluster:{cluster}");
        let target = target.parse().map_err(|why| Failure::usage(format!("{target}: {why}")))?;
        let reason = sentence("--reason", &reason, charter)?;
        let mut draft = Draft::new(Kind::DeclareDead, target, cluster.clone(), reason);
        draft.params = params;
        let accepted = AcceptedLoss::UpTo(plan.loss);
        draft.params.extend(plan.extent.and_then(|extent| extent.param(charter, accepted)));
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
        plan: &ProposedStart,
        params: Vec<Param>,
        state: &ClusterState,
    ) -> Result<(), Failure> {
        Signer::of(self.args.key.as_deref(), &self.session.context)?;
        let proposal = self.validate(plan, params).await?;
        self.confirm(plan, &proposal)?;
        let (text, request_id) = (proposal.text().into_bytes(), request_id());
        let request = OpenProposalRequest { text, request_id, ..Default::default() };
        self.session.client.open_proposal(request).await?;
        self.withdraw(state, "the disks call for another start").await
    }

    /// Withdraws the open starts. One that stays open expires, or ends with the start's decision.
    async fn withdraw(&self, state: &ClusterState, reason: &str) -> Result<(), Failure> {
        let signer = Signer::of(self.args.key.as_deref(), &self.session.context);
        let (Ok(signer), Ok(reason)) = (signer, sentence("", reason, &self.charter)) else {
            return Ok(());
        };
        for (open, _) in state.open_starts() {
            withdraw(&open, reason.clone(), &signer, &self.session, self.console).await?;
        }
        Ok(())
    }

    /// Asks for the confirmation of a plan that gives something up, once for each such plan.
    fn confirm(&mut self, plan: &ProposedStart, proposal: &Proposal) -> Result<(), Failure> {
        let out = plan.members.iter().filter_map(|it| Some((&it.member, it.why.as_ref()?)));
        let mut impact =
            vec![format!("survivor    {}", plan.survivor), format!("accept loss {}", plan.loss)];
        impact.extend(out.map(|(member, why)| format!("stays out   {member}: {why}")));
        let aside = |member| format!("returns     {member}, with its data set aside");
        impact.extend(plan.returns.iter().map(aside));
        let staying = former::staying_off(proposal);
        impact.extend(staying.iter().map(|host| format!("stays off   {host}")));
        let is_harmless =
            plan.is_lossless() && !self.charter.attests_hosts(proposal) && staying.is_empty();
        if is_harmless || self.confirmed == impact {
            return Ok(());
        }
        warn_of_attestations(proposal, self.console);
        let act = format!(
            "a cold start from {} with a data loss of {}",
            plan.survivor,
            plan.describe_loss()
        );
        let (danger, cluster) = (Danger::Irreversible, self.cluster.to_string());
        let question = Question { danger, cluster, act, impact, answering: None };
        // The plan takes over the evidence of an open start, which this operator may not have read.
        let is_typed =
            |host: &String| self.args.dead.contains(&format!("{host}=attest:{STAYS_OFF}"));
        let is_attested = self.args.stays_off || staying.iter().all(is_typed);
        question.check_staying_off(
            &staying,
            is_attested,
            &self.args.confirm,
            self.console.can_ask(),
        )?;
        question.settle(&self.args.confirm, None, self.console)?;
        self.confirmed = question.impact;
        Ok(())
    }

    async fn approve(
        &mut self,
        plan: &ProposedStart,
        text: &Proposal,
        shown: &pb::Proposal,
    ) -> CommandResult {
        self.confirm(plan, text)?;
        let signer = Signer::of(self.args.key.as_deref(), &self.session.context)?;
        let mut response = OpenProposalResponse::default();
        confirm_ungated(text, self.console)?;
        approve_own(text, &signer, &self.session, &mut response, self.console).await?;
        let shown = response.proposal.as_ref().unwrap_or(shown);
        let mut view =
            StartView { proposal: Some(shown.id.clone()), ..StartView::of(&self.cluster, plan) };
        if operators_needed(shown) > 0 {
            let votes = next_votes(shown, &self.session.context.contexts);
            view.votes = votes.into_iter().map(|vote| vote + " --wait").collect();
        }
        self.console.print(Output::Start(&view))?;
        if !self.waits() {
            self.console.explain(&format!("To follow it: {}", self.command().flag("--wait")));
            return Ok(Exit::Ok);
        }
        let exit = self.console.follow(&self.session, &shown.id, self.left()).await?;
        self.finish(exit).await
    }

    fn command(&self) -> shell::Command {
        shell::quorate("system start")
            .options("--cluster", &self.args.cluster)
            .options("--dead", &self.args.dead)
            .options("--context", self.console.options().context)
    }

    /// Returns the failure for a survivor whose preflight does not pass.
    fn unfit(&self, plan: &ProposedStart, shown: &pb::Proposal, cause: &str) -> Failure {
        let second = plan.runner_up.as_ref().map(|member| {
            format!(", or choose another member: {}", self.command().option("--member", member))
        });
        Failure::known(
            ErrorCode::RuleRefused,
            format!("{} cannot start alone: {cause}", plan.survivor),
        )
        .with("rule", "preflight")
        .with("proposal", &shown.id)
        .help(format!("correct that and run this command again{}", second.unwrap_or_default()))
    }

    /// Refuses a start on unrelated data, which only a declaration adopts.
    fn unrelated(&self, state: &ClusterState, plan: &ProposedStart) -> Failure {
        let survivor = &plan.survivor;
        let mut adopt =
            shell::quorate("proposal create declare-dead").option("--cluster", &self.cluster);
        let declare = state.member(survivor.as_str()).map(|member| state.going_on_from(member));
        for (flag, value) in declare.iter().flat_map(Declare::options) {
            adopt = adopt.option(flag, value);
        }
        let adopt = adopt.option("--accept-loss", Extent::Unrelated).option("--reason", "WHY");
        let message = format!("the data of {survivor} is unrelated to the cluster's");
        Failure::known(ErrorCode::RuleRefused, message).with("rule", "preflight").help(format!(
            "mount the right volume, or choose another --member. To adopt this data, run \
             `{adopt} --approve`"
        ))
    }

    /// Reports on a cluster in which no member has to start alone.
    async fn without_start(
        &mut self,
        mut state: Box<ClusterState>,
        need: StartNeed,
    ) -> CommandResult {
        if !self.args.dry_run {
            self.withdraw(&state, "no member has to start alone").await?;
        }
        let view = if let StartNeed::Members(holders) = need {
            let (why, renderer) = (Renderer::plain_start(&holders), Renderer::new(&state));
            let steps = state.start_members().iter().map(|it| Step::of(it, &renderer)).collect();
            StartView::without_start(&self.cluster, &why, steps)
        } else if state.answers.readings.serves() == Some(false) {
            let why = "runs, and needs no start; `quorate status` says why it takes no writes";
            StartView::without_start(&self.cluster, why, Vec::new())
        } else {
            StartView::without_start(&self.cluster, "serves, and needs no start", Vec::new())
        };
        self.console.print(Output::Start(&view))?;
        if !self.waits() {
            return Ok(Exit::Ok);
        }
        while !state.is_started() {
            state = self.pause("until the cluster serves".to_owned()).await?;
        }
        self.await_joins().await
    }

    /// After an effective start, waits until the other members have joined.
    async fn finish(&mut self, exit: Exit) -> CommandResult {
        if exit != Exit::Ok {
            self.console.explain(&format!(
                "The cluster has not started. To try again, with the next best member if this one has failed: {}",
                self.command()
            ));
            return Ok(exit);
        }
        let returns = await_returns(&self.session, self.console, &self.cluster, self.left());
        let exit = Box::pin(returns).await?;
        if exit == Exit::Ok { self.await_joins().await } else { Ok(exit) }
    }

    async fn await_joins(&mut self) -> CommandResult {
        let mut state = self.read().await?;
        let log = read::log(&self.session, &self.cluster).await?;
        loop {
            let joining = Vec::from_iter(state.joining(&log).into_iter().map(Member::with_problem));
            if joining.is_empty() {
                // The readings may lag behind the outcome.
                let result = if state.is_started() {
                    "has started, and serves"
                } else {
                    "has started; `quorate status` shows whether it serves yet"
                };
                self.console.explain(&format!("Cluster {} {result}.", self.cluster));
                return Ok(Exit::Ok);
            }
            state = self.pause(format!("{} to join", joining.join(", "))).await?;
        }
    }
}
