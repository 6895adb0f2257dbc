//! The data loss that each executor measured after its action, from its execution record.

use std::time::Duration;

use quorate_attest::leaf::Leaf;
use quorate_attest::preflight::{Extent, Loss};
use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1::{Decision, GetLeafRequest, View};
use quorate_proto::record::Record;
use serde::Serialize;

use super::file::File;
use crate::session::Session;

/// The start of the after-witness's line with the loss.
const LOSS_LINE: &str = "cluster.loss value ";
/// The start of its line with the extent of an unknown loss.
const EXTENT_LINE: &str = "cluster.loss-extent value ";
/// The time to wait for a decision's records. An agent uploads its record apart from its report.
const RECORDS_MAX: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The measured loss of one outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OutcomeLoss {
    /// The decision's fencing token.
    pub token: String,
    /// The executor's key name.
    pub agent: String,
    /// `0`, `40`, `unknown` or `40+unknown`; `unmeasured` if the record states none; `no-record` if
    /// the record is not at hand.
    pub loss: String,
    /// For a loss with an unknown part: `since:<Unix milliseconds>`, `unbounded` or `unrelated`.
    /// The records of older agents state none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extent: Option<String>,
}

impl OutcomeLoss {
    fn new(token: &str, agent: &str, record: Option<&Record>) -> Self {
        let measured = |record: &Record| {
            let mut lines = record.witness_after.as_deref()?.lines();
            lines.find_map(|line| line.strip_prefix(LOSS_LINE))?.parse::<Loss>().ok()
        };
        let loss = match record.map(measured) {
            Some(Some(loss)) => loss.to_string(),
            Some(None) => "unmeasured".to_owned(),
            None => "no-record".to_owned(),
        };
        let extent = record.and_then(|record| {
            let mut lines = record.witness_after.as_deref()?.lines();
            let word = lines.find_map(|line| line.strip_prefix(EXTENT_LINE))?;
            Some(word.parse::<Extent>().ok()?.to_string())
        });
        Self { token: token.to_owned(), agent: agent.to_owned(), loss, extent }
    }

    /// Returns the loss in words, with the extent of its unknown part.
    pub fn describe_with_extent(&self) -> String {
        let extent = self.extent.as_ref().and_then(|word| word.parse::<Extent>().ok());
        match extent.zip(self.loss.parse().ok()) {
            Some((extent, loss)) => extent.describe(loss),
            None => self.describe().to_owned(),
        }
    }

    /// Returns the loss in words.
    pub fn describe(&self) -> &str {
        match self.loss.as_str() {
            "0" => "none",
            "unmeasured" => "could not be measured",
            "no-record" => "not known without the agent's record",
            loss => loss,
        }
    }

    /// Lists the losses of the outcomes in a verified file whose actions started.
    pub fn in_file(file: &File) -> Vec<Self> {
        let outcomes = file.decisions.iter().flat_map(|decision| {
            decision.outcomes.iter().filter(|it| it.effect != "none").map(move |it| (decision, it))
        });
        let losses = outcomes.map(|(decision, outcome)| {
            let record = outcome.record.as_ref().map(|it| Record::from_bytes(it.as_bytes()));
            Self::new(&decision.token, &outcome.agent, record.and_then(Result::ok).as_ref())
        });
        losses.collect()
    }

    /// Fetches the losses of a decision's outcomes whose actions started. A record that no coordinator
    /// holds is asked for again if it `is_new`. Like the decision, the result is unverified.
    pub async fn fetch(session: &Session, decision: &Decision, is_new: bool) -> Vec<Self> {
        let (end, mut losses) = (tokio::time::Instant::now() + RECORDS_MAX, Vec::new());
        // Nothing weighs the loss of a script.
        let is_weighed = decision.kind != Kind::Run.as_str();
        for one in decision.executions.iter().filter(|one| is_weighed && one.effect != "none") {
            let Some(index) = one.leaf_index else { continue };
            let record = tokio::time::timeout_at(end, record_of(session, index, is_new)).await;
            losses.push(Self::new(&decision.token, &one.agent, record.ok().flatten().as_ref()));
        }
        losses
    }
}

/// Fetches the record that the outcome at `index` names.
async fn record_of(session: &Session, index: u64, retries: bool) -> Option<Record> {
    let request =
        GetLeafRequest { index, consistency: session.consistency, view: View::Full.into() };
    let leaf = session.client.get_leaf(request).await.ok()?.leaf?;
    let Ok(Leaf::Outcome(outcome)) = Leaf::parse(&leaf.content) else { return None };
    let report = Some(&outcome.report.statement).filter(|report| report.names_record())?;
    loop {
        // One digest is the record's. A coordinator that is down delays the refusal of the others.
        let mut calls = tokio::task::JoinSet::new();
        for &digest in &report.evidence {
            let client = session.client.clone();
            calls.spawn(
                async move { Record::from_bytes(&client.get_record(&digest).await.ok()?).ok() },
            );
        }
        while let Some(found) = calls.join_next().await {
            if let Some(record) = found.ok().flatten().filter(|it| it.check(report).is_ok()) {
                return Some(record);
            }
        }
        if !retries {
            return None;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
