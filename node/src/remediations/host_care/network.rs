//! `repair-network`: runs the configured repair, and restores the saved settings if it does not help.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::id::{Digest, MemberId};
use quorate_member::host::join::join_all;
use quorate_member::host::program::Program;
use quorate_member::peers::Peers;
use quorate_member::primitive::{Action, Measure, Precondition, PrepareRefused, Witness};
use quorate_member::probe::Reading;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_platform::file;
use serde::Deserialize;

use super::trial::Trial;
use super::{ASK, Change, Remedy};
use crate::action::{Execution, Order};
use crate::remediations::site::AgentSite;
use crate::remediations::undo_timer::UndoFile;

pub(super) const DIGEST: &str = "rules-digest";

/// The table `[adapter.host.network]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NetworkTable {
    save: Vec<String>,
    repair: Vec<String>,
    restore: Vec<String>,
    check: Option<Vec<String>>,
    rules: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Network {
    save: Program,
    repair: Program,
    /// Reads what `save` printed.
    restore: Program,
    /// Succeeds while the network works. Without it, every peer must answer its probe.
    check: Option<Program>,
    rules: Option<PathBuf>,
    peers: Peers,
    undo: UndoFile,
}

impl Network {
    pub(super) fn new(
        site: &AgentSite<'_>,
        table: &Table,
        config: NetworkTable,
    ) -> Result<Self, AdapterConfigError> {
        if config.check.is_none() && site.probe.peers.is_empty() {
            return Err(table.refuse(
                "network.check",
                "",
                "it is needed where no [[peer]] is probed",
            ));
        }
        let command = |key, words: &[String]| Program::configured(site, table, key, words);
        Ok(Self {
            save: command("network.save", &config.save)?,
            repair: command("network.repair", &config.repair)?,
            restore: command("network.restore", &config.restore)?,
            check: config.check.map(|words| command("network.check", &words)).transpose()?,
            rules: config.rules.map(|path| site.path(&path)),
            peers: Peers::of(site, table),
            undo: UndoFile::new(site.data_dir, "network"),
        })
    }

    /// Returns this host's row of the reachability matrix.
    async fn readings(&self, deadline: Duration) -> Vec<(MemberId, Reading)> {
        let peers = self.peers.others();
        let each: Vec<_> = peers.iter().map(|(_, it)| Box::pin(it.read(deadline))).collect();
        let readings = join_all(each).await;
        peers.into_iter().map(|(member, _)| member).zip(readings).collect()
    }

    /// Checks that the rules are among those that were voted on, if the action names any.
    fn has_voted_rules(&self, action: &Action) -> Result<String, String> {
        let mut voted = action.params.iter().filter(|it| it.key.as_str() == DIGEST).peekable();
        if voted.peek().is_none() {
            return Ok("the proposal names no rules".to_owned());
        }
        let path = self.rules.as_ref().ok_or("set `rules` in [adapter.host.network]")?;
        let rules = file::read(path, file::SYSTEM_BYTES_MAX)
            .map_err(|why| format!("cannot read {}: {why}", path.display()))?;
        let digest = Digest::of(&rules).to_string();
        let fact = format!("{} has the digest {digest}", path.display());
        if voted.any(|param| param.value.as_str() == digest) { Ok(fact) } else { Err(fact) }
    }
}

#[quorate_macros::async_impl]
impl Remedy for Network {
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused> {
        let save = self.save.about(action);
        let (saved, readings) = tokio::join!(save.succeeds(deadline), self.readings(deadline / 3));
        let saved = saved.map_err(PrepareRefused::no_witness)?;
        let settings = Measure::Value(Digest::of(saved.as_bytes()).to_string());
        let mut witness = Witness::default().with("network-settings", settings);
        for (member, reading) in readings {
            witness =
                witness.with(&format!("peer.{member}"), Measure::Value(reading.word().into()));
        }
        Ok((witness, vec![Precondition::of("voted-rules", self.has_voted_rules(action))]))
    }

    async fn is_cured(&self, action: &Action, deadline: Duration) -> Result<String, String> {
        if let Some(check) = &self.check {
            check.about(action).succeeds(deadline).await?;
            return Ok("the network's check passes".to_owned());
        }
        let mut lost = Vec::new();
        for (member, reading) in self.readings(deadline).await {
            lost.extend(
                (reading != Reading::Up).then(|| format!("{member} is {}", reading.word())),
            );
        }
        if lost.is_empty() { Ok("every peer answers".to_owned()) } else { Err(lost.join(", ")) }
    }

    async fn change(&self, action: &Action, _order: &Order) -> Result<Change, String> {
        // A repair of the whole cluster also reaches hosts that have no fault.
        if let Ok(fact) = self.is_cured(action, ASK / 3).await {
            return Ok(Change::Made(Execution::new(Answer::AlreadyApplied, fact)));
        }
        let saved = self.save.about(action).succeeds(ASK).await?;
        Ok(Change::OnTrial(Box::new(Trial {
            change: self.repair.about(action),
            undo: self.restore.about(action).with_input(saved),
            file: self.undo.clone(),
        })))
    }

    fn undo_file(&self) -> Option<&UndoFile> {
        Some(&self.undo)
    }
}
