//! A storage node's readings, from the state of the one engine.
//!
//! The engine holds the data of all nodes and never deletes an object, so every node's position is the
//! engine's number of objects. A node that is stopped is therefore read like any other. The engine has no
//! history, and no disk to read: it keeps everything in memory.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::{Fork, Reading, Role};
use quorate_attest::remediation::Kind;
use quorate_member::peers::Peers;
use quorate_member::primitive::{MemberReader, Preflight};
use quorate_member::probe::Probe;
use quorate_member::site::Site;
use quorate_member::table::Table;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::QfsAdapter;
use super::state::{State, Status};

/// The age up to which a reading is reused: the engine counts all shards for each.
const REUSE: Duration = Duration::from_secs(5);

/// The agent's own node, with its last reading.
#[derive(Debug)]
pub(super) struct OwnNode {
    member: MemberId,
    probe: Option<Probe>,
    peers: Peers,
    last: watch::Sender<Option<(Instant, Result<Reading, String>)>>,
}

impl OwnNode {
    pub(super) fn of(site: &Site<'_>, table: &Table) -> Self {
        Self {
            member: site.member.clone(),
            probe: site.probe.own.clone(),
            peers: Peers::of(site, table),
            last: watch::Sender::new(None),
        }
    }

    /// Makes the next reading ask the engine.
    pub(super) fn forget(&self) {
        self.last.send_replace(None);
    }

    /// Adds the objects that the promotion of the finished replay keeps.
    pub(super) fn add_promotion(&self, state: &State, preflight: &mut Preflight) {
        let Some((replay, lacks)) = state.replay.as_ref().and_then(|it| Some((it, it.lacks?)))
        else {
            return;
        };
        // The replay is another history, which has all live objects but those that it lacks.
        let (live, shared) = ("live".parse().ok(), state.contents.objects().saturating_sub(lacks));
        let mut kept = Reading::at(Some(replay.replayed.max(shared)));
        kept.history = "replay".parse().ok();
        kept.forks.extend(live.clone().map(|live| Fork::new(live, shared)));
        (preflight.kept, preflight.replaces_data) = (Some(kept), true);
        // An agent's older reading may be of an engine that has crashed since.
        let peers = self.peers.others();
        for member in peers.iter().map(|(member, _)| member).chain([&self.member]) {
            let mut reading = reading_of(member, state);
            reading.history.clone_from(&live);
            reading.serving = state.halted.iter().any(|mode| mode == "writes").then_some(false);
            preflight.members.insert(member.clone(), reading);
        }
    }
}

fn reading_of(member: &MemberId, state: &State) -> Reading {
    let is_active = state.status(member.as_str()) == Some(Status::Active);
    let mut reading = Reading::at(Some(state.contents.objects()));
    (reading.role, reading.participating) = (Some(Role::NotApplicable), Some(is_active));
    reading.problem = (!is_active).then(|| state.standing(member.as_str()));
    reading
}

impl QfsAdapter {
    async fn read(&self, deadline: Duration) -> Result<Reading, String> {
        let own = &self.own;
        let (action, target) = (Kind::IsolateMember.as_str(), format!("member:{}", own.member));
        let input = json!({ "op": "probe", "action": action, "target": target, "params": [] });
        let is_up = async {
            let Some(probe) = &own.probe else { return true };
            probe.confirms_health(deadline).await
        };
        let (state, is_up) = tokio::join!(self.ask(&input, deadline), is_up);
        let state = state.and_then(|state| {
            if state.is_live() { Ok(state) } else { Err(format!("the engine is {}", state.engine)) }
        });
        let next = "start the engine, or check [adapter.qfs] command";
        let mut reading = reading_of(&own.member, &state.map_err(|why| format!("{why}; {next}"))?);
        if !is_up {
            reading.participating = Some(false);
            reading.problem = Some("the node fails its probe; start or isolate it".to_owned());
        }
        Ok(reading)
    }
}

#[quorate_macros::async_impl]
impl MemberReader for QfsAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let last = self.own.last.borrow().clone();
        if let Some((_, reading)) = last.filter(|(at, _)| at.elapsed() < REUSE) {
            return reading;
        }
        let reading = self.read(deadline).await;
        self.own.last.send_replace(Some((Instant::now(), reading.clone())));
        reading
    }
}
