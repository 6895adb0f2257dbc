//! The gRPC implementation of [`Quorum`].

mod own_party;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Claim, FactKind, Observe};
use quorate_attest::id::{ClusterId, Digest, MemberId, ProposalId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_attest::position::Position;
use quorate_attest::preflight::{Purpose, printable};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::ReadingNote;
use quorate_attest::reading::data::DataNote;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::Vote;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::PeerFact;
use quorate_proto::client::{CallError, CheckIns, Client, Route, late_vote_topic};
use quorate_proto::error_code::{ErrorCode, Retry};
use quorate_proto::pb::v1 as pb;
use quorate_proto::problem::Problem;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::quorum::{
    Asked, ClaimRefused, Claimed, Declined, Offered, OpenProposal, Quorum, Sightings, Stage, Taken,
    Unanswered,
};
use super::trust::View;

/// Most proposals of one cluster that may be open.
const PROPOSALS_MAX: i32 = 64;

/// Most late votes on one ban that are taken from one coordinator.
const LATE_VOTES_MAX: usize = 256;

/// How long is asked for what is asked again in a moment anyway.
const QUICK: Duration = Duration::from_secs(3);

/// The longest time since a coordinator last knew itself to be current, for its data to be acted on. It may be
/// partitioned from its peers but not from this agent.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The time that the other coordinators get to answer once a majority has.
const STRAGGLERS: Duration = Duration::from_millis(250);

/// Longest progress text of a check-in, in bytes.
const PROGRESS_BYTES_MAX: usize = 1_024;

/// All coordinators of one deployment.
#[derive(Clone)]
pub struct Link {
    client: Client,
    quick: Client,
    pub(crate) check_ins: CheckIns,
    /// The coordinators that are waiting for an inspection of this host.
    pub(crate) inspection_requests: Arc<watch::Sender<BTreeSet<u64>>>,
    /// The snapshot that each coordinator offers this agent.
    pub(crate) snapshot_offers: Arc<watch::Sender<BTreeMap<u64, pb::SnapshotOffer>>>,
    /// The number of submissions, by kind and by whether a coordinator accepted them.
    submitted: Arc<watch::Sender<BTreeMap<(&'static str, bool), u64>>>,
    /// The votes that a coordinator of this agent's party has not shown yet, newest first.
    unconfirmed_votes: Arc<watch::Sender<Vec<Signed<Vote>>>>,
}

impl Link {
    /// Creates a link over a client that knows all coordinators.
    #[must_use]
    pub fn new(client: Client) -> Self {
        let quick = client.clone().with_deadline(QUICK);
        let check_ins = CheckIns::new(client.clone());
        let (inspection_requests, snapshot_offers, submitted, unconfirmed_votes) =
            Default::default();
        Self {
            client,
            quick,
            check_ins,
            inspection_requests,
            snapshot_offers,
            submitted,
            unconfirmed_votes,
        }
    }

    /// Returns how many submissions of a kind were accepted, or were not.
    pub(crate) fn submitted(&self, kind: &'static str, is_accepted: bool) -> u64 {
        self.submitted.borrow().get(&(kind, is_accepted)).copied().unwrap_or(0)
    }

    fn count(&self, kind: &'static str, is_accepted: bool) {
        self.submitted.send_modify(|all| *all.entry((kind, is_accepted)).or_default() += 1);
    }

    /// Keeps every call away from coordinators that the verified charter does not list. A removed
    /// one could otherwise answer a claim or request a preflight. Runs until `view` closes.
    pub async fn follow_charter(self, mut view: watch::Receiver<View>) {
        loop {
            let listed: Option<Vec<u64>> =
                view.borrow_and_update().history().map(|log| log.charter().node_ids().collect());
            self.client.restrict(|id| listed.as_ref().is_none_or(|listed| listed.contains(&id)));
            if view.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) const fn client(&self) -> &Client {
        &self.client
    }

    /// Sets the state of the member's backups, which the check-ins carry.
    pub(crate) fn set_backups(&self, status: pb::BackupStatus) {
        self.check_ins.update(|next| next.backups.replace(status) != next.backups);
    }

    /// Sets the member's description, which the next check-in carries.
    pub(crate) fn set_description(&self, description: pb::MemberDescription) {
        self.check_ins.update(|next| {
            next.description = Some(description);
            false
        });
    }

    /// Sets the kinds and actions that this agent can execute, which the check-ins carry.
    pub(crate) fn set_kinds(&self, kinds: Vec<String>) {
        let kinds = pb::ExecutableKinds { kinds };
        self.check_ins.update(|next| next.executes.replace(kinds) != next.executes);
    }

    /// Sets the signed notes that the check-ins carry; a missing one is empty. News is sent at once.
    pub(crate) fn set_notes(&self, (position, reading): (Vec<u8>, Vec<u8>), is_news: bool) {
        self.check_ins.update(|next| {
            next.check_in.get_or_insert_default().position = position;
            next.reading = reading;
            is_news
        });
    }

    /// Notes the answer of coordinator `from` to a check-in, and returns the preflights that it asks for.
    pub(crate) fn take_answer(
        &self,
        from: u64,
        answer: Result<pb::CheckInResponse, CallError>,
    ) -> Vec<(Proposal, Purpose)> {
        let answer = answer.inspect_err(|error| tracing::debug!(from, %error, "a check-in failed"));
        let answer = answer.unwrap_or_default();
        let task = |task: &pb::PreflightTask| {
            let proposal = Proposal::parse(std::str::from_utf8(&task.proposal).ok()?).ok()?;
            Some((proposal, if task.dry_run { Purpose::DryRun } else { Purpose::Opened }))
        };
        self.inspection_requests.send_if_modified(|waiting| match answer.inspect {
            true => waiting.insert(from),
            false => waiting.remove(&from),
        });
        self.snapshot_offers.send_if_modified(|offers| match &answer.snapshot {
            Some(offer) => offers.insert(from, offer.clone()).as_ref() != Some(offer),
            None => offers.remove(&from).is_some(),
        });
        answer.tasks.iter().filter_map(task).collect()
    }

    /// Submits an inspection to one coordinator, which asks again if it does not arrive.
    pub(crate) async fn submit_inspection(&self, to: u64, request: pb::SubmitInspectionRequest) {
        if let Err(error) = self.quick.submit_inspection(Route::Only(to), request).await {
            tracing::debug!(to, %error, "an inspection was not accepted");
        }
    }

    /// Submits a signed preflight to one coordinator, or to the leader.
    pub(crate) async fn submit_preflight(
        &self,
        to: Option<u64>,
        preflight: Vec<u8>,
    ) -> Result<(), Asked> {
        let (route, request) =
            (to.map_or(Route::Leader, Route::Only), pb::SubmitPreflightRequest { preflight });
        self.client.submit_preflight(route, request).await.map(drop).map_err(asked)
    }

    /// Refuses an answer from a coordinator that is behind, and asks another one next time.
    fn current(&self, read: Option<pb::ReadState>) -> Result<(), Asked> {
        let Some(read) = read else { return Err(unreadable("the age of the answer")) };
        let age = read.age.and_then(|age| Duration::try_from(age).ok()).unwrap_or(Duration::MAX);
        if age <= AGE_MAX {
            return Ok(());
        }
        self.quick.avoid(read.coordinator_id);
        let why = if age.as_secs() < i64::MAX.unsigned_abs() {
            format!("coordinator {} is behind by {age:?}", read.coordinator_id)
        } else {
            format!("coordinator {} has not been current since its start", read.coordinator_id)
        };
        Err(Asked::Unanswered(Unanswered { why }))
    }
}

/// Collects the successful answers to `calls`. Given their number so far, `patience` says how long
/// to wait for the next one. Calls that take longer stay in the set.
async fn gather<T: 'static>(
    calls: &mut JoinSet<Result<T, CallError>>,
    patience: impl Fn(usize) -> Duration,
) -> Vec<T> {
    let mut answers = Vec::new();
    while let Ok(Some(joined)) =
        tokio::time::timeout(patience(answers.len()), calls.join_next()).await
    {
        match joined {
            Ok(Ok(answer)) => answers.push(answer),
            Ok(Err(error)) => tracing::debug!(%error, "a call to a coordinator failed"),
            Err(error) => tracing::debug!(%error, "a call to a coordinator was lost"),
        }
    }
    answers
}

impl fmt::Debug for Link {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.client.endpoints()).finish()
    }
}

/// Classifies an error: temporary ones and missing responses are retried, and all others are final.
fn asked(error: CallError) -> Asked {
    match error.problem().filter(|problem| problem.code().retry() == Retry::Never) {
        Some(problem) => Asked::Declined(Declined {
            reason: problem.code().reason().to_owned(),
            message: problem.message().to_owned(),
        }),
        None => Asked::Unanswered(Unanswered { why: error.to_string() }),
    }
}

fn claimed(answer: Result<pb::ClaimResponse, CallError>) -> Result<Claimed, ClaimRefused> {
    match answer {
        Ok(answer) if answer.fresh => Ok(Claimed::Fresh),
        Ok(answer) => match answer.by.parse() {
            Ok(by) => Ok(Claimed::Held { by }),
            Err(_) => Err(unreadable("who holds the claim").into()),
        },
        Err(error) => match error.problem() {
            Some(problem) if problem.code() == ErrorCode::JournalRolledBack => {
                Err(ClaimRefused::RolledBack { message: problem.message().to_owned() })
            }
            Some(_) | None => Err(asked(error).into()),
        },
    }
}

/// A lack of space affects every record and is retried. An unknown decision affects only this record, so it counts as a
/// response.
fn untaken(error: CallError) -> Asked {
    match error.problem().map(Problem::code) {
        Some(ErrorCode::StoreQuota) => Asked::Unanswered(Unanswered { why: error.to_string() }),
        Some(_) | None => asked(error),
    }
}

fn unreadable(what: &str) -> Asked {
    Asked::Unanswered(Unanswered { why: format!("{what} cannot be read") })
}

#[quorate_macros::async_impl]
impl Quorum for Link {
    async fn certificate(
        &self,
        cluster: &ClusterId,
        number: DecisionNumber,
    ) -> Result<Offered, Asked> {
        let decision = pb::DecisionRef { cluster: cluster.to_string(), number: number.get() };
        // Stale is fine: the certificate proves itself.
        let request = pb::GetCertificateRequest {
            of: Some(pb::get_certificate_request::Of::Decision(decision)),
            consistency: pb::Consistency::Stale.into(),
        };
        let answer = self.client.get_certificate(request).await.map_err(asked)?;
        let by = answer.read.map_or(0, |read| read.coordinator_id);
        Ok(Offered { bytes: answer.certificate, by })
    }

    fn avoid(&self, coordinator: u64) {
        self.client.avoid(coordinator);
    }

    async fn claim(&self, claim: &Signed<Claim>) -> Result<Claimed, ClaimRefused> {
        let request = pb::ClaimRequest { note: claim.to_bytes(), request_id: String::new() };
        claimed(self.client.claim(request).await)
    }

    async fn claim_everywhere(
        &self,
        claim: &Signed<Claim>,
    ) -> BTreeMap<u64, Result<Claimed, ClaimRefused>> {
        let request = pb::ClaimRequest { note: claim.to_bytes(), request_id: String::new() };
        let answers = self.quick.claim_everywhere(request).await;
        answers.into_iter().map(|(id, answer)| (id, claimed(answer))).collect()
    }

    async fn report(&self, note: &[u8]) -> Result<(), Asked> {
        let request = pb::ReportRequest { note: note.to_vec(), request_id: String::new() };
        let answer = self.client.report(request).await;
        self.count("report", answer.is_ok());
        answer.map(drop).map_err(asked)
    }

    async fn report_everywhere(&self, note: &[u8]) {
        let request = pb::ReportRequest { note: note.to_vec(), request_id: String::new() };
        for (id, answer) in self.quick.report_everywhere(request).await {
            if let Err(error) = answer {
                tracing::debug!(coordinator = id, %error, "coordinator did not accept a report");
            }
        }
    }

    async fn observe(&self, observe: &Signed<Observe>) -> Taken {
        let request = pb::ObserveRequest { note: observe.to_bytes() };
        let mut calls = JoinSet::new();
        let asked = self.coordinators();
        for id in asked.iter().copied() {
            let (client, request) = (self.quick.clone(), request.clone());
            calls.spawn(async move { client.observe_at(id, request).await });
        }
        // The next observation waits for this one, so a lost host must not delay it. A release counts every answer.
        let needed =
            if observe.statement.withdraws_stop() { calls.len() } else { calls.len() / 2 + 1 };
        let patience = |held: usize| if held < needed { Duration::MAX } else { STRAGGLERS };
        // After a recovery that majority never answers, and the grace begins with the next observation.
        let removal = async {
            while asked.iter().all(|id| self.client.listed().any(|listed| listed == *id)) {
                tokio::time::sleep(STRAGGLERS).await;
            }
        };
        let answers = tokio::select! {
            biased;
            answers = gather(&mut calls, patience) => answers,
            () = removal => Vec::new(),
        };
        let replicated = answers.iter().filter(|answer| answer.replicated).count();
        let taken = Taken { held: answers.len(), replicated };
        // A slow coordinator must still get it, because each checks observations before it cosigns.
        calls.detach_all();
        self.count("observation", taken.held > 0);
        taken
    }

    async fn log_sizes(&self) -> BTreeMap<u64, u64> {
        let answers = self.quick.status_everywhere().await;
        let sizes = answers.into_iter().filter_map(|(id, answer)| {
            let status = answer.ok()?;
            self.current(status.read).ok()?;
            Some((id, status.log_size))
        });
        sizes.collect()
    }

    fn coordinators(&self) -> Vec<u64> {
        self.client.listed().collect()
    }

    async fn put_record(&self, coordinator: u64, record: &[u8]) -> Result<(), Asked> {
        let answer = self.quick.put_record(coordinator, record.to_vec()).await;
        answer.map(drop).map_err(untaken)
    }

    async fn evidence(&self, digest: &Digest) -> Option<Vec<u8>> {
        let answer = self.quick.get_evidence(digest).await;
        answer.inspect_err(|error| tracing::debug!(%digest, %error, "no evidence")).ok()
    }

    async fn approvals(&self, proposal: &ProposalId) -> Option<Signed<Vote>> {
        let request = pb::GetProposalRequest {
            id: proposal.to_string(),
            consistency: pb::Consistency::Stale.into(),
            view: pb::View::Full.into(),
        };
        Signed::parse(&self.quick.get_proposal(request).await.ok()?.proposal?.approve_note).ok()
    }

    async fn late_votes(&self, ban: &ProposalId) -> Vec<Signed<Vote>> {
        let topic = late_vote_topic(ban);
        let read = |id| tokio::time::timeout(QUICK, self.quick.read_letters(id, &topic));
        let answers = futures::future::join_all(self.coordinators().into_iter().map(read)).await;
        let letters = answers.into_iter().filter_map(|answer| answer.ok()?.ok());
        // A dishonest coordinator could otherwise keep this host verifying.
        let letters = letters.flat_map(|letters| letters.into_iter().take(LATE_VOTES_MAX));
        letters.filter_map(|letter| Signed::parse(&letter.body).ok()).collect()
    }

    async fn submit_evidence(
        &self,
        cluster: &ClusterId,
        target: &Word,
        evidence: &[u8],
        reason: &str,
    ) -> Result<ProposalId, Asked> {
        let request = pb::SubmitEvidenceRequest {
            cluster: cluster.to_string(),
            target: target.to_string(),
            evidence: evidence.to_vec(),
            ttl: None,
            reason: reason.to_owned(),
        };
        let answer = self.client.submit_evidence(request).await;
        self.count("proposal", answer.is_ok());
        let id = answer.map_err(asked)?.proposal.and_then(|proposal| proposal.id.parse().ok());
        id.ok_or_else(|| unreadable("the proposal's id"))
    }

    async fn vote(&self, vote: &Signed<Vote>) -> Result<(), Asked> {
        self.expect_confirmation(vote);
        let request = pb::SubmitVoteRequest {
            note: vote.to_bytes(),
            view: pb::View::Basic.into(),
            ..pb::SubmitVoteRequest::default()
        };
        let answer = self.client.submit_vote(request).await;
        self.count("vote", answer.is_ok());
        answer.map(drop).map_err(asked)
    }

    async fn open(&self, proposal: &Proposal) -> Result<ProposalId, Asked> {
        let text = proposal.text().into_bytes();
        let request = pb::OpenProposalRequest { text, ..pb::OpenProposalRequest::default() };
        let answer = self.client.open_proposal(request).await;
        self.count("proposal", answer.is_ok());
        let answer = answer.map_err(asked)?;
        let id = answer.proposal.and_then(|proposal| proposal.id.parse().ok());
        id.ok_or_else(|| unreadable("the proposal's id"))
    }

    async fn proposals(&self, cluster: &ClusterId) -> Result<Vec<OpenProposal>, Asked> {
        let states = [pb::ProposalState::Open, pb::ProposalState::Approved];
        let mut request = pb::ListProposalsRequest {
            page_size: PROPOSALS_MAX,
            cluster: cluster.to_string(),
            states: states.map(Into::into).to_vec(),
            consistency: pb::Consistency::Stale.into(),
            view: pb::View::Full.into(),
            ..pb::ListProposalsRequest::default()
        };
        let (mut open, mut ids) = (Vec::new(), std::collections::BTreeSet::new());
        // Long proposals fill a page by bytes. Each page has at least one.
        for _ in 0..PROPOSALS_MAX {
            let answer = self.quick.list_proposals(request.clone()).await.map_err(asked)?;
            self.current(answer.read)?;
            let new = answer.proposals.iter().filter(|shown| ids.insert(shown.id.clone()));
            // One that cannot be read, or whose id is not the digest of its text, gets no vote.
            open.extend(new.filter_map(open_proposal));
            if answer.next_page_token.is_empty() {
                break;
            }
            request.page_token = answer.next_page_token;
        }
        Ok(open)
    }

    fn is_quiet(&self) -> bool {
        self.check_ins.is_quiet()
    }

    async fn sightings(
        &self,
        cluster: &ClusterId,
        members: &[MemberId],
    ) -> Result<Sightings, Asked> {
        let request = pb::ListFactsRequest {
            cluster: cluster.to_string(),
            about: members.iter().map(ToString::to_string).collect(),
            consistency: pb::Consistency::Stale.into(),
            ..pb::ListFactsRequest::default()
        };
        let answer = self.quick.list_facts(request).await.map_err(asked)?;
        self.current(answer.read)?;
        let unstarted = answer.facts.iter().filter(|fact| fact.key == FactKind::Unstarted);
        let spared = answer.facts.iter().filter(|fact| fact.key == FactKind::NoRestart);
        let names =
            |fact: &pb::Fact| Some((fact.agent.parse().ok()?, fact.values.first()?.parse().ok()?));
        let reporters: BTreeSet<&str> = answer.facts.iter().map(|it| it.agent.as_str()).collect();
        Ok(Sightings {
            facts: answer.facts.iter().filter_map(peer_fact).collect(),
            unstarted: unstarted.filter_map(names).collect(),
            spared: spared.filter_map(names).collect(),
            reporters: Some(reporters.into_iter().filter_map(|name| name.parse().ok()).collect()),
        })
    }

    async fn observations(
        &self,
        cluster: &ClusterId,
        key: &str,
    ) -> Result<Vec<Signed<Observe>>, Asked> {
        let whole = pb::ListFactsRequest {
            cluster: cluster.to_string(),
            consistency: pb::Consistency::Stale.into(),
            ..pb::ListFactsRequest::default()
        };
        // With `about`, the answer omits the notes and most facts, which keeps an idle poll short.
        let short = pb::ListFactsRequest { about: vec!["-".to_owned()], ..whole.clone() };
        let answer = self.quick.list_facts(short).await.map_err(asked)?;
        self.current(answer.read)?;
        if !answer.facts.iter().any(|fact| fact.key == key) {
            return Ok(Vec::new());
        }
        let notes = self.quick.list_facts(whole).await.map_err(asked)?.notes;
        Ok(notes.iter().filter_map(|note| Signed::parse(note).ok()).collect())
    }

    /// Asks every coordinator and needs a majority, so that a restarted or Byzantine one hides nothing.
    async fn readings(
        &self,
        cluster: &ClusterId,
    ) -> Result<(Vec<Signed<ReadingNote>>, Vec<Signed<Position>>), Asked> {
        let mut calls = JoinSet::new();
        for id in self.coordinators() {
            let client = self.quick.clone();
            let request = pb::ListReadingsRequest { cluster: cluster.to_string() };
            calls.spawn(async move { client.list_readings(Route::Only(id), request).await });
        }
        let majority = calls.len() / 2 + 1;
        let patience = |answered: usize| if answered < majority { QUICK * 2 } else { STRAGGLERS };
        let answers = gather(&mut calls, patience).await;
        if answers.len() < majority {
            let why = format!("{} listed readings, and {majority} are needed", answers.len());
            return Err(Unanswered { why }.into());
        }
        let readings = answers.iter().flat_map(|answer| &answer.readings);
        let positions = answers.iter().flat_map(|answer| &answer.positions);
        Ok((
            readings.filter_map(|note| Signed::parse(note).ok()).collect(),
            positions.filter_map(|note| Signed::parse(note).ok()).collect(),
        ))
    }

    async fn data_notes(
        &self,
        cluster: &ClusterId,
        own: Option<&Signed<DataNote>>,
    ) -> Result<Vec<Signed<DataNote>>, Asked> {
        let (mut calls, own) = (JoinSet::new(), own.map(Signed::to_bytes).unwrap_or_default());
        for id in self.coordinators() {
            let (client, cluster, own) = (self.quick.clone(), cluster.to_string(), own.clone());
            calls.spawn(async move { client.data_notes(Route::Only(id), &cluster, own).await });
        }
        let majority = calls.len() / 2 + 1;
        let patience = |answered: usize| match answered {
            0 => QUICK * 2,
            some if some < majority => STRAGGLERS * 4,
            _ => STRAGGLERS,
        };
        let answers = gather(&mut calls, patience).await;
        if answers.is_empty() {
            return Err(Unanswered { why: "no coordinator listed the marks".to_owned() }.into());
        }
        Ok(answers.concat())
    }

    fn explain(&self, number: DecisionNumber, detail: &str) {
        let detail = printable(detail, PROGRESS_BYTES_MAX);
        self.check_ins.update(|next| {
            let progress = &mut next.check_in.get_or_insert_default().progress;
            progress.replace(pb::Progress { number: number.get(), detail }) != *progress
        });
    }
}

fn open_proposal(wire: &pb::Proposal) -> Option<OpenProposal> {
    let text = std::str::from_utf8(&wire.text).ok()?;
    let proposal = Proposal::parse(text).ok()?;
    let stage = match wire.state() {
        pb::ProposalState::Open => Stage::Voting,
        pb::ProposalState::Approved => Stage::Approved,
        pb::ProposalState::Unspecified
        | pb::ProposalState::Decided
        | pb::ProposalState::Rejected
        | pb::ProposalState::Vetoed
        | pb::ProposalState::Withdrawn
        | pb::ProposalState::Expired
        | pb::ProposalState::Superseded
        | pb::ProposalState::EpochEnded => return None,
    };
    (proposal.id().to_string() == wire.id).then_some(OpenProposal { proposal, stage })
}

/// Reads a `member` fact; `None` for any other fact.
#[must_use]
pub fn peer_fact(wire: &pb::Fact) -> Option<PeerFact> {
    if wire.key != FactKind::Member {
        return None;
    }
    let [member, word] = wire.values.as_slice() else { return None };
    let reading = [Reading::Up, Reading::Down, Reading::Unreachable]
        .into_iter()
        .find(|reading| reading.word() == word)?;
    Some(PeerFact {
        agent: wire.agent.parse().ok()?,
        member: member.parse().ok()?,
        reading,
        observed: LogTime::try_from(wire.observed?).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn gathering_waits_for_a_slow_majority_but_not_for_a_lost_host() {
        let mut calls = JoinSet::new();
        calls.spawn(async {
            Err(CallError::Refused(Problem::new(ErrorCode::StoreQuota, "no").into()))
        });
        for seconds in [0, 30, 60] {
            calls.spawn(async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(seconds)
            });
        }
        let patience = |held: usize| if held < 2 { Duration::MAX } else { STRAGGLERS };
        assert_eq!(gather(&mut calls, patience).await, [0, 30]);
        assert_eq!(calls.len(), 1, "the late call must go on");
    }

    #[test]
    fn an_unknown_decision_is_a_rejection_but_a_full_store_is_retried() {
        let of = |code| untaken(CallError::Refused(Problem::new(code, "no").into()));
        let unknown = of(ErrorCode::UnknownDecision);
        assert!(
            matches!(&unknown, Asked::Declined(why) if why.reason == "UNKNOWN_DECISION"),
            "{unknown:?}"
        );
        assert!(matches!(of(ErrorCode::StoreQuota), Asked::Unanswered(_)));
    }
}
