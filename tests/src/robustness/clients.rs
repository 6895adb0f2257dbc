//! Clients that keep working through all faults, and record their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName};
use quorate_attest::merkle::Hash;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1::watch_log_response::Event;
use quorate_proto::pb::v1::{
    Consistency, DecisionState, ListLeavesRequest, ProposalState, VetoProposalRequest, View,
    WatchLogRequest,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::record::{Call, Operation, Record};
use crate::client::{Draft, Party};
use crate::history::{Act, Answer};
use crate::statements;

/// How long one call may take: shorter than a fault, so that some answers are never known.
const CALL_WITHIN: Duration = Duration::from_secs(3);
/// How long a client waits for what becomes of one proposal.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(4);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(40);
/// Between two reads of the whole log.
const READ_EVERY: Duration = Duration::from_millis(150);

/// The state that all clients share.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub struct Context {
    pub operators: Vec<Party>,
    pub charter: Charter,
    pub cluster: ClusterId,
    /// The agents.
    pub executors: Vec<KeyName>,
    /// The origin of all recorded times.
    pub start: Instant,
}

/// Clients at work.
#[derive(Debug)]
pub struct Clients {
    stop: CancellationToken,
    working: JoinSet<Record>,
    good: Arc<AtomicUsize>,
}

impl Clients {
    /// Starts the clients: two that get proposals executed, one for each proposer that withdraws its own, one reader,
    /// one watcher, and one for each coordinator's heads.
    ///
    /// The first operator only votes, and is left to make the run's last proposal: calls that time out leave proposals
    /// open, and a proposer may have only a few.
    #[must_use]
    pub fn start(mut context: Context) -> Self {
        for operator in &mut context.operators {
            operator.client = operator.client.clone().with_deadline(CALL_WITHIN);
        }
        let (context, stop) = (Arc::new(context), CancellationToken::new());
        let (mut working, good) = (JoinSet::new(), Arc::default());
        let record = Record::new(context.start, Arc::clone(&good));
        for own in 1..3 {
            working.spawn(proposes(Arc::clone(&context), own, record.clone(), stop.clone()));
        }
        for own in 1..context.operators.len() {
            working.spawn(withdraws(Arc::clone(&context), own, record.clone(), stop.clone()));
        }
        working.spawn(reads(Arc::clone(&context), record.clone(), stop.clone()));
        for id in context.charter.node_ids() {
            working.spawn(looks(Arc::clone(&context), id, record.clone(), stop.clone()));
        }
        working.spawn(watches(context, record, stop.clone()));
        Self { stop, working, good }
    }

    /// How many operations were acknowledged so far.
    #[must_use]
    pub fn good(&self) -> usize {
        self.good.load(Ordering::Relaxed)
    }

    /// Waits for their current calls, and returns all recorded operations.
    pub async fn end(self) -> Vec<Operation> {
        self.stop.cancel();
        let records = self.working.join_all().await;
        records.into_iter().flat_map(|record| record.operations).collect()
    }
}

impl Context {
    /// Every third is for operators alone; on the others the observers vote by themselves.
    fn draft(&self, own: usize, nth: usize) -> Proposal {
        let kind = if nth.is_multiple_of(3) { Kind::Halt } else { Kind::SetLimits };
        let target = format!("service:s{own}-{nth}");
        let executors = [self.executors[(own + nth) % self.executors.len()].clone()];
        let draft = Draft { kind, target: &target, executors: &executors };
        self.operators[own].draft(&self.charter, &self.cluster, &draft)
    }

    async fn open(&self, own: usize, proposal: &Proposal, record: &mut Record) -> Answer {
        let begun = record.now();
        let answered = self.operators[own].open_proposal(proposal).await;
        record.note(begun, Act::Open(proposal.id()), &answered);
        crate::history::answer_of(&answered)
    }

    async fn vote(&self, voter: &Party, proposal: &Proposal, mut record: Record) -> Record {
        let begun = record.now();
        let answered = voter.vote(proposal, VoteChoice::Approve).await;
        let (id, name) = (proposal.id(), voter.name.clone());
        let vote = Act::Vote { proposal: id, voter: name, verdict: VoteChoice::Approve };
        record.note(begun, vote, &answered);
        if let Some(decision) = answered.ok().and_then(|answer| answer.decision) {
            let (number, leaf) = (decision.number, decision.leaf_index);
            record.saw(begun, Call::Act(Act::Decide { proposal: id, number, leaf }));
        }
        record
    }

    /// Looks until the proposal is decided and its outcome known, for as long as a client would.
    async fn follow(&self, own: usize, proposal: &Proposal, record: &mut Record) {
        let (party, id) = (&self.operators[own], proposal.id());
        let end = Instant::now() + FOLLOW_TIMEOUT;
        let mut decided = None;
        while Instant::now() < end {
            let begun = record.now();
            let Some(number) = decided else {
                let found = party.proposal(&id).await.ok().flatten();
                let found = found.filter(|found| found.state() == ProposalState::Decided);
                decided = found.map(|found| found.decision_number);
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            if let Ok(decision) = party.decision(&self.cluster, number).await {
                let leaf = decision.leaf_index;
                record.saw(begun, Call::Act(Act::Decide { proposal: id, number, leaf }));
                if is_over(decision.state()) {
                    record.saw(begun, Call::Act(Act::Outcome { number }));
                    return;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Every executor has reported.
fn is_over(state: DecisionState) -> bool {
    [
        DecisionState::Effective,
        DecisionState::Ineffective,
        DecisionState::Harmful,
        DecisionState::None,
    ]
    .contains(&state)
}

async fn proposes(
    context: Arc<Context>,
    own: usize,
    mut record: Record,
    stop: CancellationToken,
) -> Record {
    for nth in 0.. {
        if stop.is_cancelled() {
            break;
        }
        let proposal = context.draft(own, nth);
        // Retry after an unknown result; the same text is the same proposal.
        if context.open(own, &proposal, &mut record).await != Answer::Ok
            && context.open(own, &proposal, &mut record).await != Answer::Ok
        {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        if proposal.kind == Kind::Halt {
            let votes = context
                .operators
                .iter()
                .map(|voter| context.vote(voter, &proposal, record.empty()));
            for voted in join_all(votes).await {
                record.operations.extend(voted.operations);
            }
        }
        context.follow(own, &proposal, &mut record).await;
    }
    record
}

/// Opens and withdraws in quick succession: many entries for the log.
async fn withdraws(
    context: Arc<Context>,
    own: usize,
    mut record: Record,
    stop: CancellationToken,
) -> Record {
    for nth in 0.. {
        if stop.is_cancelled() {
            break;
        }
        let proposal = context.draft(own, 3 * nth);
        if context.open(own, &proposal, &mut record).await == Answer::Fail {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let party = &context.operators[own];
        let note = statements::veto(party.signer(), &proposal, "it was a mistake").to_bytes();
        let begun = record.now();
        let answered =
            party.client.veto_proposal(VetoProposalRequest { note, ..Default::default() }).await;
        // One that a coordinator only holds for its own signature has ended nothing yet.
        if !answered.as_ref().is_ok_and(|veto| veto.proposal.is_none()) {
            record.note(begun, Act::Veto(proposal.id()), &answered);
        }
    }
    record
}

async fn reads(context: Arc<Context>, mut record: Record, stop: CancellationToken) -> Record {
    while !stop.is_cancelled() {
        let begun = record.now();
        if let Some(leaves) = whole_log(&context.operators[0]).await {
            record.saw(begun, Call::Read(leaves));
        }
        tokio::time::sleep(READ_EVERY).await;
    }
    record
}

/// Every page of it, each linearizable.
async fn whole_log(party: &Party) -> Option<Vec<Hash>> {
    let mut leaves = Vec::new();
    let consistency = Consistency::Linearizable.into();
    let mut request = ListLeavesRequest { page_size: 1_000, consistency, ..Default::default() };
    loop {
        let page = party.client.list_leaves(request.clone()).await.ok()?;
        leaves.extend(page.leaves.iter().map(|leaf| hash(&leaf.hash)));
        if page.next_page_token.is_empty() {
            return Some(leaves);
        }
        request.page_token = page.next_page_token;
    }
}

fn hash(bytes: &[u8]) -> Hash {
    Hash::from_bytes(bytes.try_into().expect("a hash has 32 bytes"))
}

async fn watches(context: Arc<Context>, mut record: Record, stop: CancellationToken) -> Record {
    let begun = record.now();
    let mut leaves = Vec::new();
    let request = WatchLogRequest { from_index: 0, view: View::Basic.into() };
    let mut watch = context.operators[1].client.watch(request);
    loop {
        let event = tokio::select! {
            () = stop.cancelled() => break,
            event = watch.next() => event,
        };
        // An error is a pause: the watch goes on where it was.
        if let Some(Event::Leaf(leaf)) = event.ok().and_then(|event| event.event) {
            leaves.push((leaf.index, hash(&leaf.hash)));
        }
    }
    record.saw(begun, Call::Watch(leaves));
    record
}

/// Polls a single coordinator, so that differing heads are both seen.
async fn looks(
    context: Arc<Context>,
    id: u64,
    mut record: Record,
    stop: CancellationToken,
) -> Record {
    let begun = record.now();
    let mut heads = BTreeSet::new();
    while !stop.is_cancelled() {
        let status = context.operators[0].client.status_of(id, false).await;
        heads.extend(status.ok().and_then(|status| status.head).map(|head| head.note));
        tokio::time::sleep(READ_EVERY).await;
    }
    record.saw(begun, Call::Heads(heads));
    record
}
