//! The node's readings. The position is the sum of its vaults' heights, without the [`blocks`](super::blocks)
//! that it lacks. The API shows no history.
//!
//! A leader that has lost its majority still names itself, so the other voters must confirm it. Only such
//! a confirmed leader of one Raft group says that it serves. Its voters may be fewer than the charter's.

use std::time::Duration;

use quorate_attest::id::Word;
use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Reading, ReadingProblem, Role};
use quorate_member::host::join::join_all;
use quorate_member::host::{disk_identity, patience};
use quorate_member::own_ids::history_of;
use quorate_member::primitive::{Cutoff, DiskError, DiskRead, MemberReader, Symptom, Unsaved};
use quorate_platform::{blocking, file};
use quorate_proto::pb::v1::HostCheck;
use quorate_proto::shell;

use super::Ledger;
use super::catch_up;
use super::cluster::NodeStatus;
use super::version::Version;

/// The time that the other nodes get to name their leader.
const OTHERS: Duration = Duration::from_secs(1);
const REPLACE: &str = "hold, remove and wipe it, and add it again on a copy of a sound member \
                       (docs/systems/inferadb-ledger.md)";

#[quorate_macros::async_impl]
impl MemberReader for Ledger {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let own = self.own_status(deadline.mul_f32(0.7)).await.map_err(|why| {
            let next = match self.version_on_disk() {
                Some(Version::A) => "a start would empty the node, so rejoin it if it has stopped",
                Some(Version::A2 | Version::A3 | Version::B) => "start the node",
                None => "start the node, but rejoin it instead if its data was moved aside",
            };
            format!("{why}; {next}, or check it in `nodes` of [adapter.inferadb-ledger]")
        })?;
        let rest = OTHERS.min(deadline / 4);
        let (has_quorum, short) =
            tokio::join!(self.has_quorum(&own, rest), self.shortfall(&own, rest));
        let gap = short.vault.and_then(|vault| {
            let detail = format!(
                "it lacks up to {} blocks and their keys, the first in vault {vault}, because it caught up from a snapshot",
                short.lacking
            );
            Trouble::new("lacks-blocks", detail, REPLACE)
        });
        let problem = match own.emptied() {
            Some(vault) => {
                Some(format!("{} its vault {vault}; rejoin it", ReadingProblem::Emptied))
            }
            None if let Some(gap) = &gap => Some(format!("{}; {}", gap.detail, gap.cure)),
            None if !own.members.contains_key(&own.id) => Some(self.not_added(own.id)),
            None if own.members.get(&own.id) != Some(&true) => {
                Some("it is not a voter; add it, or wait until it is promoted".to_owned())
            }
            None => (has_quorum == Some(false)).then(|| {
                let next = match own.version {
                    Version::A => "reconnect them, but restart no node: a start empties it",
                    Version::A2 | Version::A3 | Version::B => "start or reconnect them",
                };
                format!("no majority of the voters follows its leader; {next}")
            }),
        };
        let held = own.position().saturating_sub(short.lacking);
        let mut reading = Reading::at(own.emptied().is_none().then_some(held));
        reading.trouble = gap.map(Box::new);
        reading.participating = if problem.is_some() { Some(false) } else { has_quorum };
        reading.role = match (own.leader == own.id, has_quorum) {
            // Each vault has a leader of its own.
            _ if own.version == Version::B => Some(Role::NotApplicable),
            (true, Some(true)) => Some(Role::Writer),
            (true, None) => None,
            (true, Some(false)) | (false, _) => Some(Role::Follower),
        };
        let serves = reading.role == Some(Role::Writer) && problem.is_none();
        reading.serving = has_quorum.filter(|has_quorum| !has_quorum || serves);
        reading.problem = problem;
        reading.history = self.history_by_id().await;
        self.ids.learn(&mut reading);
        if let Some(directory) = self.directory.clone().filter(|_| own.version != Version::A) {
            self.footprint.note(directory);
        }
        Ok(reading)
    }

    async fn read_unsaved(&self, cutoff: Cutoff, deadline: Duration) -> Option<Unsaved> {
        if cutoff == Cutoff::Copy {
            return None;
        }
        let stops = cutoff == Cutoff::Stop;
        Box::pin(self.unsaved(stops, deadline)).await
    }

    /// Only a disk without data has a position. Version A discards its state at a start, and the others
    /// keep their heights in files that only the Ledger reads.
    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        if !of.is_own() {
            return Err(DiskError::Unsupported(None));
        }
        let directory = self.directory.clone().ok_or(DiskError::Unsupported(None))?;
        let failed = format!("cannot list {}", directory.display());
        let names = blocking::run(move || disk_identity::entries(&directory)).await;
        let names =
            names.map_err(|why| why.to_string())?.map_err(|why| format!("{failed}: {why}"))?;
        // Quorate's own files are hidden.
        if names.iter().all(|name| name == "node_id" || name.as_encoded_bytes().starts_with(b".")) {
            return Ok(Reading::at(Some(0)));
        }
        let mut disk = Reading { history: self.history_by_id().await, ..Reading::default() };
        self.ids.recognise(&mut disk);
        if disk.history.is_some() {
            let why = "its data has another node's id; put its own data back, or rejoin it";
            disk.problem = Some(why.to_owned());
            return Ok(disk);
        }
        Err(DiskError::Unsupported(Some("only a start of the Ledger gives its heights".to_owned())))
    }

    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        if symptom != Symptom::Stopped {
            return None;
        }
        // Such a node starts on its own data, and needs no rejoin.
        if self.version_on_disk().is_some_and(|version| version != Version::A) {
            return None;
        }
        let now = self.ask(deadline / 2).await;
        let (why, next) = now.members().find_map(|(_, source)| catch_up::obstacle(source, None))?;
        Trouble::new(cause::CANNOT_REJOIN, format!("it cannot come back: {why}"), next)
    }

    async fn limits(&self, deadline: Duration) -> Vec<HostCheck> {
        let running = self.own_status(deadline).await.ok().map(|own| own.version);
        let has_procedure = self.declare.as_ref().is_some_and(|it| it.procedure.is_some());
        let version = running.or(self.version_on_disk()).filter(|_| !has_procedure);
        let fix = "run such a commit, or set declare.procedure to a recovery of your own";
        let why = version.and_then(Version::cannot_be_recovered);
        Vec::from_iter(why.map(|why| HostCheck::failed("version", why, fix)))
    }

    async fn was_started(&self) -> Option<bool> {
        // Only an empty directory gives a position.
        self.directory.as_ref()?;
        Some(
            self.read_disk(DiskRead::Whole, Duration::ZERO)
                .await
                .ok()
                .is_none_or(|disk| disk.position.is_none()),
        )
    }
}

impl Ledger {
    /// Returns the history that stands for the node id in the data directory.
    async fn history_by_id(&self) -> Option<Word> {
        let path = self.directory.as_ref()?.join("node_id");
        let id = blocking::run(move || file::read_text(&path, file::LINE_BYTES_MAX).ok()).await;
        history_of(id.ok()??.trim())
    }

    /// Asks the own node for its members and its vaults' tips.
    pub(super) async fn own_status(&self, deadline: Duration) -> Result<NodeStatus, String> {
        let node = self.node(&self.member);
        let node = node.ok_or("its address is not configured")?;
        let asked = patience::timeout(deadline, node.tips(self.caller, deadline)).await;
        asked.unwrap_or_else(|_| Err(format!("no answer within {} ms", deadline.as_millis())))
    }

    /// Returns the problem of the own node `id`, which waits outside the cluster.
    fn not_added(&self, id: u64) -> String {
        let node = self.node(&self.member);
        let address = node.map(|node| format!("address={}", node.address())).unwrap_or_default();
        let add = shell::quorate("proposal create add-member")
            .argument(format_args!("member:{}", self.member))
            .option("--param", format_args!("node-id={id}"))
            .option("--param", address)
            .option("--reason", "new")
            .flag("--approve");
        format!("{}; rejoin it, or if it is new run `{add}`", ReadingProblem::NotAdded)
    }

    /// Returns whether the node's leader answers and a majority of the voters names it.
    async fn has_quorum(&self, own: &NodeStatus, deadline: Duration) -> Option<bool> {
        let others = self.nodes.iter().filter(|node| node.member != self.member);
        let asked = others.map(|node| async move {
            let both = tokio::try_join!(node.client.node(deadline), node.client.cluster(deadline));
            both.ok().map(|(node, cluster)| (node.node_id, cluster.leader_id))
        });
        let answers = join_all(asked).await.into_iter().flatten().chain([(own.id, own.leader)]);
        let live: Vec<_> = answers.filter(|(id, _)| own.members.get(id) == Some(&true)).collect();
        let voters = own.members.values().filter(|votes| **votes).count();
        let following = live.iter().filter(|(_, leader)| *leader == own.leader).count();
        if following * 2 > voters && live.contains(&(own.leader, own.leader)) {
            return Some(true);
        }
        // A restarted node of version B may name no leader although it has one.
        let may_have = own.version == Version::B && live.len() * 2 > voters;
        (!may_have && voters <= self.nodes.len()).then_some(false)
    }
}
