//! The coordinators' mailboxes, through which operators pass each other what they sign.
//!
//! Mailboxes are not replicated, so a letter goes to each one that answers. They vouch for nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::client::Client;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{InspectRecoveryResponse, Letter};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::clock::timestamp_ms;
use crate::failure::Failure;
use crate::session::Session;

/// The time for the first answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The further time that the others get at least. A host without power never answers.
const STRAGGLERS: Duration = Duration::from_millis(500);

/// Asks the coordinators `ids` at once, and returns the answers that arrive soon after the first.
pub(crate) async fn gather<T, E, F>(
    ids: impl IntoIterator<Item = u64>,
    ask: impl Fn(u64) -> F,
) -> BTreeMap<u64, T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let mut calls = JoinSet::new();
    for id in ids {
        let call = ask(id);
        calls.spawn(async move { (id, call.await.ok()) });
    }
    let (began, mut answers) = (Instant::now(), BTreeMap::new());
    let mut end = began + ANSWER_WITHIN;
    while let Ok(Some(call)) = timeout_at(end, calls.join_next()).await {
        if let Ok((id, Some(answer))) = call {
            answers.insert(id, answer);
            end = Instant::now() + STRAGGLERS.max(began.elapsed());
        }
    }
    answers
}

/// The mailboxes that have answered.
pub struct Mailboxes {
    client: Client,
    /// The state of each one's host, by the coordinator's id.
    pub hosts: BTreeMap<u64, InspectRecoveryResponse>,
}

impl Mailboxes {
    /// Asks every coordinator. An older one has no mailbox.
    pub async fn find(session: &Session) -> Self {
        Self::among(session, session.context.endpoints.iter().map(|it| it.id).collect()).await
    }

    /// Asks the coordinators `ids`.
    pub async fn among(session: &Session, ids: Vec<u64>) -> Self {
        let inspect = |id| {
            let client = session.client.clone();
            async move { client.inspect_recovery(id).await }
        };
        Self { client: session.client.clone(), hosts: gather(ids, inspect).await }
    }

    /// Replaces the caller's letter on `topic` in each mailbox.
    pub async fn post(&self, topic: &str, body: &[u8]) -> Result<(), Failure> {
        if self.hosts.is_empty() {
            return Err(Failure::known(ErrorCode::NoQuorum, "no coordinator's mailbox answers")
                .help("start or upgrade a coordinator, or pass the signatures on in files"));
        }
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
