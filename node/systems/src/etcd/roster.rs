//! Changes to etcd's member list, each repeated until it has taken effect or its time is over.

use std::time::Duration;

use quorate_proto::foreign::etcd::Member;
use tokio::time::Instant;
use tonic::Code;

use super::EtcdAdapter;
use super::client::{CallFailed, Client, Contact, EtcdError};
use quorate_platform::wait::Wait;

pub(super) const POLL: Duration = Duration::from_millis(100);
/// The deadline of one call.
pub(super) const ASK: Duration = Duration::from_secs(2);

/// Checks whether `member` has one of these peer URLs.
pub(super) fn is_at(member: &Member, peer_urls: &[String]) -> bool {
    member.peer_urls.iter().any(|url| peer_urls.contains(url))
}

/// etcd derives a new member's id from its URLs and the current second, and refuses a removed id.
fn is_temporary(failure: &CallFailed) -> bool {
    failure.may_pass() || failure.has(Code::NotFound) || failure.is(EtcdError::MemberRemoved)
}

fn silent(why: &str) -> CallFailed {
    CallFailed::Silent { why: why.to_owned(), contact: Contact::None }
}

/// One cluster's member list, reached through members that are known to belong to that cluster.
#[derive(Debug)]
pub(super) struct Roster<'a> {
    pub(super) etcd: &'a EtcdAdapter,
    /// The members to ask, in order of preference.
    pub(super) contacts: Vec<Client>,
}

impl Roster<'_> {
    /// Returns the first contact that answers, with its member list.
    pub(super) async fn read(&self) -> Result<(&Client, Vec<Member>), CallFailed> {
        let mut failure = silent("no member with a leader was found");
        for contact in &self.contacts {
            match contact.members(ASK).await {
                Ok(members) => return Ok((contact, members)),
                Err(failed) => failure = failed,
            }
        }
        Err(failure)
    }

    /// Adds a learner and returns its id, or the id of the member that already has these URLs.
    ///
    /// etcd refuses a new member until all voters have been connected for five seconds. An unanswered
    /// request may have taken effect, so the list is read before each attempt.
    pub(super) async fn add_learner(
        &self,
        peer_urls: &[String],
        end: Instant,
    ) -> Result<u64, CallFailed> {
        loop {
            let added = self.ask_to_add(peer_urls).await;
            if !added.as_ref().is_err_and(is_temporary) || !Wait::until(end, POLL).again().await {
                return added;
            }
        }
    }

    async fn ask_to_add(&self, peer_urls: &[String]) -> Result<u64, CallFailed> {
        let (contact, members) = self.read().await?;
        if let Some(member) = members.iter().find(|member| is_at(member, peer_urls)) {
            return Ok(member.id);
        }
        let added = contact.add_learner(&peer_urls.join(","), ASK).await?;
        added.map(|member| member.id).ok_or_else(|| silent("etcd named no new member"))
    }

    /// Returns the entry of member `id`, or `None` if the list does not have it.
    pub(super) async fn member(&self, id: u64) -> Result<Option<Member>, CallFailed> {
        Ok(self.read().await?.1.into_iter().find(|member| member.id == id))
    }

    /// Promotes a learner once it has started and caught up.
    ///
    /// etcd refuses a learner that lags, but not always one that has never run, which would add a dead
    /// voter to the quorum. A member has a name only after its first start.
    pub(super) async fn promote(&self, id: u64, end: Instant) -> Result<(), String> {
        loop {
            let why = match self.member(id).await {
                Ok(Some(member)) if !member.is_learner => return Ok(()),
                Ok(Some(member)) if member.name.is_empty() => "it has not started".to_owned(),
                Ok(Some(_)) => match self.ask_to_promote(id).await {
                    Ok(()) => return Ok(()),
                    Err(failure) => failure.to_string(),
                },
                Ok(None) => "it is not on the member list".to_owned(),
                Err(failure) => failure.to_string(),
            };
            Wait::until(end, POLL).again_or(why).await?;
        }
    }

    /// Asks the leader where possible: a follower forwards the request without the caller's login.
    async fn ask_to_promote(&self, id: u64) -> Result<(), CallFailed> {
        let (contact, members) = self.read().await?;
        let leader = contact.status(ASK).await?.leader;
        let leader = members.iter().find(|member| member.id == leader);
        if let Some(leader) = leader.and_then(|leader| self.etcd.client(&leader.name)) {
            match leader.promote(id, ASK).await {
                Err(CallFailed::Silent { .. }) => {}
                answered => return answered,
            }
        }
        contact.promote(id, ASK).await
    }

    /// Removes member `id`. etcd never reuses an id, so a repeated request removes no other member.
    pub(super) async fn remove(&self, id: u64, end: Instant) -> Result<(), CallFailed> {
        loop {
            let removed = match self.read().await {
                Ok((contact, _)) => contact.remove(id, ASK).await,
                Err(failure) => Err(failure),
            };
            let Err(failure) = removed else { return Ok(()) };
            if matches!(self.member(id).await, Ok(None)) {
                return Ok(());
            }
            if !failure.may_pass() || !Wait::until(end, POLL).again().await {
                return Err(failure);
            }
        }
    }

    /// Removes the learner with these peer URLs, if there is one.
    pub(super) async fn remove_learner(
        &self,
        peer_urls: &[String],
        end: Instant,
    ) -> Result<(), CallFailed> {
        let (_, members) = self.read().await?;
        match members.iter().find(|member| member.is_learner && is_at(member, peer_urls)) {
            Some(learner) => self.remove(learner.id, end).await,
            None => Ok(()),
        }
    }
}
