//! The coordinators' mailboxes, through which operators pass each other what they sign.
//!
//! Mailboxes are not replicated, so a letter goes to each one that answers. They vouch for nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::client::{CallError, Client};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{InspectRecoveryResponse, Letter};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::clock::timestamp_ms;
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::session::Session;

/// The time for the first answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The further time that the others get at least. A host without power never answers.
const STRAGGLERS: Duration = Duration::from_millis(500);

/// The outcome of one question to several coordinators.
pub(crate) struct Gathered<T> {
    pub(crate) answers: BTreeMap<u64, T>,
    pub(crate) refusals: BTreeMap<u64, Failure>,
    /// The coordinators that have not answered in time, or have no mailbox.
    pub(crate) silent: Vec<u64>,
}

/// Asks the coordinators `ids` at once, and returns the answers that arrive soon after the first.
pub(crate) async fn gather<T, F>(
    ids: impl IntoIterator<Item = u64>,
    ask: impl Fn(u64) -> F,
) -> Gathered<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, CallError>> + Send + 'static,
{
    let (mut calls, mut silent) = (JoinSet::new(), Vec::from_iter(ids));
    for id in silent.iter().copied() {
        let call = ask(id);
        calls.spawn(async move { (id, call.await) });
    }
    let (began, mut answers, mut refusals) = (Instant::now(), BTreeMap::new(), BTreeMap::new());
    let mut end = began + ANSWER_WITHIN;
    while let Ok(Some(call)) = timeout_at(end, calls.join_next()).await {
        match call {
            Ok((id, Ok(answer))) => {
                answers.insert(id, answer);
                end = Instant::now() + STRAGGLERS.max(began.elapsed());
            }
            Ok((id, Err(error))) => {
                let failure = Failure::from(error);
                refusals.extend((failure.kind != Exit::NoQuorum).then_some((id, failure)));
            }
            Err(_) => {}
        }
    }
    silent.retain(|id| !answers.contains_key(id) && !refusals.contains_key(id));
    Gathered { answers, refusals, silent }
}

/// The mailboxes that have answered.
pub struct Mailboxes {
    client: Client,
    /// The state of each one's host, by the coordinator's id.
    pub hosts: BTreeMap<u64, InspectRecoveryResponse>,
    /// The reason why the first of the others has refused.
    refusal: Option<Failure>,
}

impl Mailboxes {
    /// Asks every coordinator. An older one has no mailbox.
    pub async fn find(session: &Session) -> Self {
        Self::among(session, session.context.endpoints.iter().map(|it| it.id).collect()).await
    }

    /// Asks the coordinators `ids`.
    pub(crate) async fn among(session: &Session, ids: Vec<u64>) -> Self {
        let inspect = |id| {
            let client = session.client.clone();
            async move { client.inspect_recovery(id).await }
        };
        let Gathered { answers, refusals, .. } = gather(ids, inspect).await;
        let refusal = refusals.into_values().next();
        Self { client: session.client.clone(), hosts: answers, refusal }
    }

    /// Fails unless a mailbox has answered.
    pub fn check_any(&self) -> Result<(), Failure> {
        if !self.hosts.is_empty() {
            return Ok(());
        }
        Err(self.refusal.clone().unwrap_or_else(|| {
            Failure::known(ErrorCode::NoQuorum, "no coordinator's mailbox answers")
                .help("start or upgrade a coordinator, or pass the signatures on in files")
        }))
    }

    /// Replaces the caller's letter on `topic` in each mailbox.
    pub async fn post(&self, topic: &str, body: &[u8]) -> Result<(), Failure> {
        self.check_any()?;
        for id in self.hosts.keys() {
            self.client.post_letter(*id, topic, body.to_vec()).await?;
        }
        Ok(())
    }

    /// Returns the letters whose topics begin with `prefix`: mailbox by mailbox, the oldest first.
    pub async fn read(&self, prefix: &str) -> Result<Vec<Letter>, Failure> {
        let mut all = Vec::new();
        for id in self.hosts.keys() {
            let mut letters = self.client.read_letters(*id, prefix).await?;
            letters.sort_by_key(|letter| timestamp_ms(letter.post_time.as_ref()));
            all.extend(letters);
        }
        Ok(all)
    }
}
