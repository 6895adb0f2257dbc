//! The client: its proposals, lists, watches and votes.

mod open;
mod verify;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_attest::charter::Charter;
use quorate_attest::key::NoteSigner;
use quorate_attest::proposal::Proposal as Statement;
use quorate_attest::signed::Signed;
use quorate_attest::vote::VoteChoice as Verdict;
use quorate_platform::guard::{GUARD_DIR, Guard};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::{blocking, key_file};
use quorate_proto::pb::v1::{self as pb, Consistency, View};
use tokio::sync::Mutex;

pub use self::open::Options;
use crate::action::Action;
use crate::authorities::Authorities;
use crate::decision::{Decision, DecisionWatch};
use crate::error::{Error, ErrorKind};
use crate::filter::Filter;
use crate::period::Period;
use crate::proposal::{Proposal, ProposalWatch, Tally, Voter};
use crate::query;
use crate::verifier::{VerifiedLog, unverified};

/// A client of one deployment. Clones share their connections and the verified log.
#[derive(Clone)]
#[non_exhaustive]
pub struct Client {
    calls: quorate_proto::client::Client,
    identity: Identity,
    /// The signing key's file, which a reader does not have.
    key: PathBuf,
    voter: Voter,
    log: Arc<Mutex<VerifiedLog>>,
    authorities: Arc<Authorities>,
    /// The epoch of the newest charter whose TLS authorities were looked up.
    epoch: Arc<AtomicU64>,
}

impl fmt::Debug for Client {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Client").field("name", &self.name()).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns the key name of this client, such as `example.org/prod/operator/auditor`.
    pub fn name(&self) -> &str {
        self.voter.name.as_str()
    }

    /// Opens a proposal of `action`, without voting on it. A coordinator writes the text, which is opened
    /// only if it says what `action` asks for. Each call by an operator opens another proposal; an agent
    /// gets an equal one that is open already.
    ///
    /// # Errors
    /// A refusal, or [`ErrorKind::Unverified`] if the coordinator wrote something else. After
    /// [`ErrorKind::Unavailable`] the proposal may be open; it does nothing without votes.
    pub async fn propose(&self, action: &Action) -> Result<Proposal, Error> {
        let built = self.calls.build_proposal(action.request.clone()).await?;
        let built = built.proposal.unwrap_or_default();
        self.check_built(action, &self.voter.read(&built)?.statement).await?;
        let request = pb::OpenProposalRequest { text: built.text, ..Default::default() };
        let opened = self.calls.open_proposal(request).await?.proposal.unwrap_or_default();
        if opened.id != built.id && self.identity.role() != Role::Agent {
            return Err(unverified(format!(
                "a coordinator opened another proposal than {}",
                built.id
            )));
        }
        self.voter.read(&opened)
    }

    /// Refuses a text that is not what `action` asks for.
    async fn check_built(&self, action: &Action, built: &Statement) -> Result<(), Error> {
        let (epoch, view) = (built.epoch.get(), View::Full.into());
        let request = pb::GetCharterRequest { epoch, view, ..Default::default() };
        let note = self.calls.get_charter(request).await?.charter.unwrap_or_default().note;
        let charter = Signed::<Charter>::parse(&note).map_err(|why| {
            Error::caused(ErrorKind::Unverified, "a coordinator sent an invalid charter", &why)
        })?;
        let asked = action.request.draft(&charter.statement);
        let asked = asked.map_err(|why| unverified(format!("a coordinator accepted {why}")))?;
        let proposer = (built.proposer != self.voter.name).then_some("proposer");
        match proposer.or_else(|| asked.differs_from(built, &charter.statement)) {
            Some("executors") => Err(unverified(
                "a coordinator chose other executors than expected, as it does if a member is dead; \
                 name them with `Action::executor`"
                    .to_owned(),
            )),
            Some(field) => Err(unverified(format!("a coordinator changed the proposal's {field}"))),
            None => Ok(()),
        }
    }

    /// Returns the proposal with this id: `sha256:` and 64 hexadecimal digits.
    ///
    /// # Errors
    /// There is no such proposal, no majority answers, or the text does not match the id.
    pub async fn proposal(&self, id: &str) -> Result<Proposal, Error> {
        let request = pb::GetProposalRequest {
            id: id.to_owned(),
            consistency: Consistency::Linearizable.into(),
            view: View::Full.into(),
        };
        let shown = self.calls.get_proposal(request).await?.proposal.unwrap_or_default();
        if shown.id != id {
            return Err(unverified(format!("a coordinator sent another proposal than {id}")));
        }
        self.voter.read(&shown)
    }

    /// Watches the proposals that `filter` selects.
    ///
    /// # Errors
    /// The filter is mistyped, or no coordinator answers to check it.
    pub async fn watch_proposals(&self, filter: &Filter) -> Result<ProposalWatch, Error> {
        self.check(filter).await?;
        let watch = self.calls.watch(pb::WatchProposalsRequest {
            cluster: filter.cluster.clone(),
            id: String::new(),
            view: View::Full.into(),
        });
        Ok(ProposalWatch { watch, filter: filter.clone(), voter: self.voter.clone() })
    }

    /// Votes on `proposal`, and returns once a majority of the coordinators has stored the vote.
    ///
    /// The verdict is first made durable in the key's vote guard, which the command line shares:
    /// `key.pem.guard`, and a file in `QUORATE_GUARD_DIR` if that variable is set. So repeating a
    /// vote is safe, also after a crash, and the key never signs the opposite verdict.
    ///
    /// # Errors
    /// [`ErrorKind::AlreadyVoted`] and [`ErrorKind::Guard`] mean that nothing was signed. After
    /// [`ErrorKind::Unavailable`] the vote may have been counted. [`ErrorKind::ProposalClosed`]
    /// means that it came too late.
    pub async fn vote(&self, proposal: &Proposal, verdict: Verdict) -> Result<Tally, Error> {
        let (client, statement) = (self.clone(), proposal.statement.clone());
        // The guard may wait for another process's lock, which must not stall the runtime.
        let signed = blocking::on_a_thread(move || client.sign(&statement, verdict)).await;
        let note = signed.map_err(|why| Error::caused(ErrorKind::Guard, "cannot sign", &why))??;
        let request =
            pb::SubmitVoteRequest { note, view: View::Basic.into(), ..Default::default() };
        let tally = Tally::of(self.calls.submit_vote(request).await?.tally.as_ref());
        self.follow_authorities(proposal.statement.epoch.get()).await;
        Ok(tally)
    }

    /// Learns the TLS authorities of the parties that have joined or left up to `epoch`. A failure
    /// only means that this is tried again next time.
    async fn follow_authorities(&self, epoch: u64) {
        if epoch <= self.epoch.load(Ordering::Relaxed) {
            return;
        }
        let (consistency, view) = (Consistency::Stale.into(), View::Full.into());
        let answer =
            self.calls.get_charter(pb::GetCharterRequest { epoch, consistency, view }).await;
        let note = answer.ok().and_then(|answer| answer.charter).unwrap_or_default().note;
        if let Ok(newest) = Signed::<Charter>::parse(&note)
            && self.authorities.catch_up(&self.calls, &newest.statement).await
        {
            self.epoch.fetch_max(newest.statement.epoch.get(), Ordering::Relaxed);
        }
    }

    fn sign(&self, statement: &Statement, verdict: Verdict) -> Result<Vec<u8>, Error> {
        // An agent keeps its guard in its data directory, so a vote from here would bypass it.
        if self.identity.role() != Role::Operator {
            let message = format!(
                "{} cannot vote through this client; list the program in quorate.toml as an \
                 operator with `vote_only = true`",
                self.name()
            );
            return Err(Error::new(ErrorKind::Configuration, message));
        }
        let key = key_file::load(&self.key)
            .map_err(|why| Error::caused(ErrorKind::Configuration, "cannot sign the vote", &why))?;
        let signer = NoteSigner::new(self.voter.name.clone(), key);
        let mut guard = Guard::beside(&self.key);
        if let Some(directory) = std::env::var_os(GUARD_DIR).filter(|value| !value.is_empty()) {
            guard = guard.in_directory(directory.as_ref(), signer.vkey());
        }
        Ok(guard.sign_vote_on(&signer, statement, verdict)?.to_bytes())
    }

    /// Returns the newest `limit` decisions of `period` that `filter` selects, newest first.
    ///
    /// # Errors
    /// The filter is mistyped, the period is empty, or no majority answers.
    pub async fn decisions(
        &self,
        filter: &Filter,
        period: Period,
        limit: usize,
    ) -> Result<Vec<Decision>, Error> {
        period.check()?;
        let Filter { cluster, kind, target } = filter.clone();
        let consistency = Consistency::Linearizable.into();
        let request =
            pb::ListDecisionsRequest { cluster, kind, target, consistency, ..Default::default() };
        let found = query::decisions(&self.calls, request, period, limit).await?.decisions;
        if found.is_empty() {
            self.check(filter).await?;
        }
        Ok(found.into_iter().take(limit).map(Decision::of).collect())
    }

    /// Watches the decisions that `filter` selects, from the log index `from_index` on. Pass 0 for
    /// all of them, or a saved [`DecisionWatch::next_index`].
    ///
    /// # Errors
    /// The filter is mistyped, or no coordinator answers to check it.
    pub async fn watch_decisions(
        &self,
        filter: &Filter,
        from_index: u64,
    ) -> Result<DecisionWatch, Error> {
        self.check(filter).await?;
        let (Filter { cluster, kind, target }, view) = (filter.clone(), View::Basic.into());
        let request = pb::WatchDecisionsRequest { from_index, cluster, kind, target, view };
        Ok(DecisionWatch { watch: self.calls.watch(request) })
    }

    async fn check(&self, filter: &Filter) -> Result<(), Error> {
        query::mistake(&self.calls, filter).await?.map_or(Ok(()), Err)
    }
}
