//! The state of each agent's recovery drills, from its newest observation.

use askama::Template;
use axum::extract::State;
use quorate_attest::{agent_statement::Observe, drill::Standing, shell, signed::Signed};
use quorate_proto::names::last;
use quorate_proto::pb::v1 as pb;

use super::{
    Board,
    error::{Page, render},
    frame::Frame,
    source::PAGE_MAX,
    widgets::{Chip, Command, Facts, Tone, span},
};

#[derive(Template)]
#[template(path = "drills.html")]
struct DrillsPage {
    frame: Frame,
    drills: Vec<Drill>,
    run: Command,
}

struct Drill {
    cluster: String,
    agent: String,
    state: Chip,
    facts: Facts,
}

pub(super) async fn list(State(board): State<Board>) -> Page {
    let frame = Frame::read(&board, "Drills").await?;
    let mut request = pb::ListFactsRequest { page_size: PAGE_MAX, ..Default::default() };
    let mut drills = Vec::new();
    loop {
        let page = board.source.list_facts(request.clone()).await?;
        let observed = page.notes.iter().filter_map(|note| Signed::<Observe>::parse(note).ok());
        drills.extend(observed.filter_map(|signed| Drill::of(&signed.statement, frame.now_ms)));
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    drills.sort_by_key(|drill| drill.state.tone);
    let run = Command::new("On an agent's host", shell::quorate("drill run"));
    render(&DrillsPage { frame, drills, run })
}

impl Drill {
    fn of(observe: &Observe, now_ms: u64) -> Option<Self> {
        let standing = Standing::of(observe)?;
        let state = match standing.last {
            _ if standing.running => Chip::new(Tone::Busy, "running"),
            Some(newest) if !newest.passed => Chip::new(Tone::Bad, "failed"),
            _ if standing.due.is_some_and(|due| due.get() < now_ms) => {
                Chip::new(Tone::Warn, "overdue")
            }
            Some(_) => Chip::new(Tone::Good, "passed"),
            None => Chip::new(Tone::Quiet, "not run yet"),
        };
        let mut facts = Facts::default();
        if let Some(newest) = standing.last {
            let age = Some(newest.data_age.get()).filter(|age| *age > 0);
            facts = facts
                .time("Last drill", Some(newest.finished.into()), now_ms)
                .text("Recovery time", span(newest.recovery.get()))
                .text("Age of the backup", age.map(span).unwrap_or_default());
        }
        Some(Self {
            cluster: observe.cluster.to_string(),
            agent: last(observe.agent.as_str()).to_owned(),
            state,
            facts: facts.time("Next one due", standing.due.map(Into::into), now_ms),
        })
    }
}
