//! The table `[relist]`, for a system whose members each keep the member list in their configuration.
//!
//! A rejoin has one executor, on the joining host. The other agents follow it from their verified logs.
//! The list leaves out the members that are declared dead, so it grows by one member with each rejoin:
//! the old and the new majorities overlap, and empty members are never a majority (*last-copy*).
//! `tests/model/src/relist.rs` checks these rules.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::health::Trouble;
use quorate_proto::pb::v1::HostCheck;

use super::adapter::FileAdapter;
use super::followed::Followed;
use super::installation::{ASK, Installation};
use super::limit::unchecked;
use super::parse::{Parsed, Section};
use super::placeholder::{LIST, OF_MEMBER, OF_PROBE, Text, Values};
use super::script::Script;
use crate::action::{LIMIT, Precondition, Preflight};
use crate::member::text::list;
use crate::member::wait::Wait;
use crate::probe::{Presence, Probe};
use crate::profile::HostPort;
use crate::remediations::declare::survivor::PROBE;

const POLL: Duration = Duration::from_millis(500);
/// The pause after a failed update.
const RETRY: Duration = Duration::from_secs(5);

type Members = BTreeMap<MemberId, HostPort>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Relist {
    entry: Option<Text>,
    pub(super) is_current: Script,
    pub(super) update: Script,
    pub(super) restart: bool,
}

impl Relist {
    pub(super) fn parse(table: &Section<'_>) -> Parsed<Self> {
        let allowed = [OF_MEMBER, &[LIST][..]].concat();
        let command = |key, remedy| table.need(key, table.script(key, &allowed)?, remedy);
        Ok(Self {
            entry: table.text("entry", OF_PROBE)?,
            is_current: command("is_current", "add a command that exits with 0 if it has {list}")?,
            update: command("update", "add a command that writes {list}")?,
            restart: table.flag("restart")?.unwrap_or(true),
        })
    }

    /// Returns the value of `{list}`.
    fn format(&self, here: &Installation, members: &Members) -> Result<String, String> {
        let mut lines = Vec::new();
        for (member, address) in members {
            here.file.values.check(member.as_str())?;
            let values = Values::new(here.cluster.as_str(), member.as_str()).at(address);
            lines.push(match &self.entry {
                Some(entry) => entry.fill(&values),
                None => format!("{member} {} {}", address.host, address.port),
            });
        }
        Ok(lines.join("\n"))
    }
}

impl FileAdapter {
    /// Returns the members that are not declared dead.
    fn living(&self, log: &History) -> Members {
        let mut members = self.here.members(Some(log.charter()));
        let dead = log.tombstoned(&self.here.cluster);
        members.retain(|member, _| !dead.contains(member));
        members
    }

    /// Returns the state of a member that has followed every rejoin in `log`.
    fn newest_rejoin(&self, log: &History) -> Followed {
        let known = log.cluster(&self.here.cluster).into_iter();
        let tokens = known.flat_map(|known| known.standing.readmitted.values()).map(|it| it.token);
        tokens.max().map_or(Followed::Nothing, Followed::Rejoin)
    }

    fn is_behind(&self, log: &History) -> bool {
        self.living(log).len() > 1 && Followed::read(&self.here.state) < self.newest_rejoin(log)
    }

    /// Returns the trouble of a member that has yet to follow a rejoin. It keeps the list from growing.
    pub(super) fn stale_list(&self) -> Option<Trouble> {
        self.here.file.relist.as_ref()?;
        let view = self.agent.view();
        view.history().filter(|log| self.is_behind(log))?;
        Trouble::new(
            "stale-list",
            "its list of members has yet to follow the newest rejoin",
            "wait for its agent to update it; if this lasts, read that agent's log, or arm its host",
        )
    }

    /// Returns the values for `update`, unless the member's configuration lists `members` already.
    async fn outdated(&self, relist: &Relist, members: &Members) -> Result<Option<Values>, String> {
        let values = self.values().with(LIST, relist.format(&self.here, members)?);
        let answer = self.here.question(&relist.is_current, &values, ASK).await?;
        Ok(answer.is_none().then_some(values))
    }

    /// Gives the joining member its list. `is_current` is not asked, because a new host may lack the
    /// file that it reads.
    pub(super) async fn list_for_join(&self, order: &ProposalId) -> Result<(), String> {
        let Some(relist) = &self.here.file.relist else { return Ok(()) };
        let view = self.agent.view();
        let log = view.history().ok_or("this agent has no verified log yet")?;
        let values = self.values().with(LIST, relist.format(&self.here, &self.living(log))?);
        self.run(Some(&relist.update), &values, Some(order)).await?;
        self.newest_rejoin(log).write(&self.here.state)
    }

    /// Adds to a rejoin's preflight that the list grows only while every listed member can follow. One
    /// that missed two changes could find a majority of its own.
    pub(super) async fn add_relisting(&self, preflight: &mut Preflight) {
        let view = self.agent.view();
        let Some((relist, log)) = self.here.file.relist.as_ref().zip(view.history()) else {
            return;
        };
        if relist.restart {
            let warning =
                "the other members restart if their list changes, which interrupts writes";
            preflight.warnings.push(warning.to_owned());
        }
        let mut absent = self.living(log);
        if absent.contains_key(&self.here.member) {
            return;
        }
        // Without readings, the condition `cluster-serves` fails.
        let Ok(all) = self.agent.cluster_readings().await else { return };
        for (member, note) in all.current() {
            // A stale list is such a problem.
            if note.reading.participating == Some(true) && note.reading.problem.is_none() {
                absent.remove(member);
            }
        }
        if !absent.is_empty() {
            let names = list(absent.keys().map(MemberId::as_str));
            let why = format!(
                "the member list must also change on {names}; first follow `quorate status` for that"
            );
            preflight.preconditions.push(Precondition::of("all-listed-participate", Err(why)));
        }
    }

    /// Finds a list that has missed a change, for `doctor`.
    pub(super) async fn check_member_list(&self) -> Option<HostCheck> {
        let (relist, view) = (self.here.file.relist.as_ref()?, self.agent.view());
        let members = self.living(view.history()?);
        if !members.contains_key(&self.here.member) {
            return None;
        }
        Some(match self.outdated(relist, &members).await.transpose()? {
            Ok(values) => HostCheck::warning(
                LIMIT,
                "the member's own list of members differs from Quorate's, which a rejoin would write",
                format!(
                    "make it list {}, and restart it; or amend the charter",
                    values.get(LIST).replace('\n', ", ")
                ),
            ),
            Err(why) => unchecked(&why),
        })
    }

    /// Follows the other members' rejoins for as long as the agent runs.
    pub(super) async fn follow_rejoins(&self) {
        let Some(relist) = &self.here.file.relist else { return };
        let (cluster, own) = (&self.here.cluster, &self.here.member);
        let mut done = None;
        loop {
            tokio::time::sleep(POLL).await;
            let view = self.agent.view();
            let is_fresh = self.agent.readings().is_some_and(|it| view.is_fresh(it.clock.now()));
            let log = view.history().filter(|_| is_fresh && view.alarm().is_none());
            let Some(log) = log else { continue };
            let Some(known) = log.cluster(cluster) else { continue };
            let pending = log.pending_readmission(cluster);
            let members = self.living(log);
            let change = Some((known.number, members.clone()));
            let is_other_action =
                known.slot().is_some() && pending.is_none_or(|joiner| joiner == own);
            if done == change || is_other_action || !members.contains_key(own) {
                continue;
            }
            let is_due = match pending.and_then(|joiner| members.get(joiner)) {
                // Until the joiner runs, a longer list would only cost this member its quorum.
                Some(at) => Probe::Tcp(at.to_string()).presence(PROBE).await == Presence::Somebody,
                None => {
                    self.is_behind(log)
                        || self.here.is_only_member(log) && self.agent.is_member_down()
                }
            };
            // Somebody may be working on a stopped member's files, so it gets its list once it runs again.
            if !is_due || self.is_past_gate().await != Ok(true) {
                continue;
            }
            let changed = Box::pin(self.change_list(relist, &members)).await;
            match changed.and_then(|()| self.newest_rejoin(log).write(&self.here.state)) {
                Ok(()) => done = change,
                Err(why) => {
                    tracing::error!(why, "cannot update the member's list of members");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    async fn change_list(&self, relist: &Relist, members: &Members) -> Result<(), String> {
        let state = &self.here.state;
        if self.outdated(relist, members).await?.is_none() {
            if Followed::read(state) != Followed::Updating {
                return Ok(());
            }
        } else if members.len() == 1 && !self.lists_one_more(relist, members).await? {
            return Ok(());
        }
        if !self.agent.is_armed() {
            return Err(
                "this host is only watched; arm it, or write the list that `doctor` prints".into(),
            );
        }
        let values = self.values().with(LIST, relist.format(&self.here, members)?);
        tracing::warn!(list = values.get(LIST), "updating the member's list of members");
        Followed::Updating.write(state)?;
        self.run(Some(&relist.update), &values, None).await?;
        if relist.restart {
            let wait = Wait::at_most(self.here.file.start_timeout, RETRY);
            let advice = |why| format!("{why}; restart the member, which has its new list");
            wait.retry(|| self.service.stop()).await.map_err(advice)?;
            wait.retry(|| self.service.start()).await.map_err(advice)?;
        }
        Ok(())
    }

    /// Returns whether the survivor lists itself and one other member, as a failed rejoin leaves it.
    /// Only that list is safe to cut: neither of two can commit without the other (*one-survivor*).
    async fn lists_one_more(&self, relist: &Relist, alone: &Members) -> Result<bool, String> {
        for (member, address) in self.members() {
            let mut pair = alone.clone();
            if pair.insert(member, address).is_none()
                && self.outdated(relist, &pair).await?.is_none()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
