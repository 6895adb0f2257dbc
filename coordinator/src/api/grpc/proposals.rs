//! The `Proposals` service: build, open, get, list, watch and veto.

use prost::Message as _;
use quorate_attest::{
    id::ProposalId,
    ladder::Rung,
    proposal::Proposal,
    remediation::Kind,
    run::{Run, host_of},
    signed::Signed,
    text::Statement as _,
    vote::Veto,
};
use quorate_core::{Body, Machine, Novelty, Outcome};
use quorate_proto::{
    error_code::ErrorCode,
    page::Page,
    pb::v1::{
        self as pb, BuildProposalRequest, BuildProposalResponse, GetProposalRequest,
        GetProposalResponse, ListProposalsRequest, ListProposalsResponse, OpenProposalRequest,
        OpenProposalResponse, ProposalState, VetoProposalRequest, VetoProposalResponse, View,
        WatchProposalsRequest, WatchProposalsResponse, proposals_server::Proposals,
    },
    problem::Problem,
};
use quorate_store::LeavesView;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{
    Context, caller, filter::check_values, leaves, log::known_view, off_runtime, own_text, parse,
    show, size_limit::Room, watch,
};
use crate::replica::{error::malformed, verify};

/// A proposal's text is at most this long.
pub(crate) const TEXT_BYTES_MAX: usize = Proposal::BYTES_MAX;

/// The position after a page of proposals.
enum Cursor {
    Open(ProposalId),
    Leaf(u64),
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Proposals for Context {
    async fn build_proposal(
        &self,
        request: Request<BuildProposalRequest>,
    ) -> Result<Response<BuildProposalResponse>, Status> {
        let proposer = caller(&request)?.key_name();
        let request = request.into_inner();
        // A text that fits needs a request of about its own size.
        if request.encoded_len() > 2 * TEXT_BYTES_MAX {
            return Err(malformed("params", format!("a text has at most {TEXT_BYTES_MAX} bytes")));
        }
        self.handle.current().await?;
        let in_force = verify::in_force(&self.handle)?;
        let draft = request.draft(&in_force.charter).map_err(|no| *no)?;
        let proposal = self.build(draft, &in_force.charter, proposer).await?;
        let proposal = Some(show::proposal_text(&proposal, true));
        Ok(Response::new(BuildProposalResponse { proposal }))
    }

    async fn open_proposal(
        &self,
        request: Request<OpenProposalRequest>,
    ) -> Result<Response<OpenProposalResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let proposal = read_text(&request.text)?;
        own_text(&caller, &proposal.proposer)?;
        if let Some(in_force) = self.handle.in_force()
            && proposal.origin != in_force.charter.origin
        {
            return Err(verify::wrong_origin(&proposal.origin, &in_force.charter.origin).into());
        }
        // An abandon and a start pass the quota. The member may have crashed on the same full disk.
        let is_start =
            self.handle.in_force().is_some_and(|it| it.charter.starts_crashed(&proposal));
        if proposal.kind != Kind::Abandon && !is_start {
            self.store.admit_new().map_err(|problem| Status::from(*problem))?;
        }
        self.expect(request.expect, Some(proposal.cluster.clone())).await?;
        let body = Body::Open(proposal.clone());
        if let Some(problem) = self.lacks_executor(&proposal) {
            // A refusal by the rules goes first: no adapter would lift it.
            self.consider(body).await?;
            return Err(problem.into());
        }
        let (outcome, applied_index) = if request.validate_only {
            (self.consider(body).await?, 0)
        } else {
            let (outcome, written) = self.write(body, &caller, &request.request_id).await?;
            (outcome, written.index)
        };
        let Outcome::Opened { proposal: id, novelty, standing } = outcome else {
            return Err(Status::internal("unexpected outcome for a new proposal"));
        };
        let now = self.now();
        let validate_only = request.validate_only;
        let asked = proposal.clone();
        let answering = self.answering(&asked.cluster).await?;
        let (shown, assessment) = self.machine(move |machine| {
            let mut assessment = show::assessment(machine, &asked, &standing, now);
            assessment.answering = answering;
            let shown = match machine.state().open().get(&id) {
                Some(open) => Some(show::open_proposal(machine, open, now, true)),
                None if validate_only => Some(show::proposal_text(&asked, true)),
                None => None,
            };
            (shown, assessment)
        })?;
        let shown = match shown {
            Some(shown) => shown,
            // It has ended in the same entry, for example as a decision.
            None => {
                self.ended(&id, true).await?.unwrap_or_else(|| show::proposal_text(&proposal, true))
            }
        };
        Ok(Response::new(OpenProposalResponse {
            existed: novelty == Novelty::Repeated || shown.id != proposal.id().to_string(),
            proposal: Some(shown),
            assessment: Some(assessment),
            applied_index,
        }))
    }

    async fn get_proposal(
        &self,
        request: Request<GetProposalRequest>,
    ) -> Result<Response<GetProposalResponse>, Status> {
        let request = request.into_inner();
        let id: ProposalId = parse("id", &request.id)?;
        let view = known_view(request.view, View::Full)?;
        let read = self.read(request.consistency).await?;
        let proposal = self.proposal(&id, view != View::Basic).await?;
        let proposal = proposal.ok_or_else(|| unknown(&id))?;
        Ok(Response::new(GetProposalResponse { proposal: Some(proposal), read: Some(read) }))
    }

    async fn list_proposals(
        &self,
        request: Request<ListProposalsRequest>,
    ) -> Result<Response<ListProposalsResponse>, Status> {
        let request = request.into_inner();
        let filter = format!(
            "proposals {} {:?} {} {}",
            request.cluster, request.states, request.kind, request.target
        );
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let after = cursor(&page)?;
        let read = self.read(request.consistency).await?;
        self.check_filter(&request.cluster, &request.kind).await?;
        check_values::<ProposalState>("states", &request.states)?;
        let full = known_view(request.view, View::Basic)? != View::Basic;
        let mut proposals = Vec::new();
        let (mut last, mut room) = (None, Room::of_page(page.size()));
        if !matches!(after, Some(Cursor::Leaf(_))) {
            let open = self.open_proposals(&request, full).await?;
            let skip = match &after {
                Some(Cursor::Open(id)) => {
                    open.iter().position(|shown| shown.id == id.to_string()).map_or(0, |at| at + 1)
                }
                Some(Cursor::Leaf(_)) | None => 0,
            };
            for shown in open.into_iter().skip(skip).take_while(|shown| room.take(shown)) {
                last = shown.id.parse().ok().map(Cursor::Open);
                proposals.push(shown);
            }
        }
        if !room.is_full() && !may_have_ended(&request) {
            last = None;
        } else if !room.is_full() {
            let view = self.view()?;
            let before = match after {
                Some(Cursor::Leaf(index)) => index,
                Some(Cursor::Open(_)) | None => view.size().get(),
            };
            let (found, end) =
                off_runtime(move || ended(&view, before, room, &request, full)).await?;
            proposals.extend(found);
            last = end.map(Cursor::Leaf);
        }
        let next_page_token = last.map(|cursor| token(&page, &cursor)).unwrap_or_default();
        Ok(Response::new(ListProposalsResponse { proposals, next_page_token, read: Some(read) }))
    }

    type WatchProposalsStream = ReceiverStream<Result<WatchProposalsResponse, Status>>;

    async fn watch_proposals(
        &self,
        request: Request<WatchProposalsRequest>,
    ) -> Result<Response<Self::WatchProposalsStream>, Status> {
        let watching = self.watches.open(&caller(&request)?)?;
        let request = request.into_inner();
        self.cluster_filter(&request.cluster).await?;
        let (events, stream) = mpsc::channel(16);
        let watch = watch::proposals(self.clone(), request, events.clone());
        watch::spawn(self.stop.clone(), watching, events, watch);
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn veto_proposal(
        &self,
        request: Request<VetoProposalRequest>,
    ) -> Result<Response<VetoProposalResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let veto: Signed<Veto> = self.verified(&request.note).await?;
        let id = veto.statement.proposal;
        let body = Body::Veto(veto.clone());
        self.authorize(&caller, &body)?;
        if request.validate_only {
            self.consider(body).await?;
            let proposal = self.proposal(&id, false).await?;
            return Ok(Response::new(VetoProposalResponse {
                proposal,
                held: false,
                applied_index: 0,
            }));
        }
        // Held before it is replicated: even a leader that withholds it gets no cosignature here.
        self.signer.hold_veto(veto).await;
        let (_, written) = self.write(body, &caller, &request.request_id).await?;
        let proposal = self.proposal(&id, true).await?;
        let applied_index = written.index;
        Ok(Response::new(VetoProposalResponse { proposal, held: true, applied_index }))
    }
}

impl Context {
    /// Returns the refusal of a proposal whose executors have all said that they cannot execute it.
    /// This is no rule of the machine: the agents' lists are neither signed nor replicated.
    fn lacks_executor(&self, proposal: &Proposal) -> Option<Problem> {
        let Proposal { kind, executor, proposer, .. } = proposal;
        if let Some(run) = Run::of(proposal) {
            return self.lacks_hosts(&run, executor);
        }
        let in_force = self.handle.in_force()?;
        // Only the executor's decline moves automation on to a playbook's next step, or to a person.
        let is_automatic_step =
            in_force.charter.agent(proposer).is_some() && matches!(Rung::of(proposal), Ok(Some(_)));
        let unable = |agent| {
            let line = in_force.charter.agent(agent)?;
            self.presence.cannot_execute(agent, kind.as_str()).then(|| line.member.as_str())
        };
        let hosts = executor.iter().map(unable).collect::<Option<Vec<_>>>()?.join(", ");
        if hosts.is_empty() || is_automatic_step {
            return None;
        }
        let what = format!(
            "no host can execute {kind}: there is no adapter for it on {hosts}; configure one in \
             agent.toml there and restart the agent, or name another host with --executor"
        );
        Some(Problem::new(ErrorCode::NoExecutor, what).with("kind", kind).with("hosts", hosts))
    }

    /// Returns the refusal of a run for which too many hosts have said that they lack its action.
    fn lacks_hosts(&self, run: &Run, executors: &[quorate_attest::id::KeyName]) -> Option<Problem> {
        let (target, Run { name, ready, .. }) = (run.target(), run);
        let unable = executors.iter().filter(|agent| self.presence.cannot_execute(agent, &target));
        let unable = Vec::from_iter(unable.map(host_of));
        let (able, hosts) = (executors.len() - unable.len(), unable.join(", "));
        if able >= *ready {
            return None;
        }
        let instead = if able > 0 { "name the others with --host" } else { "check the name" };
        let mut known: Vec<String> =
            executors.iter().flat_map(|agent| self.presence.actions(agent)).collect();
        known.sort();
        known.dedup();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let what = format!(
            "{able} of the {ready} hosts that are needed can run {name}: there is no such action on \
             {hosts}; {instead}, or add it. Known actions: {known}"
        );
        Some(Problem::new(ErrorCode::NoExecutor, what).with("kind", Kind::Run).with("hosts", hosts))
    }
}

pub(super) fn read_text(bytes: &[u8]) -> Result<Proposal, Status> {
    if bytes.len() > TEXT_BYTES_MAX {
        return Err(malformed("text", format!("{} bytes, at most {TEXT_BYTES_MAX}", bytes.len())));
    }
    let text = std::str::from_utf8(bytes).map_err(|error| malformed("text", error))?;
    Proposal::parse(text).map_err(|error| {
        Problem::new(verify::text_code(&error), error.to_string()).with("field", "text").into()
    })
}

fn unknown(id: &ProposalId) -> Status {
    let what = format!(
        "no proposal {id} is open or has ended in the newest {} leaves; older ones are in \
         `quorate log export`",
        leaves::SCAN_MAX
    );
    Problem::new(ErrorCode::UnknownProposal, what).with("name", id).into()
}

fn cursor(page: &Page) -> Result<Option<Cursor>, Status> {
    let foreign = || {
        Status::from(Problem::new(
            ErrorCode::PageTokenInvalid,
            "the page token does not belong to this list",
        ))
    };
    match page.after().and_then(<[u8]>::split_first) {
        None => Ok(None),
        Some((b'l', index)) => {
            let index = index.try_into().map_err(|_| foreign())?;
            Ok(Some(Cursor::Leaf(u64::from_be_bytes(index))))
        }
        Some((b'o', digest)) => {
            let id =
                format!("sha256:{}", quorate_attest::hex(digest)).parse().map_err(|_| foreign())?;
            Ok(Some(Cursor::Open(id)))
        }
        Some(_) => Err(foreign()),
    }
}

fn token(page: &Page, cursor: &Cursor) -> String {
    let bytes: Vec<u8> = match cursor {
        Cursor::Open(id) => std::iter::once(b'o').chain(*id.digest().as_bytes()).collect(),
        Cursor::Leaf(index) => std::iter::once(b'l').chain(index.to_be_bytes()).collect(),
    };
    page.token(&bytes)
}

/// Returns ended proposals below `before`, newest first, and the next position if there may be
/// more.
fn ended(
    view: &LeavesView,
    before: u64,
    mut room: Room,
    request: &ListProposalsRequest,
    full: bool,
) -> (Vec<pb::Proposal>, Option<u64>) {
    let mut found = Vec::new();
    let mut lowest = before.saturating_sub(leaves::SCAN_MAX);
    let is_full = leaves::backwards(view, before, leaves::SCAN_MAX, |index, bytes| {
        if leaves::leaf_matches(bytes, &request.cluster, &request.kind, &request.target)
            && let Some(shown) = leaves::ended_proposal(index, bytes, full)
            && has_wanted_state(&shown, request)
        {
            if !room.take(&shown) {
                return Some(index + 1);
            }
            found.push(shown);
        }
        room.is_full().then_some(index)
    });
    if let Some(index) = is_full {
        lowest = index;
    }
    (found, (lowest > 0).then_some(lowest))
}

/// Returns whether the request includes ended proposals, which requires searching the log. Agents
/// of a busy cluster poll for open ones every second.
fn may_have_ended(request: &ListProposalsRequest) -> bool {
    let lives = |state: &i32| {
        matches!(ProposalState::try_from(*state), Ok(ProposalState::Open | ProposalState::Approved))
    };
    request.states.is_empty() || !request.states.iter().all(lives)
}

fn has_wanted_state(shown: &pb::Proposal, request: &ListProposalsRequest) -> bool {
    request.states.is_empty() || request.states.contains(&shown.state)
}

impl Context {
    pub(crate) fn view(&self) -> Result<LeavesView, Status> {
        self.handle.leaves().view().map_err(|error| Status::unavailable(error.to_string()))
    }

    /// A proposal, open or ended.
    pub(crate) async fn proposal(
        &self,
        id: &ProposalId,
        full: bool,
    ) -> Result<Option<pb::Proposal>, Status> {
        let (wanted, now) = (*id, self.now());
        let open = self.machine(move |machine: &Machine| {
            let open = machine.state().open().get(&wanted)?;
            Some(show::open_proposal(machine, open, now, full))
        });
        match open? {
            Some(shown) => Ok(Some(shown)),
            None => self.ended(id, full).await,
        }
    }

    /// An ended proposal that the log still remembers, or that ended not too many leaves ago.
    pub(super) async fn ended(
        &self,
        id: &ProposalId,
        full: bool,
    ) -> Result<Option<pb::Proposal>, Status> {
        let (view, wanted) = (self.view()?, *id);
        off_runtime(move || leaves::find_ended(&view, &wanted, full)).await
    }

    /// Open proposals that match, newest first.
    pub(super) async fn open_proposals(
        &self,
        request: &ListProposalsRequest,
        full: bool,
    ) -> Result<Vec<pb::Proposal>, Status> {
        let (request, now) = (request.clone(), self.now());
        self.machine(move |machine| {
            let mut open: Vec<_> = machine
                .state()
                .open()
                .values()
                .filter(|open| {
                    let ListProposalsRequest { cluster, kind, target, .. } = &request;
                    leaves::matches(open.proposal(), cluster, kind, target)
                })
                .collect();
            open.sort_by_key(|open| (std::cmp::Reverse(open.opened()), open.id()));
            open.into_iter()
                .map(|open| show::open_proposal(machine, open, now, full))
                .filter(|shown| has_wanted_state(shown, &request))
                .collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_only_open_or_approved_proposals_does_not_search_the_log() {
        let asks = |states: &[ProposalState]| {
            may_have_ended(&ListProposalsRequest {
                states: states.iter().map(|state| (*state).into()).collect(),
                ..ListProposalsRequest::default()
            })
        };
        assert!(!asks(&[ProposalState::Open, ProposalState::Approved]));
        assert!(!asks(&[ProposalState::Open]));
        assert!(asks(&[]), "every state");
        assert!(asks(&[ProposalState::Open, ProposalState::Decided]));
        assert!(asks(&[ProposalState::Vetoed]));
    }
}
