//! The state machine's entry points. Only `Machine::apply` dispatches commands.

use quorate_attest::agent_statement::Observe;
use quorate_attest::id::{ClusterId, Digest, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Kind;

use crate::evaluate;
use crate::evaluate::cancel::{self, Cancellable};
use crate::ledger::Ledger;
use crate::message::command::{Body, Command, LogId, Request};
use crate::message::outcome::{Applied, Outcome, ProposalStatus};
use crate::message::rejection::Rejection;
use crate::state::State;
use crate::state::inputs::{DecisionInputs, InputsMissing};
use crate::state::snapshot::{self, SnapshotError};
use crate::step::Step;

/// The replicated state machine. Only [`Machine::apply`] changes it.
///
/// `apply` reads no clock or randomness, verifies no signature and performs no I/O, so the same
/// entries give the same bytes on every replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    state: State,
}

impl Machine {
    /// Creates an empty state machine. Its first command must be [`Body::Found`].
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a state machine from a ledger, with no open proposals and no claims.
    #[must_use]
    pub fn resume(ledger: Ledger) -> Self {
        let mut state = State { time: ledger.history().time(), ..State::default() };
        state.observations.watch(ledger.charter(), state.time);
        state.versions.follow(ledger.charter());
        state.ledger = Some(ledger);
        Self { state }
    }

    /// Applies one entry of the Raft log.
    ///
    /// The entry's time is the highest timestamp so far; only an amendment sets time back. Expired
    /// proposals end first, then the command runs, then unblocked approvals become decisions.
    ///
    /// # Panics
    /// With debug assertions, if a bug breaks an invariant of the state.
    pub fn apply(&mut self, at: LogId, command: Command) -> Applied {
        let applied = self.run(at, command);
        debug_assert_eq!(self.state.validate(), Ok(()), "after {at}");
        applied
    }

    fn run(&mut self, at: LogId, command: Command) -> Applied {
        let Command { version, time, request, body } = command;
        self.state.applied = at;
        self.state.time = self.state.time.max(time);
        let mut step = Step::new(&mut self.state, time);
        step.expire();
        let fresh = step.check_version(version).and_then(|()| match &request {
            Some(request) => step.remembered(request),
            None => Ok(None),
        });
        let outcome = match fresh {
            Ok(None) => {
                let outcome = step.answer(body);
                step.settle();
                let outcome = outcome.map(|outcome| step.update_status(outcome));
                step.remember(request, outcome)
            }
            Ok(Some(first)) => {
                step.settle();
                Ok(first)
            }
            Err(rejection) => {
                step.settle();
                Err(rejection)
            }
        };
        step.state.forget_preflights();
        step.state.forget_vetoes();
        Applied { outcome, effects: step.effects }
    }

    /// Runs `apply` at `now` on a copy-on-write copy, as for `validate_only`.
    ///
    /// For a proposal or a vote, the result's [`ProposalStatus`] lists the voters, the missing votes, the
    /// blockers and the remaining budget. Check [`Applied::is_worth_an_entry`] before proposing the
    /// command: one that changes nothing needs no Raft entry.
    #[must_use]
    pub fn consider(&self, now: LogTime, body: &Body) -> Applied {
        let version = self.state.versions.in_force();
        let command = Command { version, time: now, request: None, body: body.clone() };
        self.clone().run(self.state.applied, command)
    }

    /// Checks whether `body` may enter the Raft log under the version of the rules in force.
    ///
    /// # Errors
    /// The command must wait for an upgrade, or only the old rules in force would take it.
    pub fn admit(&self, body: &Body) -> Result<(), Rejection> {
        evaluate::admission::check(&self.state, body)
    }

    /// Returns `true` if `body` is a vote that certainly needs an entry at the current log time.
    ///
    /// A fast path for [`consider`](Self::consider) that makes no copy and recognizes only first
    /// approvals. `false` is inconclusive.
    #[must_use]
    pub fn is_new_vote(&self, body: &Body) -> bool {
        matches!(body, Body::Vote(vote) if evaluate::is_new_approval(&self.state, vote))
    }

    /// Returns the cached answer to a repeated request, or a rejection if its id was used for
    /// another. `None` means that the request is new.
    #[must_use]
    pub fn answered(&self, request: &Request) -> Option<Result<Outcome, Rejection>> {
        match self.state.requests.answer(request) {
            Ok(first) => first.cloned().map(Ok),
            Err(rejection) => Some(Err(rejection)),
        }
    }

    /// Returns the status of an open proposal at `now`.
    #[must_use]
    pub fn standing(&self, now: LogTime, proposal: &ProposalId) -> Option<ProposalStatus> {
        let open = self.state.open.get(proposal)?;
        evaluate::standing(&self.state, open, now.max(self.state.time))
    }

    /// Returns the inputs of decision `number` of `cluster`, while it runs.
    #[must_use]
    pub fn grounds(&self, cluster: &ClusterId, number: DecisionNumber) -> Option<&DecisionInputs> {
        self.state.decided_on(cluster).filter(|grounds| grounds.number() == number)
    }

    /// Returns the rejection that contradicts decision `number`, which holds the slot of `cluster`.
    /// A coordinator does not cosign a contradicted decision.
    ///
    /// `held` are verified observations that this coordinator received directly; the leader may
    /// have withheld them. Observations in the [`DecisionInputs`] count only if their signatures verify,
    /// since the leader may have forged them. Each agent's newest by `observed` counts. Rules are
    /// evaluated at the time of the decision; `now` only bounds how far ahead an observation may be
    /// dated.
    ///
    /// Returns `None` for a continuation, whose original decision is checked instead.
    ///
    /// # Errors
    /// The decision no longer runs, or a snapshot lacked its inputs.
    pub fn contradiction(
        &self,
        now: LogTime,
        cluster: &ClusterId,
        number: DecisionNumber,
        held: &[Observe],
    ) -> Result<Option<Rejection>, InputsMissing> {
        evaluate::contradiction(&self.state, now, (cluster, number), held)
    }

    /// Returns when the leader should append the next [`Body::Tick`], or `None` if nothing depends
    /// on time. An idle cluster therefore appends nothing.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LogTime> {
        evaluate::next_deadline(&self.state)
    }

    /// Returns the decisions that a [`Body::Cancel`] would cancel at `now`.
    #[must_use]
    pub fn cancellable(&self, now: LogTime) -> Vec<Cancellable> {
        let running = self.state.ledger.iter().flat_map(Ledger::all_running);
        running.filter_map(|(cluster, _)| cancel::due(&self.state, cluster, now)).collect()
    }

    /// Returns whether the slot of `cluster` holds a decision that is cancelled if an executor falls
    /// silent. The leader replicates repeated observations meanwhile.
    #[must_use]
    pub fn awaits_claim(&self, cluster: &ClusterId) -> bool {
        // A run can be released later, so its hosts must not look silent by then.
        let slot = self.state.ledger.as_ref().and_then(|ledger| ledger.slot(cluster));
        cancel::is_unclaimed(&self.state, cluster) || slot.is_some_and(|it| it.kind == Kind::Run)
    }

    /// Encodes the state, starting with a format byte.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        snapshot::write(&self.state)
    }

    /// Restores a state machine from a snapshot.
    ///
    /// # Errors
    /// The bytes are not a snapshot of a known format, or break an invariant of the state.
    pub fn restore(bytes: &[u8]) -> Result<Self, SnapshotError> {
        Ok(Self { state: snapshot::read(bytes)? })
    }

    /// Returns the state.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the SHA-256 of the state, equal on all replicas that applied the same entries.
    #[must_use]
    pub fn state_hash(&self) -> Digest {
        crate::encoding::digest(&self.state)
    }

    /// Returns the SHA-256 of the ledger, equal to that of a replay of the log.
    #[must_use]
    pub fn ledger_hash(&self) -> Option<Digest> {
        self.state.ledger.as_ref().map(Ledger::hash)
    }
}

impl Step<'_> {
    fn answer(&mut self, body: Body) -> Result<Outcome, Rejection> {
        match body {
            Body::Found(charter) => self.found(charter),
            Body::Open(proposal) => self.open(proposal),
            Body::Vote(vote) => self.vote(&vote),
            Body::Veto(veto) => self.veto(&veto),
            Body::Observe(observe) => self.observe(&observe),
            Body::Claim(claim) => self.claim(&claim),
            Body::Report(report) => self.report(&report),
            Body::Override(signed) => self.record_override(signed),
            Body::Act(signed) => self.record_act(signed),
            Body::Pause(signed) => self.record_pause(signed),
            Body::Amend(charter) => self.amend(charter),
            Body::Refuse(refusals) => self.refuse(&refusals),
            Body::Continue { cluster, number } => self.reissue(&cluster, number),
            Body::Support { coordinator, version } => self.support(coordinator, version),
            Body::Tick => Ok(Outcome::Ticked),
            Body::Cancel { cluster, number } => self.cancel(&cluster, number),
            Body::Preflight(signed) => self.preflight(signed),
            Body::Position(signed) => self.position(signed),
            Body::Notify(change) => self.notify(change),
        }
    }
}
