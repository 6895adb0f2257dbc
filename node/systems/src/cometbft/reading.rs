//! The node's readings: the chain's id, the height, and whether it keeps up and votes.
//!
//! No RPC shows whether a transaction would be included now, so `serving` stays unknown.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{Reading, Role};
use quorate_member::primitive::chain::LAG_MAX;
use quorate_member::primitive::{FileGroup, LIMIT, MemberReader, Symptom};
use quorate_platform::blocking;
use quorate_proto::pb::v1::HostCheck;

use super::CometAdapter;
use super::settings::Settings;
use super::snapshot::{Look, Snapshot};

/// The blocks that a validator may miss in a row.
const MISSED_MAX: u64 = 5;
pub(super) const CATCHING_UP: &str =
    "it is catching up, and joins consensus once a peer shows that it has; check its peers";

/// Whether the node does its part, or else why not and the next step.
#[derive(Debug)]
pub(super) enum Standing {
    TakesPart,
    Unknown(String),
    Out(String),
}

impl CometAdapter {
    /// Returns the node's home, and the folder of its database.
    async fn directories(&self) -> Vec<PathBuf> {
        let Some(home) = self.home.clone() else { return Vec::new() };
        let find = move || {
            let settings = Settings::read(&home).ok().flatten();
            let database = settings.and_then(|it| Some(home.join(it.text("db_dir")?)));
            Vec::from_iter([home].into_iter().chain(database))
        };
        blocking::run(find).await.unwrap_or_default()
    }
}

#[quorate_macros::async_impl]
impl MemberReader for CometAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let look = self.look(deadline * 2 / 3).await.map_err(|why| {
            format!(
                "its RPC fails ({why}); if the node runs, check its rpc in [adapter.cometbft], and \
                 otherwise start it"
            )
        })?;
        let (standing, halt, status) = match look {
            Look::CatchingUp(status) => {
                let halt = self.halts.of_running(status.height, false, deadline / 4).await;
                (Standing::Out(CATCHING_UP.to_owned()), halt, status)
            }
            Look::Following(now) => (self.standing(&now), now.halt, now.status),
        };
        let mut reading = Reading::at(Some(status.height));
        reading.trouble = halt.map(Box::new);
        reading.role = Some(Role::NotApplicable);
        reading.history = status.chain.parse().ok();
        (reading.participating, reading.problem) = match standing {
            Standing::TakesPart => (Some(true), None),
            Standing::Unknown(why) => (None, Some(why)),
            Standing::Out(why) => (Some(false), Some(why)),
        };
        if reading.participating == Some(true) {
            reading.flushed = self.signing.note(deadline / 10).await.min(reading.position);
        }
        Ok(reading)
    }

    async fn files(&self, group: FileGroup, deadline: Duration) -> Result<Vec<PathBuf>, String> {
        match group {
            FileGroup::Signing => self.signing.files(self.own.key.is_some(), deadline / 2).await,
            FileGroup::Disks => Ok(self.directories().await),
            FileGroup::Data | FileGroup::Certificates => Ok(Vec::new()),
        }
    }

    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        if symptom != Symptom::Stopped {
            return None;
        }
        let read = self.agent.remembered().and_then(|it| it.own?.reading.position);
        let signed = self.signing.read(deadline / 2).await.map(|(_, height)| height);
        self.halts.of_stopped(read.max(signed)?, deadline / 2).await
    }

    async fn limits(&self, deadline: Duration) -> Vec<HostCheck> {
        let (mut checks, home) = (Vec::new(), self.home.clone());
        let settings = blocking::run(move || Settings::read(&home?).ok()?).await.ok().flatten();
        if settings.is_some_and(|settings| settings.waits_for_transactions()) {
            checks.push(HostCheck::warning(
                LIMIT,
                "the chain waits for transactions, so evidence and absent validators show only with \
                 the next one",
                "set create_empty_blocks_interval on every validator",
            ));
        }
        let votes = matches!(self.look(deadline).await, Ok(Look::Following(now)) if now.own_voter().is_some());
        if votes && self.own.key.is_none() {
            checks.push(HostCheck::warning(
                LIMIT,
                "this validator has no key in [adapter.cometbft] nodes, so the floor takes it for \
                 the largest one",
                "add its Ed25519 `key` on every agent; evidence for another type of key needs \
                 format = \"exec\"",
            ));
        }
        if votes && self.signing.read(deadline).await.is_none() {
            checks.push(HostCheck::warning(
                LIMIT,
                "the agent cannot read this validator's signing state, so it would restart a \
                 validator that has lost that state",
                "set [adapter.cometbft] home, and let the agent read priv_validator_state.json; \
                 with a remote signer, pass --ignore limit",
            ));
        }
        checks
    }
}

impl CometAdapter {
    pub(super) fn standing(&self, now: &Snapshot) -> Standing {
        let height = now.status.height;
        let is_alone = now.links.as_ref().is_ok_and(Vec::is_empty)
            && now.voters.iter().any(|voter| voter.address != now.status.address);
        let best = self.others.borrow().height;
        if best.is_some_and(|best| best.saturating_sub(height) > u64::from(LAG_MAX)) {
            let why = "it is behind the other members; check its peers and its log. A restart \
                       lets it catch up faster";
            return Standing::Out(why.to_owned());
        }
        if let Some(why) = self.missing_vote(now) {
            return Standing::Out(why.to_owned());
        }
        if !is_alone {
            return Standing::TakesPart;
        }
        // If no block comes, the others may be the ones that are gone, and the stall must be reported.
        let why = "it has no peers; check its network and persistent_peers".to_owned();
        if now.is_overdue() { Standing::Unknown(why) } else { Standing::Out(why) }
    }

    /// Explains why a node that should vote does not.
    fn missing_vote(&self, now: &Snapshot) -> Option<&'static str> {
        if self.own.address.as_ref().is_some_and(|address| *address != now.status.address) {
            return Some(
                "it signs with another key than its own in [adapter.cometbft] nodes; restore \
                 its key, or correct `key` on every agent",
            );
        }
        let Some(voter) = now.own_voter() else {
            return self.own.key.is_some().then_some(
                "its key is not in the validator set; have it bonded or unjailed, or make it an \
                 enforcer and remove its `key`",
            );
        };
        // While no block is due, a validator that has returned has nothing to vote on.
        let missed = now.status.height.saturating_sub(voter.voted);
        (missed > MISSED_MAX && now.overdue_at.is_some()).then_some(
            "the last blocks lack its vote; check its signer, its peers and its application",
        )
    }
}
