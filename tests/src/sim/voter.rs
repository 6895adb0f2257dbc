//! The two voters of a simulated agent: the product's, and a fake that approves almost anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use quorate_attest::id::ProposalId;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::vote::VoteChoice;
use quorate_node::config::Automation;
use quorate_node::control::Worker;
use quorate_node::journal::JournalHalt;
use quorate_node::playbook::Registry;
use quorate_node::probe::Reading;
use quorate_node::probe::detect::Settings;
use quorate_node::voter::monitor::{Monitor, Seen};
use quorate_node::voter::vote::Guard;
use quorate_proto::pb::v1 as pb;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::genesis::{MEMBERS, cluster};
use super::operator::known;
use super::party::Party;
use super::stage::{Phase, log_time};
use crate::statements::observation;

/// Between two observations of the fake.
const OBSERVE_EVERY: Duration = Duration::from_secs(4);

/// Builds the product's monitor, if the run uses it. With the shipped defaults it has the settings and
/// playbooks that `init` wrote. With parties it has no playbook, and proposes plain restarts.
#[must_use]
pub fn monitor(party: &Party, worker: &Worker) -> Option<Monitor> {
    let Some(shipped) = &party.stage.shipped else {
        return party.stage.cast.is_some().then(|| plain_monitor(party, worker));
    };
    let probe = &shipped.agent.probe;
    let freshness = u64::try_from(probe.freshness.as_millis()).expect("seconds");
    Some(Monitor {
        settings: Settings { failures: probe.failures, freshness: Span::from_millis(freshness) },
        interval: probe.interval,
        shelf: shipped.playbooks(),
        automation: shipped.agent.automation,
        ..plain_monitor(party, worker)
    })
}

fn plain_monitor(party: &Party, worker: &Worker) -> Monitor {
    let executor = &worker.executor;
    Monitor {
        name: executor.name.clone(),
        cluster: cluster(),
        member: worker.stopper.member.clone(),
        signer: Arc::clone(&executor.signer),
        guard: Guard::beside(&party.stage.genesis.agent_folder(&party.label).join("vote.pem")),
        journal: executor.journal.clone(),
        adapters: executor.adapters.clone(),
        quorum: Arc::clone(&executor.quorum),
        view: executor.view.clone(),
        standstill: worker.stopper.standstill.subscribe(),
        fenced: watch::channel(BTreeMap::new()).1,
        told: watch::Sender::new(None),
        clock: executor.clock.clone(),
        settings: Settings { failures: 2, freshness: Span::from_secs(15) },
        interval: Duration::from_millis(500),
        shelf: Registry::new(Vec::new()),
        automation: Automation::Restart,
    }
}

/// Runs the product's monitor on simulated probes, until the run is over.
pub async fn run(party: Party, monitor: Monitor) -> Result<(), JournalHalt> {
    let (seen, readings) = mpsc::channel(MEMBERS.len());
    let (clock, interval) = (monitor.clock.clone(), monitor.interval);
    let probing = async {
        while party.stage.phase() < Phase::Over {
            for line in &party.stage.genesis.charter.statement.member {
                let (member, reading) = (line.member.clone(), probe(&party, line.member.as_str()));
                drop(seen.send(Seen { member, reading, at: clock.now() }).await);
            }
            tokio::time::sleep(interval).await;
        }
    };
    tokio::select! {
        ended = monitor.run(readings, CancellationToken::new()) => ended,
        () = probing => Ok(()),
    }
}

/// Returns the member's true health, as the host of `party` can see it.
fn probe(party: &Party, member: &str) -> Reading {
    if party.stage.lost.borrow().contains(member) {
        Reading::Unreachable
    } else if party.stage.down.borrow().contains_key(member) {
        Reading::Down
    } else {
        Reading::Up
    }
}

/// Fakes the voting until the run is over. It approves what no real observer would, so that only the coordinators'
/// rules refuse it. Each vote follows from the label and the proposal, so it never equivocates.
pub async fn fake(party: Party) {
    let mut voted: BTreeSet<ProposalId> = BTreeSet::new();
    let mut observed: Option<Duration> = None;
    while party.stage.phase() < Phase::Over {
        party.rest(100, 500).await;
        let now = party.stage.now();
        if observed.is_none_or(|at| now >= at + OBSERVE_EVERY) {
            observed = Some(now);
            observe(&party).await;
        }
        let open: Vec<Proposal> =
            known(&party).into_iter().filter(|p| !voted.contains(&p.id())).collect();
        let Some(proposal) = open.first() else { continue };
        if party.vote(proposal, opinion(&party, &proposal.id())).await {
            voted.insert(proposal.id());
        }
    }
}

/// One in ten is against, and stays so.
fn opinion(party: &Party, id: &ProposalId) -> VoteChoice {
    let mark = id.to_string().bytes().chain(party.label.bytes()).map(u64::from).sum::<u64>();
    if mark.is_multiple_of(10) { VoteChoice::Reject } else { VoteChoice::Approve }
}

async fn observe(party: &Party) {
    let charter = &party.stage.charter().statement;
    let down = party.stage.down.borrow().clone();
    let fact = |member: &&str| {
        let word = match down.contains_key(*member) {
            false => "up",
            true if *member == party.label => "down",
            true => "unreachable",
        };
        Fact {
            key: "member".parse().expect("a fact"),
            value: member.parse().expect("a member"),
            extra: Some(word.parse().expect("a word")),
        }
    };
    let (now, facts) = (log_time(), MEMBERS.iter().map(fact).collect());
    let note = observation(party.signer(), charter, cluster(), now.get(), now, facts).to_bytes();
    drop(party.client.observe_everywhere(pb::ObserveRequest { note }).await);
}
