//! Restarts of a member: one is executed only if the member can find its cluster again.

use std::time::Duration;

use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_member::host::join::join_all;
use quorate_member::primitive::operation::{Comparison, Examined, Found, Operations, Watch};
use quorate_member::primitive::restart::{LOST_DATA, Voters, needs_rejoin};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::{Action, Precondition, PrepareRefused, Witness};
use quorate_member::probe::Presence;

use super::adapter::{AGAIN, FileAdapter, PATIENCE, data_in, witness_of};

const LOOK: Duration = Duration::from_secs(1);

/// The data that a restart would start the member on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Data {
    Present,
    /// It held data on this host, and holds none now.
    Lost,
    /// It holds none, and is not known to have held any on this host.
    Blank,
}

impl Data {
    /// Judges the answer of `has_data`, with the source and position of the last reading.
    fn of(has_data: bool, last: Option<(Source, u64)>) -> Self {
        match (has_data, last) {
            (false, Some((_, 1..))) => Self::Lost,
            // A start that never joined leaves files, which read as empty.
            (false, _) | (true, Some((Source::Disk, 0))) => Self::Blank,
            (true, _) => Self::Present,
        }
    }
}

impl FileAdapter {
    /// Returns whether another member holds data. If only an unread one may, the log decides.
    async fn cluster_has_data(&self) -> bool {
        let best = self.agent.cluster_readings().await.ok().and_then(|all| {
            let others = all.iter().filter(|(name, _)| **name != self.here.member);
            let positions = Vec::from_iter(others.map(|(_, note)| note?.reading.position));
            let best = positions.iter().flatten().max().copied();
            best.filter(|best| *best > 0 || !positions.contains(&None))
        });
        let has_run = self.agent.cluster_has_run(&self.here.cluster) == Some(true);
        best.map_or(has_run, |position| position > 0)
    }

    /// Returns a failed condition if the member needs a rejoin. Started without one, it would answer
    /// its probe outside the cluster, and a member that answers is not rejoined.
    async fn lacks_data(&self, has_data: bool) -> Option<Precondition> {
        let own = self.agent.remembered().and_then(|readings| readings.own);
        let mut last = own.and_then(|note| Some((note.source, note.reading.position?)));
        // The agent reports no new reading of the disk while it executes a decision.
        if self.is_restarting() && matches!(last, None | Some((_, 0))) {
            let disk = Box::pin(self.read_stopped()).await.ok().and_then(|disk| disk.position);
            last = disk.map(|position| (Source::Disk, position)).or(last);
        }
        let why = match Data::of(has_data, last) {
            Data::Present => return None,
            Data::Lost => LOST_DATA,
            Data::Blank => {
                let has_steps = self.here.file.join.has_steps() || self.here.file.relist.is_some();
                if !has_steps || !Box::pin(self.cluster_has_data()).await {
                    return None;
                }
                "has no data, and joins only by the steps of [join]"
            }
        };
        Some(needs_rejoin(&self.here.member, why))
    }

    /// Counts this member and the others that are not declared dead.
    async fn count_voters(&self) -> Voters {
        let dead = self.agent.dead_members(&self.here.cluster).unwrap_or_default();
        let mut ports = self.ports();
        ports.retain(|(name, _)| *name != self.here.member && !dead.contains(name));
        let found =
            join_all(ports.iter().map(|(_, port)| port.presence(LOOK)).collect::<Vec<_>>()).await;
        let silent = found.iter().filter(|it| **it != Presence::Somebody).count();
        Voters { all: found.len() + 1, silent }
    }

    async fn awaited(&self, why: String) -> Found {
        self.count_voters().await.awaited(format!("it runs, but {why}"))
    }

    /// Returns whether a decided restart has this agent as its executor.
    fn is_restarting(&self) -> bool {
        self.agent.executed_kind() == Some(Kind::Restart)
    }

    async fn rejoins(&self, has_data: bool) -> Result<String, String> {
        let file = &self.here.file;
        let needs_start = if has_data { file.alone.cold_start } else { file.first.is_some() };
        let is_stopped = !self.service.is_starting_or_running().await;
        // A look at the others would wait for every lost host, and could not change the result.
        if is_stopped && !needs_start {
            return Ok("it is stopped, and finds its cluster by itself".to_owned());
        }
        let voters = self.count_voters().await;
        if needs_start && voters.silent + 1 == voters.all {
            let start = shell::quorate("system start");
            return Err(format!("{voters}, so after a restart it would wait for them: {start}"));
        }
        if is_stopped { Ok(voters.to_string()) } else { voters.allow_restart() }
    }
}

#[quorate_macros::async_impl]
impl Operations for FileAdapter {
    async fn examine(
        &self,
        _action: &Action,
        _before: Option<&Witness>,
        _deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        if self.is_restarting() {
            // The locks of a reading would look like a member that has not stopped.
            drop(self.disk.take(PATIENCE).await);
        }
        let last = self.lineage.last().unwrap_or_default();
        let has_data = self.has_data().await != Ok(false);
        let mut conditions = vec![Precondition::of("rejoins", self.rejoins(has_data).await)];
        conditions.extend(self.lacks_data(has_data).await);
        Ok(Examined::new(witness_of(&last), conditions))
    }

    async fn perform(&self, _: &Action, _: &Witness, step: &Step) -> Result<Done, StepError> {
        let script = self.here.file.before_restart.as_ref();
        if let Some(script) = script.filter(|_| !self.agent.is_member_down()) {
            let (program, never) = (self.here.program(script, &self.values()), Default::default());
            let ended = program.run(Some(&step.tag), step.left() / 4, &never).await;
            if let Err(why) = script.success(ended) {
                tracing::warn!(why, "the member is restarted all the same");
            }
        }
        Ok(Done::Changed(String::new()))
    }

    async fn compare(&self, _action: &Action, before: &Witness, watch: &mut Watch) -> Comparison {
        watch.pause = AGAIN;
        let (was, now) = (data_in(before), self.now().await);
        let after = witness_of(now.as_ref().unwrap_or(&Default::default()));
        let found = match now {
            Ok(now) if now.participating == Some(true) => {
                let before = was.position.filter(|_| now.history == was.history);
                Found::at(now.position, before, Found::Behind)
            }
            Ok(_) => self.awaited("does not participate".to_owned()).await,
            Err(why) => self.awaited(format!("cannot be read: {why}")).await,
        };
        found.with(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system_file::SystemFile;

    #[test]
    fn a_new_host_is_blank_before_its_first_reading_and_after_a_start_that_never_joined() {
        for (has_data, last, expected) in [
            (false, None, Data::Blank),
            (false, Some((Source::Disk, 0)), Data::Blank),
            (true, Some((Source::Disk, 0)), Data::Blank),
            (false, Some((Source::Memory, 7)), Data::Lost),
            (true, None, Data::Present),
            (true, Some((Source::Memory, 0)), Data::Present),
            (true, Some((Source::Disk, 7)), Data::Present),
        ] {
            assert_eq!(Data::of(has_data, last), expected, "{has_data} {last:?}");
        }
    }

    #[test]
    fn of_the_shipped_systems_only_galera_joins_by_an_ordinary_start() {
        for (name, has_steps) in [("galera", false), ("consul", true), ("mongodb", true)] {
            assert_eq!(SystemFile::load(name).unwrap().join.has_steps(), has_steps, "{name}");
        }
    }
}
