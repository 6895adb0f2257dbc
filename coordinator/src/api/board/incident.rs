//! The list of incidents, and the timeline of one.

use askama::Template;
use axum::extract::{Path, Query, State};
use quorate_proto::pb::v1 as pb;
use serde::Deserialize;

use super::{
    Board,
    cards::{DecisionRow, IncidentCard},
    error::{Page, PageError, render},
    frame::Frame,
    proposal,
    source::PAGE_MAX,
    timeline::Timeline,
};

/// The most decisions, and the most other proposals, on one timeline.
const SHOWN_MAX: usize = 40;

#[derive(Deserialize)]
pub(super) struct ListQuery {
    #[serde(default)]
    page: String,
}

#[derive(Template)]
#[template(path = "incidents.html")]
struct ListPage {
    frame: Frame,
    incidents: Vec<IncidentCard>,
    next_page: String,
    searched_from: u64,
}

#[derive(Template)]
#[template(path = "incident.html")]
struct IncidentPage {
    frame: Frame,
    card: IncidentCard,
    id: String,
    timeline: Timeline,
    decisions: Vec<DecisionRow>,
    is_shortened: bool,
}

pub(super) async fn list(State(board): State<Board>, Query(query): Query<ListQuery>) -> Page {
    let frame = Frame::read(&board, "Incidents").await?;
    let request = pb::ListIncidentsRequest { page_token: query.page, ..Default::default() };
    let listed = board.source.list_incidents(request).await?;
    render(&ListPage {
        incidents: listed.incidents.into_iter().map(|it| IncidentCard::new(it, &frame)).collect(),
        next_page: listed.next_page_token,
        searched_from: listed.searched_from,
        frame,
    })
}

/// A decision, or a proposal that is none with the time of its end.
enum Event {
    Decision(Box<pb::Decision>),
    Proposal(Box<pb::Proposal>, Option<quorate_proto::wkt::Timestamp>),
}

pub(super) async fn one(
    State(board): State<Board>,
    Path((cluster, id)): Path<(String, String)>,
) -> Page {
    let frame = Frame::read(&board, format!("Incident {id}")).await?;
    let incident = find(&board, &cluster, &id).await?;
    let mut decisions = Vec::new();
    for token in incident.tokens.iter().take(SHOWN_MAX) {
        let Some(Ok(number)) = token.split_once('.').map(|(_, it)| it.parse()) else { continue };
        decisions.push(proposal::read_decision(&board, &cluster, number).await?);
    }
    let mut events: Vec<_> =
        decisions.iter().map(|it| (it.leaf_index, Event::Decision(Box::new(it.clone())))).collect();
    let mut others = incident.proposals.clone();
    others.retain(|id| decisions.iter().all(|decision| decision.proposal_id != *id));
    for id in others.iter().take(SHOWN_MAX) {
        let other = proposal::read(&board, id).await?;
        if other.decision_number == 0 {
            let ended = proposal::ended(&board, &other).await?;
            let index = other.leaf_index.unwrap_or(u64::MAX);
            events.push((index, Event::Proposal(Box::new(other), ended)));
        }
    }
    events.sort_by_key(|(index, _)| *index);
    let mut timeline = Timeline::default();
    for (_, event) in events {
        match event {
            Event::Decision(decision) => timeline.decision(&decision, &frame),
            Event::Proposal(proposal, ended) => timeline.proposal(&proposal, ended, &frame),
        }
    }
    render(&IncidentPage {
        is_shortened: incident.tokens.len().max(others.len()) > SHOWN_MAX,
        card: IncidentCard::new(incident, &frame),
        decisions: decisions.into_iter().map(|it| DecisionRow::new(it, &frame)).collect(),
        id,
        timeline,
        frame,
    })
}

async fn find(board: &Board, cluster: &str, id: &str) -> Result<pb::Incident, PageError> {
    let mut request = pb::ListIncidentsRequest {
        page_size: PAGE_MAX,
        cluster: cluster.to_owned(),
        ..Default::default()
    };
    loop {
        let page = board.source.list_incidents(request.clone()).await?;
        if let Some(found) = page.incidents.into_iter().find(|incident| incident.id == id) {
            return Ok(found);
        }
        if page.next_page_token.is_empty() {
            return Err(PageError::not_found(format!(
                "no entry from {} on names the incident {id} of {cluster}; search the log for older ones",
                page.searched_from
            )));
        }
        request.page_token = page.next_page_token;
    }
}
