//! The steps of a join, and undoing them.

use std::time::Duration;

use quorate_proto::foreign::etcd::Member;
use tokio::time::Instant;

use super::super::roster::{ASK, POLL, Roster, is_at};
use super::Joiner;
use super::check::JoinChecks;
use super::site::Site;
use crate::action::{Execution, Interruption, Order, Precondition, Prepared};
use crate::member::wait::Wait;
use crate::remediations::declare::readmit::{has_opened_gate, open_gate};

/// The time for undoing a join. At most a quarter of an order's deadline is set aside for it.
const UNDO: Duration = Duration::from_secs(10);
/// How often etcd is started. It exits if the member that it asks does not list it yet.
const STARTS: u32 = 3;
const BETWEEN_STARTS: Duration = Duration::from_secs(1);

impl Joiner {
    /// Joins the member, or undoes the attempt.
    pub(super) async fn join(&self, prepared: &Prepared, order: &Order) -> Execution {
        let begin = Instant::now();
        let JoinChecks { conditions, cluster, site, stale, unreachable } =
            self.check(&prepared.action, ASK).await;
        let site = match (Precondition::require(&conditions), site) {
            (Ok(()), Some(site)) => site,
            (unmet, _) => return Execution::refused(unmet.err().unwrap_or_default()),
        };
        let time = order.deadline - UNDO.min(order.deadline / 4);
        let end = begin + time + cluster.transfer_time().min(order.copy);
        let roster = cluster.roster(&self.etcd);
        let steps = async {
            self.make_room(&site, &roster, &stale, (prepared, order), end).await?;
            self.enter(&site, &roster, end).await?;
            self.serves_by(prepared, end).await
        };
        let why = match order.unless_abandoned(steps).await {
            Some(Ok(found)) => return Execution::applied(found),
            Some(Err(why)) => [unreachable, vec![why]].concat().join("; "),
            None => Interruption::Abandoned.to_string(),
        };
        match self.undo(&site, &roster, &stale).await {
            Ok(()) => {
                let next = "the join was undone; fix the cause and propose the rejoin again";
                Execution::failed(format!("{why}; {next}"))
            }
            // The executor probes an unknown outcome, and that tries again.
            Err(left) => Execution::unknown(format!("{why}; not undone yet: {left}")),
        }
    }

    /// Prepares the directory, and only then removes the member's old entries from the cluster.
    async fn make_room(
        &self,
        site: &Site<'_>,
        roster: &Roster<'_>,
        stale: &[Member],
        (prepared, order): (&Prepared, &Order),
        end: Instant,
    ) -> Result<(), String> {
        self.clear(site).await?;
        self.etcd.forget_peers()?;
        open_gate(&self.gate, &prepared.action, order.token)
            .map_err(|error| site.failed(&error))?;
        for Member { id, .. } in stale {
            let removed = roster.remove(*id, end).await;
            removed.map_err(|failure| format!("cannot remove the old entry {id:x}: {failure}"))?;
            // A follower may still list it, and it would be taken for the new learner.
            while !matches!(roster.member(*id).await, Ok(None)) {
                Wait::until(end, POLL)
                    .again_or(format!("the old entry {id:x} is still listed"))
                    .await?;
            }
        }
        Ok(())
    }

    /// Adds the learner, starts it and promotes it.
    async fn enter(
        &self,
        site: &Site<'_>,
        roster: &Roster<'_>,
        end: Instant,
    ) -> Result<(), String> {
        let added = roster.add_learner(&site.peer_urls, end).await;
        let id = added.map_err(|failure| format!("cannot add a learner: {failure}"))?;
        let members = loop {
            match roster.read().await {
                Ok((_, members)) if members.iter().any(|member| member.id == id) => break members,
                Ok(_) | Err(_) => {
                    Wait::until(end, POLL)
                        .again_or(format!("the learner {id:x} is not listed"))
                        .await?
                }
            }
        };
        let cluster = initial_cluster(&members, id, &self.etcd.member);
        site.join_file().write(&cluster).map_err(|error| site.failed(&error))?;
        self.start(site, roster, id, end).await?;
        site.join_file().remove().map_err(|error| site.failed(&error))?;
        roster.promote(id, end).await.map_err(|why| format!("cannot promote the learner: {why}"))
    }

    /// Starts etcd and waits until the cluster lists its name, which it publishes through the log.
    async fn start(
        &self,
        site: &Site<'_>,
        roster: &Roster<'_>,
        id: u64,
        end: Instant,
    ) -> Result<(), String> {
        let slow = || {
            format!(
                "the learner did not catch up in time: check that the other members reach {} and \
                 accept its certificate, or raise [action] execute_ms",
                site.peer_urls.join(",")
            )
        };
        for _ in 0..STARTS {
            site.service.start().await?;
            while site.service.is_starting_or_running().await {
                let listed = roster.member(id).await.ok().flatten();
                if listed.is_some_and(|member| !member.name.is_empty()) {
                    return Ok(());
                }
                Wait::until(end, POLL).again_or(slow()).await?;
            }
            tokio::time::sleep(BETWEEN_STARTS).await;
        }
        Err(format!(
            "etcd or its gate exited at each of {STARTS} starts: see the member's log for the cause, \
             and the leader's for a refused peer certificate; check the peer URLs in `etcdctl member list`"
        ))
    }

    /// Removes the entry that this join added, then stops the member and empties its directories.
    ///
    /// The member runs until its removal is confirmed: the quorum may depend on a promoted one.
    async fn undo(
        &self,
        site: &Site<'_>,
        roster: &Roster<'_>,
        old: &[Member],
    ) -> Result<(), String> {
        let is_new = |member: &&Member| {
            is_at(member, &site.peer_urls) && old.iter().all(|old| old.id != member.id)
        };
        let end = Instant::now() + UNDO;
        let (_, members) = roster.read().await.map_err(|failure| failure.to_string())?;
        let added: Vec<u64> = members.iter().filter(is_new).map(|member| member.id).collect();
        for id in added {
            let removed = roster.remove(id, end).await;
            removed.map_err(|failure| format!("cannot remove {id:x}: {failure}"))?;
        }
        self.clear(site).await
    }

    async fn clear(&self, site: &Site<'_>) -> Result<(), String> {
        site.service.kill().await?;
        site.wipe().map_err(|error| site.failed(&error))
    }

    /// Brings an interrupted join to rest: a promoted member runs, and any other is undone.
    pub(super) async fn settle(&self, prepared: &Prepared) -> Result<(), String> {
        if !has_opened_gate(&self.gate, prepared) {
            // The join changes nothing in the cluster before it has marked the directory.
            return Ok(());
        }
        let site = self.site(&prepared.action).await?;
        let cluster = self.survey(ASK).await;
        let roster = cluster.roster(&self.etcd);
        let entry = cluster.members().iter().find(|member| is_at(member, &site.peer_urls));
        let is_not_voter = !roster.contacts.is_empty() && entry.is_none_or(|it| it.is_learner);
        if site.is_unfinished() && entry.is_some_and(|it| !it.is_learner) {
            // The learner was promoted while this agent was down, so the quorum counts on it.
            site.join_file().remove().map_err(|error| site.failed(&error))?;
        }
        if site.may_be_voter() && !is_not_voter {
            if !site.service.is_starting_or_running().await {
                site.service.start().await?;
            }
            return Ok(());
        }
        let removed = roster.remove_learner(&site.peer_urls, Instant::now() + UNDO).await;
        // A learner that was never offered for promotion may be stopped even if it is still listed.
        if removed.is_ok() || !site.may_be_voter() {
            self.clear(&site).await?;
        }
        removed.map_err(|failure| format!("cannot remove the learner: {failure}"))
    }
}

impl Site<'_> {
    /// Checks whether the join may have come as far as asking for the promotion.
    pub(super) fn may_be_voter(&self) -> bool {
        !self.is_unfinished() && self.storage.has_log().unwrap_or(true)
    }

    fn failed(&self, error: &std::io::Error) -> String {
        format!("cannot write to {}: {error}", self.directory.display())
    }
}

/// Returns etcd's `initial-cluster` for the learner `id`, which has no name on the list yet.
fn initial_cluster(members: &[Member], id: u64, name: &str) -> String {
    let mut entries = Vec::new();
    for member in members {
        let name = if member.id == id { name } else { member.name.as_str() };
        entries.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    entries.join(",")
}
