//! The table `[relist]`, for a system whose members each keep the member list in their configuration.
//! The agent's loop decides when a list changes, and restarts the member.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::health::Trouble;
use quorate_member::primitive::starts::KeptList;
use quorate_member::primitive::{LIMIT, Precondition, Preflight};
use quorate_member::profile::HostPort;
use quorate_member::text::list;
use quorate_proto::pb::v1::HostCheck;

use super::adapter::FileAdapter;
use super::installation::{ASK, Installation};
use super::limit::unchecked;
use super::parse::{Parsed, Section};
use super::placeholder::{LIST, OF_MEMBER, OF_PROBE, Text, Values};
use super::script::Script;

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
    /// Returns the members that are not declared dead; `None` without a log.
    fn living(&self) -> Option<Members> {
        let (mut members, dead) = (self.members(), self.agent.dead_members(&self.here.cluster)?);
        members.retain(|member, _| !dead.contains(member));
        Some(members)
    }

    /// Returns the table, and the values of its commands for the list of `members`.
    fn listing(&self, members: &BTreeSet<MemberId>) -> Result<(&Relist, Values), String> {
        let relist = self.here.file.relist.as_ref().ok_or("the file has no [relist]")?;
        let mut listed = self.members();
        listed.retain(|member, _| members.contains(member));
        Ok((relist, self.values().with(LIST, relist.format(&self.here, &listed)?)))
    }

    pub(super) fn kept_list(&self) -> Option<KeptList> {
        let relist = self.here.file.relist.as_ref()?;
        Some(KeptList {
            members: self.members().into_iter().map(|(name, at)| (name, at.to_string())).collect(),
            restart_within: relist.restart.then_some(self.here.file.start_timeout),
        })
    }

    /// Returns the trouble of a member that has yet to follow a rejoin. It keeps the list from growing.
    pub(super) fn stale_list(&self) -> Option<Trouble> {
        self.here.file.relist.as_ref()?;
        let (newest, living) = (self.agent.newest_rejoin(&self.here.cluster)?, self.living()?);
        newest.is_missed(living.len(), &self.here.state).then_some(())?;
        Trouble::new(
            "stale-list",
            "its list of members has yet to follow the newest rejoin",
            "wait for its agent to update it; if this lasts, read that agent's log, or arm its host",
        )
    }

    /// Returns the values for `update`, unless the member's configuration lists `members` already.
    pub(super) async fn outdated(
        &self,
        members: &BTreeSet<MemberId>,
    ) -> Result<Option<Values>, String> {
        let (relist, values) = self.listing(members)?;
        let answer = self.here.question(&relist.is_current, &values, ASK).await?;
        Ok(answer.is_none().then_some(values))
    }

    /// Gives the joining member its list. `is_current` is not asked, because a new host may lack the
    /// file that it reads.
    pub(super) async fn list_for_join(&self, order: &ProposalId) -> Result<(), String> {
        let Some(relist) = &self.here.file.relist else { return Ok(()) };
        let known = self.agent.newest_rejoin(&self.here.cluster).zip(self.living());
        let (newest, living) = known.ok_or("this agent has no verified log yet")?;
        let values = self.values().with(LIST, relist.format(&self.here, &living)?);
        self.run(Some(&relist.update), &values, Some(order)).await?;
        newest.write(&self.here.state)
    }

    /// Adds to a rejoin's preflight that the list grows only while every listed member can follow. One
    /// that missed two changes could find a majority of its own.
    pub(super) async fn add_relisting(&self, preflight: &mut Preflight) {
        let Some((relist, mut absent)) = self.here.file.relist.as_ref().zip(self.living()) else {
            return;
        };
        if relist.restart {
            let warning =
                "the other members restart if their list changes, which interrupts writes";
            preflight.warnings.push(warning.to_owned());
        }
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
        self.here.file.relist.as_ref()?;
        let members: BTreeSet<_> = self.living()?.into_keys().collect();
        if !members.contains(&self.here.member) {
            return None;
        }
        Some(match self.outdated(&members).await.transpose()? {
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

    pub(super) async fn relist(&self, members: &BTreeSet<MemberId>) -> Result<(), String> {
        let (relist, values) = self.listing(members)?;
        tracing::warn!(list = values.get(LIST), "updating the member's list of members");
        self.run(Some(&relist.update), &values, None).await
    }
}
