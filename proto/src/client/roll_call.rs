//! The roll call: one light question to all coordinators at once, so that no call waits for a lost host.
//!
//! A host that is off refuses no connection. A command that tried the coordinators in turn would wait out a time
//! limit for each lost one, in the very outage for which it is run. Shorter limits would fail on a slow network.
//!
//! * It only chooses a call's recipient, or ends a read with an error. Every result is the answer to
//!   the call itself, so a linearizable read still needs a quorum, and a stale one carries its age.
//! * A coordinator counts as silent only once another has answered, which shows that this host and its
//!   network work. It is asked on, and its late answer counts from then on.
//! * Only a client that [only reads](Client::only_reading) gives up on the silent. Votes, vetoes and
//!   permits wait for each coordinator in full.
//!
//! Daemons make no roll call: their connections are open, and tell them the same.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_platform::{pace, resolve, task};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Status};

use super::error::{Reaction, RetryCause, classify};
use super::roll::{Reply, Roll, Standing, View};
use super::sender::sender;
use super::{Attempt, AttemptCause, Attempts, Client, Node};
use crate::error_code::ErrorCode;
use crate::pb::v1::quorum_client::QuorumClient;
use crate::pb::v1::{Consistency, ListCoordinatorsRequest};
use crate::problem::Problem;

/// The time in which a host must accept a TCP connection. Its kernel does that within a round trip,
/// however busy the host is.
pub const ACCEPT_WITHIN: Duration = Duration::from_millis(500);
/// The time to answer for a coordinator whose host has accepted the connection.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The deadline to which both times belong. A longer one lengthens them, for a distant coordinator.
const USUAL_DEADLINE: Duration = Duration::from_secs(10);
/// The lead of the preferred coordinator, so that calls do not move for a few milliseconds.
const HEAD_START: Duration = Duration::from_millis(200);
/// The time for which a result is used without asking again.
const FRESH: Duration = Duration::from_secs(1);
/// The pause after a failed connection.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The interval at which a waiting call looks at the clock.
const TICK: Duration = Duration::from_millis(20);

/// The newest question to each coordinator, by position.
pub(super) type Questions = watch::Sender<BTreeMap<usize, Question>>;

/// The state of the question to one coordinator.
#[derive(Debug, Default)]
pub(super) struct Question {
    /// The time since which it owes an answer; `None` while its name is looked up.
    asked: Option<Instant>,
    ended: Option<Instant>,
    /// Its answer, and the time that this took.
    reply: Option<(Reply, Duration)>,
    failure: Option<Attempt>,
    /// Whether its host had accepted the connection that failed.
    was_accepted: bool,
}

impl Client {
    /// Makes this client and its later clones ask all coordinators at once which of them answer, and send
    /// each call to one that does. A current coordinator comes before one that is cut off.
    #[must_use]
    pub fn with_roll_call(mut self) -> Self {
        self.roll_call = Some(Arc::default());
        self
    }

    /// Makes a client with a roll call fail at once where only a silent coordinator could answer.
    #[must_use]
    pub const fn only_reading(mut self) -> Self {
        self.only_reads = true;
        self
    }

    /// Returns each coordinator's answer or failure, if the roll call shows that they have no quorum, and no
    /// silent one's host accepts a connection. A recovery may rest on this, so slowness proves nothing here.
    pub async fn lost_quorum(&self) -> Option<Attempts> {
        let roll = self.roll(self.options.deadline, &Roll::is_complete).await?;
        let questions = self.roll_call.as_ref()?.borrow();
        let is_on = |at: usize| {
            self.nodes[at].accepted.load(Ordering::Relaxed)
                || questions.get(&at).is_some_and(|it| it.was_accepted)
        };
        (roll.has_lost_quorum() && !roll.unreached().any(is_on)).then(|| roll.attempts())
    }

    /// Gives the coordinators that have failed their whole time again, after a change that may cure them.
    pub fn forget_failures(&self) {
        let Some(questions) = &self.roll_call else { return };
        questions.send_modify(|all| {
            for question in all.values_mut().filter(|it| it.failure.is_some()) {
                (question.asked, question.failure) = (Some(Instant::now()), None);
            }
        });
    }

    /// Returns whether the coordinator at `at` was current when it was last asked.
    pub(super) fn was_current(&self, at: usize) -> bool {
        let Some(questions) = &self.roll_call else { return false };
        let questions = questions.borrow();
        let reply = questions.get(&at).and_then(|question| question.reply.as_ref());
        matches!(reply, Some((Reply::View(view), _)) if view.is_current())
    }

    /// Returns the last failure of each coordinator that has not answered and is not removed.
    pub(super) fn failures(&self) -> Vec<Attempt> {
        let Some(questions) = &self.roll_call else { return Vec::new() };
        let questions = questions.borrow();
        let unanswered = questions.values().filter(|question| question.reply.is_none());
        let failures = unanswered.filter_map(|question| question.failure.clone());
        failures.filter(|failure| !self.removed.contains(&failure.id)).collect()
    }

    /// Returns the roll once it `is_enough`, or as it is after `within`. Without a roll call there is none.
    pub(super) async fn roll(
        &self,
        within: Duration,
        is_enough: &(dyn Fn(&Roll) -> bool + Sync),
    ) -> Option<Roll> {
        let questions = self.roll_call.as_ref()?;
        let (began, mut changes) = (Instant::now(), questions.subscribe());
        loop {
            self.ask_again(questions, began);
            let roll = self.judge(&changes.borrow_and_update());
            if is_enough(&roll) || began.elapsed() >= within {
                return Some(roll);
            }
            let _unchanged = timeout(TICK, changes.changed()).await;
        }
    }

    /// Asks each coordinator that is not being asked, unless it has answered shortly before `began`.
    fn ask_again(&self, questions: &Arc<Questions>, began: Instant) {
        for (at, node) in self.nodes.iter().enumerate() {
            let is_due = |all: &mut BTreeMap<usize, Question>| {
                match all.get_mut(&at) {
                    Some(Question { ended: None, .. }) => return false,
                    Some(last) if last.ended.is_some_and(|ended| began < ended + FRESH) => {
                        // An unbroken silence keeps its beginning, so that it is waited for only once.
                        return last.ended.take_if(|_| last.reply.is_none()).is_some();
                    }
                    Some(_) | None => {}
                }
                all.insert(at, Question::default());
                true
            };
            if !node.excluded.load(Ordering::Relaxed) && questions.send_if_modified(is_due) {
                task::spawn(self.clone().ask(Arc::clone(questions), at));
            }
        }
    }

    /// Asks the coordinator at position `at`, until it answers or has had its time.
    async fn ask(self, questions: Arc<Questions>, at: usize) {
        let note = |change: &dyn Fn(&mut Question)| {
            questions.send_modify(|all| change(all.entry(at).or_default()));
        };
        let node = &self.nodes[at];
        // Its time begins after the lookup, so that a slow resolver makes no coordinator look silent.
        resolve::any(&[&node.endpoint.address], self.options.deadline).await;
        let began = Instant::now();
        note(&|it| it.asked = it.asked.or(Some(began)));
        while began.elapsed() < ANSWER_WITHIN {
            let sent = Instant::now();
            match self.ask_once(node).await {
                Ok(reply) => {
                    note(&|it| it.reply = Some((reply.clone(), sent.elapsed())));
                    break;
                }
                Err(failure) => {
                    let was_accepted = node.accepted.load(Ordering::Relaxed);
                    note(&|it| (it.failure, it.was_accepted) = (failure.clone(), was_accepted));
                }
            }
            sleep(AGAIN_AFTER).await;
        }
        note(&|it| it.ended = Some(Instant::now()));
    }

    async fn ask_once(&self, node: &Node) -> Result<Reply, Option<Attempt>> {
        let send = sender!(
            QuorumClient.list_coordinators(ListCoordinatorsRequest) -> ListCoordinatorsResponse
        );
        // Each coordinator answers a stale read by itself, so the answer does not depend on the others.
        let request = ListCoordinatorsRequest { consistency: Consistency::Stale.into() };
        let limit = pace::extend(self.options.attempt_timeout);
        let status = match timeout(limit, send(node.channel.clone(), Request::new(request))).await {
            Ok(Ok(response)) => {
                self.discover(response.metadata());
                return Ok(Reply::View(View::of(response.get_ref())));
            }
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded(no_answer(limit)),
        };
        // A stale read needs no quorum, so only a suspended coordinator refuses it for the lack of one.
        if let Some(it) =
            Problem::from_status(&status).filter(|it| it.code() == ErrorCode::NoQuorum)
        {
            return Ok(Reply::Suspended(it.message().to_owned()));
        }
        let Reaction::Again(RetryCause { why, cause, answered: false, .. }) = classify(status)
        else {
            return Ok(Reply::Refusal);
        };
        let mut attempts = Attempts::default();
        attempts.note_cause(&node.endpoint, (why, cause), false);
        Err(attempts.0.pop())
    }

    /// Says of each coordinator whether it has answered, is awaited or is silent by now.
    fn judge(&self, questions: &BTreeMap<usize, Question>) -> Roll {
        let fastest = questions.values().filter_map(|it| Some(it.reply.as_ref()?.1)).min();
        let scale = self.options.deadline.div_duration_f64(USUAL_DEADLINE).clamp(1.0, 1_000.0);
        let standing = |(at, node): (usize, &Node)| {
            let question = questions.get(&at).filter(|_| !node.excluded.load(Ordering::Relaxed));
            let Some(Question { asked, reply, failure, .. }) = question else {
                return Standing::Excluded;
            };
            if let Some((reply, _)) = reply {
                return Standing::Answered(reply.clone());
            }
            // The fastest answer shows what this host and its network cost, which is not held against the others.
            let behind =
                asked.zip(fastest).map(|(asked, took)| asked.elapsed().saturating_sub(took));
            let is_on = failure.is_none() && node.accepted.load(Ordering::Relaxed);
            let limit =
                pace::extend(if is_on { ANSWER_WITHIN } else { ACCEPT_WITHIN }.mul_f64(scale));
            // `None` sorts first, so nobody is silent until somebody has answered.
            if behind < Some(limit) {
                let is_late =
                    fastest.is_some() && behind.is_none_or(|it| it >= pace::extend(HEAD_START));
                return Standing::Awaited { is_late, has_failed: failure.is_some() };
            }
            Standing::Silent(failure.clone().unwrap_or_else(|| Attempt {
                id: node.endpoint.id,
                address: node.endpoint.address.clone(),
                why: no_answer(limit),
                cause: AttemptCause::Other(no_answer(limit)),
                answered: false,
            }))
        };
        let entry = |(at, node): (usize, &Node)| {
            (node.endpoint.clone(), self.removed.contains(&node.endpoint.id), standing((at, node)))
        };
        Roll::new(self.nodes.iter().enumerate().map(entry))
    }
}

fn no_answer(limit: Duration) -> String {
    format!("no answer in {} ms", limit.as_millis())
}
