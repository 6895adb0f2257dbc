//! The searchable log, newest first, and each entry as a page or a file.

use std::{ops::Range, time::Duration};

use askama::Template;
use axum::{
    Json,
    extract::{Path, Query, State},
    http::header,
    response::{IntoResponse as _, Response},
};
use quorate_attest::{id::Sentence, leaf::Leaf};
use quorate_proto::pb::v1::{self as pb, LeafKind, get_certificate_request::Of};
use serde::Deserialize;
use tokio::time::Instant;

use super::{
    Board, cards,
    error::{Page, PageError, render},
    frame::Frame,
    proposal::{DecisionAccount, read_decision},
    widgets::{Badge, Time, word},
};

/// The entries on one page.
const ROWS: usize = 50;
/// The entries read in one step of a search.
const STEP: u64 = 500;
/// A search stops after this time, and links to its continuation.
const SEARCH_FOR: Duration = Duration::from_secs(2);

const KINDS: [&str; 9] = [
    "decision",
    "outcome",
    "void",
    "act",
    "pause",
    "override",
    "evidence",
    "charter",
    "incarnation",
];

/// The filters of the list. An empty one matches everything.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    /// Words that must all occur in an entry.
    q: String,
    kind: String,
    cluster: String,
    /// The index below which the page begins.
    before: Option<u64>,
}

impl Search {
    fn is_empty(&self) -> bool {
        self.q.trim().is_empty() && self.kind.is_empty() && self.cluster.is_empty()
    }

    fn matches(&self, leaf: &pb::Leaf) -> bool {
        let has_words = || {
            let text = searchable(leaf);
            self.q.to_lowercase().split_whitespace().all(|word| text.contains(word))
        };
        (self.kind.is_empty() || self.kind == word(leaf.kind().as_str_name()))
            && (self.cluster.is_empty() || self.cluster == leaf.cluster)
            && has_words()
    }
}

/// Returns an entry's text in lower case, with decoded reasons and without signatures.
fn searchable(leaf: &pb::Leaf) -> String {
    let mut text = leaf.summary.clone();
    for line in String::from_utf8_lossy(&leaf.content).lines() {
        text.push('\n');
        let reason = line.strip_prefix("reason ").and_then(|it| Sentence::parse_reason(it).ok());
        match (reason, line.rsplit_once(' ')) {
            (Some(reason), _) => text.push_str(&reason.to_text()),
            (None, Some((signer, _))) if line.starts_with('—') => text.push_str(signer),
            (None, _) => text.push_str(line),
        }
    }
    text.to_lowercase()
}

#[derive(Template)]
#[template(path = "log.html")]
struct ListPage {
    frame: Frame,
    search: Search,
    kinds: Vec<Choice>,
    clusters: Vec<Choice>,
    rows: Vec<Row>,
    /// The entries that were searched.
    searched: Range<u64>,
}

/// An `<option>`.
struct Choice {
    name: String,
    is_selected: bool,
}

struct Row {
    index: u64,
    kind: String,
    cluster: String,
    summary: String,
    time: Option<Time>,
    badge: Option<Badge>,
}

impl Row {
    fn new(leaf: &pb::Leaf, frame: &Frame) -> Self {
        let mut row = Self {
            index: leaf.index,
            kind: word(leaf.kind().as_str_name()),
            cluster: leaf.cluster.clone(),
            summary: leaf.summary.clone(),
            time: Time::of(leaf.time, frame.now_ms),
            badge: None,
        };
        // Beside a badge stands only what the leaf itself says.
        if let Ok(parsed) = Leaf::parse(&leaf.content)
            && let Leaf::Decision(decision) = &parsed
        {
            row.summary = crate::api::grpc::leaf_summary(&parsed);
            row.cluster = decision.cluster.to_string();
            let shown = pb::Decision {
                leaf_index: leaf.index,
                cluster: row.cluster.clone(),
                number: decision.number.get(),
                token: decision.token().to_string(),
                kind: decision.proposal.kind.to_string(),
                target: decision.proposal.target.to_string(),
                leaf: leaf.content.clone(),
                ..Default::default()
            };
            row.badge = Some(cards::badge(&shown, frame));
        }
        row
    }
}

pub(super) async fn list(State(board): State<Board>, Query(search): Query<Search>) -> Page {
    let frame = Frame::read(&board, "Log").await?;
    let end = search.before.unwrap_or(u64::MAX).min(frame.status.log_size);
    let step = if search.is_empty() { ROWS as u64 } else { STEP };
    let (begun, mut start, mut rows) = (Instant::now(), end, Vec::new());
    while start > 0 && rows.len() < ROWS && begun.elapsed() < SEARCH_FOR {
        for leaf in read(&board, start.saturating_sub(step)..start).await?.iter().rev() {
            if rows.len() == ROWS {
                break;
            }
            start = leaf.index;
            rows.extend(search.matches(leaf).then(|| Row::new(leaf, &frame)));
        }
    }
    let choice =
        |name: &str, chosen: &str| Choice { name: name.to_owned(), is_selected: name == chosen };
    render(&ListPage {
        kinds: KINDS.iter().map(|kind| choice(kind, &search.kind)).collect(),
        clusters: frame
            .status
            .clusters
            .iter()
            .map(|it| choice(&it.name, &search.cluster))
            .collect(),
        frame,
        search,
        rows,
        searched: start..end,
    })
}

/// Reads all leaves of a short range.
async fn read(board: &Board, range: Range<u64>) -> Result<Vec<pb::Leaf>, PageError> {
    let (mut leaves, mut next) = (Vec::new(), range.start);
    while next < range.end {
        let request = pb::ListLeavesRequest {
            page_size: i32::try_from(range.end - next).unwrap_or(i32::MAX),
            from_index: next,
            view: pb::View::Full.into(),
            ..Default::default()
        };
        let before = next;
        for leaf in board.source.list_leaves(request).await?.leaves {
            if leaf.index == next && next < range.end {
                leaves.push(leaf);
                next += 1;
            }
        }
        if next == before {
            return Err(PageError::unavailable(format!(
                "the coordinator did not send entry {next}"
            )));
        }
    }
    Ok(leaves)
}

#[derive(Template)]
#[template(path = "entry.html")]
struct EntryPage {
    frame: Frame,
    row: Row,
    is_certified: bool,
    is_last: bool,
    text: String,
    decision: Option<DecisionAccount>,
}

/// Serves `/log/INDEX` as a page, or with the suffix `.json`, `.bin` or `.tlog-proof` as a file.
pub(super) async fn entry(
    State(board): State<Board>,
    Path(name): Path<String>,
) -> Result<Response, PageError> {
    let (index, suffix) = name.split_once('.').unwrap_or((name.as_str(), ""));
    let unknown = || {
        PageError::not_found(format!(
            "there is no entry {name}; use an index, alone or with .json, .bin or .tlog-proof"
        ))
    };
    let index: u64 = index.parse().map_err(|_| unknown())?;
    let text = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
    if suffix == "tlog-proof" {
        let request = pb::GetCertificateRequest { of: Some(Of::LeafIndex(index)), consistency: 0 };
        return Ok((text, board.source.get_certificate(request).await?.certificate).into_response());
    }
    let request = pb::GetLeafRequest { index, ..Default::default() };
    let leaf = board.source.get_leaf(request).await?.leaf.unwrap_or_default();
    match suffix {
        "" => Ok(Box::pin(page(&board, leaf)).await?.into_response()),
        "bin" => Ok((text, leaf.content).into_response()),
        "json" => Ok(Json(leaf).into_response()),
        _ => Err(unknown()),
    }
}

async fn page(board: &Board, leaf: pb::Leaf) -> Page {
    let frame = Frame::read(board, format!("Entry {}", leaf.index)).await?;
    let mut decision = None;
    if leaf.kind() == LeafKind::Decision
        && let Ok(Leaf::Decision(signed)) = Leaf::parse(&leaf.content)
    {
        let found = read_decision(board, signed.cluster.as_str(), signed.number.get()).await?;
        decision = Some(DecisionAccount::new(found, &frame));
    }
    render(&EntryPage {
        row: Row::new(&leaf, &frame),
        is_certified: leaf.certified,
        is_last: leaf.index.saturating_add(1) >= frame.status.log_size,
        text: String::from_utf8_lossy(&leaf.content).into_owned(),
        decision,
        frame,
    })
}
