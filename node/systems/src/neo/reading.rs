//! The node's readings: the network's magic, the height, and whether it keeps up and signs.
//!
//! No RPC shows whether a transaction would be included now, so `serving` stays unknown.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{Reading, Role};
use quorate_member::host::patience;
use quorate_member::primitive::chain::LAG_MAX;
use quorate_member::primitive::chain::missed_max;
use quorate_member::primitive::{DiskError, DiskRead, FileGroup, LIMIT, MemberReader};
use quorate_platform::blocking;
use quorate_proto::pb::v1::HostCheck;

use super::message::Key;
use super::nodes::Tip;
use super::traffic::Traffic;
use super::{NeoAdapter, consensus_log};

pub(super) const NO_BLOCK: &str = "its JSON-RPC gives no newest block";
pub(super) const NO_KEY: &str = "its wallet holds no validator key";
pub(super) const GIVE_KEY: &str = "put the validator's wallet into Consensus.UnlockWallet and restart \
                                   it, or have its key elected";
const NOT_ELECTED: &str = "its key in [evidence] is not in the validator set; have it elected, or \
                           put its new key there on every agent";
const NOT_SIGNING: &str = "it follows the chain, but has not been seen voting for two turns as the \
                           primary; check its consensus service, its wallet and its log";

#[quorate_macros::async_impl]
impl MemberReader for NeoAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let tip = patience::timeout(deadline / 2, self.rpc.tip()).await;
        let Some(tip) = tip.ok().flatten() else { return Err(self.explain_silence().await) };
        let mut reading = Reading::at(Some(tip.height));
        reading.role = Some(Role::NotApplicable);
        reading.history = tip.network.and_then(|magic| magic.to_string().parse().ok());
        reading.alarms = self.alarms_without_evidence();
        if let Some(lag) = self.lag(&tip) {
            let keeps_up = lag <= u64::from(LAG_MAX);
            reading.participating = Some(keeps_up);
            let next = if self.context.is_some() {
                "if it has no peers and is not banned, propose `reset-peers`"
            } else {
                "check its peers and its log"
            };
            reading.problem =
                (!keeps_up).then(|| format!("it is {lag} blocks behind the others; {next}"));
        }
        if let Some(files) = &self.files {
            reading.trouble =
                self.saving.check(files, tip.height, deadline / 4).await.map(Box::new);
        }
        let is_long = tip.age > tip.block_time.saturating_mul(LAG_MAX);
        if reading.participating != Some(false) && self.lacks_key(tip.height, is_long).await {
            reading.participating = Some(false);
            reading.problem = Some(format!("{NO_KEY}; {GIVE_KEY}"));
            reading.trouble = Trouble::new("no-validator-key", NO_KEY, GIVE_KEY).map(Box::new);
        }
        if reading.participating == Some(true)
            && let Some(why) = self.missing_vote(&tip)
        {
            (reading.participating, reading.problem) = (Some(false), Some(why.to_owned()));
        }
        Ok(reading)
    }

    async fn limits(&self, _deadline: Duration) -> Vec<HostCheck> {
        let (mut checks, is_validator) = (Vec::new(), self.own.validator);
        if is_validator && self.members.values().all(|member| member.as_str() != self.own.member) {
            checks.push(HostCheck::warning(
                LIMIT,
                "the validator's key is unknown, so it reads as participating even if it does not sign",
                "add its key to [evidence] on every agent",
            ));
        }
        let Some(files) = self.files.clone() else { return checks };
        let needs_log = is_validator && self.committed.is_none();
        let read = blocking::run(move || {
            let fact = "nothing would show that this validator has not committed, so it would not \
                        be restarted for a view change";
            let fix = files.log().err().filter(|_| needs_log);
            [files.limit(is_validator), fix.map(|fix| HostCheck::warning(LIMIT, fact, fix))]
        });
        match read.await {
            Ok(found) => checks.extend(found.into_iter().flatten()),
            Err(why) => {
                checks.push(HostCheck::unknown(LIMIT, why.to_string(), "read the agent's log"))
            }
        }
        checks
    }

    async fn files(&self, group: FileGroup, _: Duration) -> Result<Vec<PathBuf>, String> {
        if group == FileGroup::Disks {
            let (files, context) = (self.files.clone(), self.context.clone());
            let find = move || match files {
                Some(files) => files.database_directory(),
                None => context?.data_directory().ok(),
            };
            return Ok(Vec::from_iter(blocking::run(find).await.ok().flatten()));
        }
        if group != FileGroup::Signing {
            return Ok(Vec::new());
        }
        // neo-go keeps no record of what it has signed.
        let Some(context) = self.context.clone() else { return Ok(Vec::new()) };
        let path = blocking::run(move || context.path()).await.map_err(|why| why.to_string())?;
        Ok(vec![path?])
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        if !of.is_own() {
            return Err(DiskError::Unsupported(None));
        }
        let files = self.files.clone().ok_or(DiskError::Unsupported(None))?;
        blocking::run(move || files.read_database()).await.map_err(|why| why.to_string())?
    }
}

impl NeoAdapter {
    async fn explain_silence(&self) -> String {
        const CHECK: &str = "check its rpc in [adapter.neo] nodes";
        if self.supervisor.find().is_none() {
            return format!("{NO_BLOCK}; start the node, or {CHECK}");
        }
        let config = self.go_config().await;
        let late = if config.rpc_starts_late {
            format!(
                ". With StartWhenSynchronized, a new process opens its RPC only with {} peers \
                 (MinPeers) and their blocks",
                config.min_peers
            )
        } else {
            String::new()
        };
        format!("its process runs, but {NO_BLOCK}; read its log, and {CHECK}{late}")
    }

    /// Returns whether the own validator's log shows that it only watches the rounds at `height`.
    pub(super) async fn lacks_key(&self, height: u64, is_long: bool) -> bool {
        let Some(files) = self.files.clone().filter(|_| self.own.validator) else { return false };
        let read = blocking::run(move || consensus_log::watches_only(&files.log().ok()?, is_long));
        // Another block is from a log that this process does not write.
        read.await.ok().flatten().is_some_and(|block| block.abs_diff(height) <= u64::from(LAG_MAX))
    }

    /// Explains why the own validator has no part in a chain that goes on.
    fn missing_vote(&self, tip: &Tip) -> Option<&'static str> {
        let (key, _) = self.members.iter().find(|(_, it)| it.as_str() == self.own.member)?;
        let why = self.listener.read(|traffic| absence(traffic, key, tip))?;
        // In a stall, every node at the height must count for the alarm and for a view change's floor.
        let goes_on = tip.age < self.threshold(tip.block_time).ok()? / 4 * 3;
        (self.own.validator && goes_on).then_some(why)
    }
}

/// Judges `key` by the votes that the floors use. It gets one turn more, because an honest validator
/// can lose one.
fn absence(traffic: &Traffic, key: &Key, tip: &Tip) -> Option<&'static str> {
    let (keys, height) = (traffic.keys(), traffic.height());
    if keys.is_empty() || height.saturating_add(u64::from(LAG_MAX)) < tip.height {
        return None;
    }
    if !keys.contains(key) {
        return Some(NOT_ELECTED);
    }
    let missed = height.saturating_sub(traffic.voted(key).max(traffic.elected(key)));
    (missed > missed_max(tip.block_time, 2 * keys.len() as u64)).then_some(NOT_SIGNING)
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const KEYS: [Key; 4] = [[0; 33], [1; 33], [2; 33], [3; 33]];

    /// Judges `key` at `top`, by the headers up to `read`. The last validator misses its turns after 19.
    fn judged(key: &Key, (read, top): (u64, u64)) -> Option<&'static str> {
        let mut traffic = Traffic::default();
        for height in 1..=read {
            for block in traffic.follow(7, KEYS.to_vec(), height) {
                let turn = usize::try_from(block % 4).unwrap();
                let primary = if block > 19 { turn.min(2) } else { turn };
                traffic.note_header(block, primary, 0, Instant::now());
            }
        }
        absence(&traffic, key, &tip(top))
    }

    fn tip(height: u64) -> Tip {
        let (age, block_time) = (Duration::ZERO, Duration::from_secs(1));
        Tip { height, age, dated: age, block_time, network: None }
    }

    #[test]
    fn a_newly_elected_validator_gets_two_turns() {
        let (mut traffic, new) = (Traffic::default(), [9; 33]);
        traffic.follow(7, KEYS.to_vec(), 100);
        let mut judged = |height: u64| {
            for block in traffic.follow(7, vec![KEYS[0], KEYS[1], KEYS[2], new], height) {
                traffic.note_header(block, 0, 0, Instant::now());
            }
            absence(&traffic, &new, &tip(height))
        };
        assert_eq!([101, 109, 110].map(&mut judged), [None, None, Some(NOT_SIGNING)]);
    }

    #[test]
    fn a_validator_is_absent_only_after_two_missed_turns_or_outside_the_set() {
        assert!((1..40).all(|height| judged(&KEYS[0], (height, height)).is_none()));
        assert_eq!(judged(&KEYS[3], (27, 27)), None);
        assert_eq!(judged(&KEYS[3], (28, 28)), Some(NOT_SIGNING));
        assert_eq!(judged(&[9; 33], (5, 5)), Some(NOT_ELECTED));
        assert_eq!(judged(&KEYS[3], (30, 40)), None, "the newest headers are not read yet");
        assert_eq!(judged(&[9; 33], (0, 0)), None, "the set is not known yet");
    }
}
