//! Puts a draft into a charter, and lists it for the operators who sign.

use quorate_attest::charter::{Charter, CharterError, Settlement};
use quorate_attest::text::TextError;
use quorate_node::log::trust::{Accounts, Difference, Draft, Finding, Replay};
use serde::{Deserialize, Serialize};

use super::AgentSurvey;
use crate::clock;
use crate::failure::{Failure, chain};

/// An agent whose memory is unknown. It does not hold a settlement up.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Unknown {
    /// Its id.
    pub agent: String,
    /// The cause.
    pub why: String,
}

/// One difference between the log and what was verified later.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed {
    /// The register, as `--keep` names it.
    pub subject: String,
    /// Its value in the log.
    pub log: String,
    /// Its newest remembered value.
    pub remembered: String,
    /// The sources of that value.
    pub by: Vec<String>,
    /// Other sources' values, each as `SOURCE: VALUE`. They claim to be older.
    pub outweighed: Vec<String>,
    /// Whether the log's value stays.
    pub kept: bool,
}

/// The result of comparing a log with what was verified.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The agents and files that were compared.
    pub heard: Vec<String>,
    /// The other agents.
    pub unknown: Vec<Unknown>,
    /// The differences that the charter settles.
    pub differences: Vec<Listed>,
    /// The number of further differences, which do not fit into one charter and stay open.
    pub postponed: usize,
}

impl Listed {
    fn of(finding: &Finding) -> Self {
        let Difference { subject, log, remembered, .. } = &finding.difference;
        let words = |entry| Difference::describe(subject, entry);
        let outweighed = finding.outweighed.iter();
        Self {
            subject: subject.to_string(),
            log: words(log),
            remembered: words(remembered),
            by: finding.by.clone(),
            outweighed: outweighed.map(|(by, entry)| format!("{by}: {}", words(entry))).collect(),
            kept: finding.is_kept,
        }
    }
}

impl Listing {
    /// Compares the log in `replay` with `survey`. Returns `next` with the settlement, unless there
    /// is no difference.
    pub(crate) fn compare(
        replay: &Replay,
        survey: &AgentSurvey,
        mut accounts: Accounts,
        next: &Charter,
    ) -> Result<(Self, Option<Charter>), Failure> {
        (accounts.heard, accounts.keep) = (survey.heard.clone(), survey.keep.clone());
        let Draft { mut settlement, mut findings, .. } = replay.draft(&accounts, clock::now()?);
        if let Some(subject) = survey.keep.iter().find(|it| !settlement.entries.contains_key(it)) {
            return Err(Failure::usage(format!("--keep {subject}: there is no such difference"))
                .help("repeat this command without it to list the differences"));
        }
        let all = findings.len();
        let charter = (all > 0).then(|| fit(&mut settlement, next)).transpose()?;
        findings.retain(|finding| settlement.entries.contains_key(&finding.difference.subject));
        let listing = Self {
            heard: survey.heard.iter().map(|(name, _)| name.clone()).collect(),
            unknown: survey.unknown.clone(),
            differences: findings.iter().map(Listed::of).collect(),
            postponed: all - findings.len(),
        };
        Ok((listing, charter))
    }
}

/// Returns `next` with as much of `settlement` as its limits allow. Keys come first, and bans last.
fn fit(settlement: &mut Settlement, next: &Charter) -> Result<Charter, Failure> {
    loop {
        match next.settle(settlement) {
            Ok(charter) => return Ok(charter),
            Err(TextError::Charter(CharterError::Limit(_))) if settlement.entries.len() > 1 => {
                let half = settlement.entries.len() / 2;
                let entries = std::mem::take(&mut settlement.entries);
                settlement.entries = entries.into_iter().take(half).collect();
            }
            Err(why) => {
                let message = format!("the settlement gives no valid charter: {}", chain(&why));
                return Err(Failure::usage(message).help(
                    "keep a member and its agent together or neither, and leave out an agent whose \
                     account is false with --ignore-agent ID",
                ));
            }
        }
    }
}

/// Describes each entry of the settlement in `charter`. These, not a [`Listing`], are signed.
pub fn describe(charter: &Charter) -> Vec<String> {
    let entries = charter.settlement().unwrap_or_default().entries;
    let line = |(subject, entry)| format!("{subject}: {}", Difference::describe(subject, entry));
    entries.iter().map(line).collect()
}
