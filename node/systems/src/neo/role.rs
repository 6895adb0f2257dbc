//! The chain as the own node shows it: votes, peers and conflicting signatures.

use std::net::SocketAddr;
use std::time::Duration;

use data_encoding::HEXLOWER;
use quorate_attest::id::Word;
use quorate_attest::reading::{Alarm, AlarmKind, AlarmSubject};
use quorate_member::host::join::join_all;
use quorate_member::host::patience;
use quorate_member::primitive::chain::{
    Chain, ChainState, Conflict, EVERY_VOTE_SHOWS, Peer, PeerMinimum, Validator, ValidatorName,
};
use quorate_platform::blocking;
use tokio::time::Instant;

use super::conditions::STALL_BLOCKS;
use super::listener::OwnNode;
use super::message::Key;
use super::nodes::{Node, NodeStatus, quorum};
use super::reading::NO_BLOCK;
use super::traffic::turn;
use super::{NeoAdapter, NeoGoConfig, consensus_log};

/// The time that the members' names get to resolve. A slow one serves a later call.
const LOOKUP: Duration = Duration::from_millis(500);

#[quorate_macros::async_impl]
impl Chain for NeoAdapter {
    async fn state(&self, deadline: Duration) -> Result<ChainState, String> {
        let state = patience::timeout(deadline, Box::pin(self.read_state())).await.ok().flatten();
        state.ok_or_else(|| {
            self.listener.note_node(None);
            NO_BLOCK.to_owned()
        })
    }

    async fn conflicts(&self, _deadline: Duration) -> Vec<Conflict> {
        // Only a running agent asks, so no command of an operator connects to the node.
        if self.listens {
            self.listener.start();
        }
        let logged = match self.files.clone().filter(|_| self.own.validator) {
            Some(files) => {
                let read = move || files.log().map(|log| consensus_log::second_signer(&log));
                blocking::run(read).await.ok().and_then(Result::ok).unwrap_or_default()
            }
            None => Vec::new(),
        };
        self.listener.update(|traffic| {
            let now = Instant::now();
            traffic.forget_old_conflicts(now);
            for (block, validator) in logged {
                traffic.note_second_signer(block, validator, now);
            }
        });
        self.listener.read(|traffic| {
            let conflict = |&(key, height): &(Key, u64), evidence: Option<Vec<u8>>| {
                Some(Conflict { signer: self.name_of(&key)?, height, evidence })
            };
            let proposals = traffic.double_proposals.keys().filter_map(|at| conflict(at, None));
            let proofs = traffic.double_commits.iter().filter(|it| it.1.1.is_proof == Some(true));
            let commits = proofs.filter_map(|(at, (_, pair))| {
                conflict(at, Some(pair.evidence.clone().into_bytes()))
            });
            proposals.chain(commits).collect()
        })
    }

    async fn state_digest(&self, height: u64, deadline: Duration) -> Option<Word> {
        patience::timeout(deadline, self.rpc.state_root(height)).await.ok()??.parse().ok()
    }

    async fn explain_stall(&self, state: &ChainState, deadline: Duration) -> String {
        let chain = self.survey(deadline).await;
        Box::pin(self.explain(&chain, state.height)).await
    }
}

impl NeoAdapter {
    /// Returns neo-go's configuration, or the defaults where none can be read.
    pub(super) async fn go_config(&self) -> NeoGoConfig {
        let Some(files) = self.files.clone() else { return NeoGoConfig::default() };
        blocking::run(move || files.config()).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the connections that a restarted node would get from the listener. That waits for the
    /// node's RPC, and for another peer.
    pub(super) fn local_peers(&self, config: &NeoGoConfig) -> usize {
        usize::from(self.listener.is_listening() && config.min_peers > 1 && !config.rpc_starts_late)
    }

    async fn read_state(&self) -> Option<ChainState> {
        let (status, keys) = tokio::join!(self.rpc.says(), self.rpc.validator_keys());
        let status = status?;
        let validators = match keys.zip(status.magic) {
            Some((keys, magic)) => self.read_votes(magic, keys, status.height).await?,
            None => Vec::new(),
        };
        let (block_time, config) = (status.block_time(), self.go_config().await);
        let usual = block_time.saturating_mul(STALL_BLOCKS);
        let more = usual.saturating_mul(extra_thresholds(&validators, status.height));
        let threshold = self.stall.unwrap_or(config.idle_time().saturating_add(usual));
        let overdue_at = self.stall.unwrap_or(threshold.saturating_add(more));
        let node = self.own_node(&status, &config, status.age >= threshold / 2).await;
        self.listener.note_node(node);
        let (count, local) = (config.min_peers, self.local_peers(&config));
        let peers = self.name_peers(&status.peers).await;
        Some(ChainState {
            height: status.height,
            age: status.age,
            block_time,
            overdue_at: Some(overdue_at),
            // The listener may miss any message, so only a turn as the primary shows for certain.
            votes_show_within: (validators.len() as u64).max(EVERY_VOTE_SHOWS),
            validators,
            peers,
            peer_minimum: (count > 0).then_some(PeerMinimum { setting: "MinPeers", count, local }),
        })
    }

    /// Reads the headers up to `height`, and returns each validator with its last vote.
    async fn read_votes(&self, magic: u32, keys: Vec<Key>, height: u64) -> Option<Vec<Validator>> {
        let mut blocks = Vec::new();
        self.listener.update(|traffic| blocks.extend(traffic.follow(magic, keys, height)));
        let asked: Vec<_> = blocks.iter().map(|block| self.rpc.header(*block)).collect();
        for (block, header) in blocks.iter().zip(join_all(asked).await) {
            let (primary, time_ms) = header?;
            self.listener.update(|it| it.note_header(*block, primary, time_ms, Instant::now()));
        }
        self.listener.read(|traffic| {
            let validator = |key: &Key| {
                Some(Validator {
                    name: self.name_of(key)?,
                    power: 1,
                    voted: Some(traffic.voted(key)),
                })
            };
            traffic.keys().iter().map(validator).collect()
        })
    }

    async fn own_node(
        &self,
        status: &NodeStatus,
        config: &NeoGoConfig,
        is_stalled: bool,
    ) -> Option<OwnNode> {
        let addresses = addresses(&self.own, status.port).await;
        Some(OwnNode {
            addresses,
            magic: status.magic?,
            peers: status.peers.len(),
            min_peers: config.min_peers,
            max_peers: config.max_peers(),
            lag: self.lag(&status.tip()),
            is_stalled,
        })
    }

    fn name_of(&self, key: &Key) -> Option<ValidatorName> {
        match self.members.get(key) {
            Some(member) => Some(ValidatorName::Member(member.clone())),
            None => HEXLOWER.encode(key).parse().ok().map(ValidatorName::Foreign),
        }
    }

    /// Names each peer after the member at its address and port, or else after the only one on its host.
    pub(super) async fn name_peers(&self, connections: &[SocketAddr]) -> Vec<Peer> {
        let asked: Vec<_> = self.nodes.iter().map(|node| addresses(node, None)).collect();
        let mut known = Vec::new();
        for (node, found) in self.nodes.iter().zip(join_all(asked).await) {
            known.extend(found.into_iter().filter_map(|at| Some((node.member.parse().ok()?, at))));
        }
        connections.iter().map(|it| Peer::named((it.ip(), Some(it.port())), &known)).collect()
    }

    /// Returns the alarms for double Commits that are no proof, or not yet. The agent raises the others.
    pub(super) fn alarms_without_evidence(&self) -> Vec<Alarm> {
        self.listener.read(|traffic| {
            let all = &traffic.double_commits;
            let is_proven =
                |key: &Key| all.iter().any(|it| it.0.0 == *key && it.1.1.is_proof == Some(true));
            let mut alarms: Vec<Alarm> = Vec::new();
            for ((key, block), (_, pair)) in all.iter().filter(|it| !is_proven(&it.0.0)) {
                let subject = match self.name_of(key) {
                    Some(ValidatorName::Member(member)) => AlarmSubject::Member(member),
                    Some(ValidatorName::Foreign(key)) => AlarmSubject::Validator(key),
                    None => continue,
                };
                let next = match pair.is_proof {
                    None => "a ban is considered once that block exists",
                    Some(_) => {
                        "restarts in that round could explain them, so this agent proposes no \
                         ban; its log has both, for `quorate ban --evidence`"
                    }
                };
                let text = format!("two conflicting Commits at height {block}; {next}");
                let alarm = Alarm::new(AlarmKind::DoubleSign, subject, text);
                if !alarms.iter().any(|known| known.is_like(&alarm)) {
                    alarms.push(alarm);
                }
            }
            alarms
        })
    }
}

async fn addresses(node: &Node, port: Option<u16>) -> Vec<SocketAddr> {
    tokio::time::timeout(LOOKUP, node.addresses(port)).await.unwrap_or_default()
}

/// Returns how many further stall thresholds the block after `height` may take. One absent primary costs
/// 6 block times and two in a row 14, and each further one doubles that. Any one may have just failed.
fn extra_thresholds(validators: &[Validator], height: u64) -> u32 {
    let count = validators.len();
    let is_present = |view: usize| {
        let primary = &validators[turn(height.saturating_add(1), view, count)];
        primary.voted.is_some_and(|voted| height.saturating_sub(voted) <= count as u64)
    };
    let faulty = count - quorum(count);
    let absent = (0..faulty).filter(|view| is_present(*view)).nth(1).unwrap_or(faulty);
    2_u32.saturating_pow(u32::try_from(absent.saturating_sub(1)).unwrap_or(u32::MAX)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_primaries_in_a_row_delay_the_alarm() {
        // The primaries of block 140 are validator 0, then the last one, and so on backwards.
        for (count, absent, wanted) in [
            (0, vec![], 0),
            (4, vec![0], 0),
            (7, vec![], 0),
            (7, vec![3], 0),
            (7, vec![0], 1),
            (7, vec![6], 1),
            (10, vec![0, 9], 3),
        ] {
            let validator = |at: usize| Validator {
                name: ValidatorName::Foreign("key".parse().unwrap()),
                power: 1,
                voted: Some(if absent.contains(&at) { 100 } else { 139 }),
            };
            let validators: Vec<Validator> = (0..count).map(validator).collect();
            assert_eq!(extra_thresholds(&validators, 139), wanted, "{count}, {absent:?}");
        }
    }
}
