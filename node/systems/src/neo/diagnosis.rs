//! Gathers the facts of a stall from the survey, the listener and the own node's log, and decides
//! whether this agent's validator is to be restarted.

use std::sync::atomic::Ordering;

use quorate_member::primitive::chain::OtherState;
use quorate_member::primitive::{Finding, Precondition};
use tokio::time::Instant;

use super::consensus_log::{Round, Service};
use super::message::Key;
use super::stall::{Activity, Presence, Seat, Stall};
use super::survey::ValidatorSurvey;
use super::{HEIGHT, NeoAdapter};

/// The signal of a stall that this validator may end.
const STALLED: &str = "consensus-stalled";

#[derive(Debug)]
pub(super) struct Diagnosis {
    pub(super) stall: Stall,
    /// The seat of this agent's validator, if it has one.
    pub(super) own: Option<usize>,
    /// The own node's round, if its log shows it.
    log: Option<Round>,
}

impl Diagnosis {
    /// Returns whether the own validator's consensus is known to work.
    pub(super) fn works(&self) -> bool {
        self.own.is_some_and(|own| self.stall.seats[own].activity == Activity::Active)
    }
}

impl NeoAdapter {
    /// Lists the candidates of a stall, best first; none unless the own validator is to be restarted.
    pub(super) async fn candidates(
        &self,
        chain: &ValidatorSurvey<'_>,
        height: u64,
    ) -> Option<Vec<Finding>> {
        Precondition::require(&self.stalled(chain, height)).ok()?;
        let diagnosis = self.diagnose(chain, height).await;
        let cure = diagnosis.stall.cure();
        diagnosis.own.filter(|own| cure.candidates().contains(own))?;
        if let Some(why) = self.obstacle(&diagnosis, height).await {
            if self.warned_at.swap(height, Ordering::Relaxed) != height {
                tracing::warn!(height, why, "cannot propose a view change for this validator");
            }
            return None;
        }
        // The listener shows who has stopped, and those are listed first already.
        let takes_part = !self.listener.is_listening()
            && self.round(height).await.is_ok_and(|it| it.service == Service::Working);
        let finding = |at: &usize| {
            Some(Finding {
                signal: STALLED.to_owned(),
                target: format!("member:{}", diagnosis.stall.seats[*at].member).parse().ok()?,
                params: vec![format!("{HEIGHT} {height}").parse().ok()?],
                evidence: Vec::new(),
                takes_part,
            })
        };
        cure.candidates().iter().map(finding).collect()
    }

    /// Says who is missing after `height`, and what is tried or why nothing is.
    pub(super) async fn explain(&self, chain: &ValidatorSurvey<'_>, height: u64) -> String {
        let diagnosis = self.diagnose(chain, height).await;
        let (stall, cure) = (&diagnosis.stall, diagnosis.stall.cure());
        let facts = stall.describe();
        if let Err(why) = Precondition::require(&self.stalled(chain, height)) {
            return format!("{facts}. No view change is possible ({why})");
        }
        let is_candidate = diagnosis.own.is_some_and(|own| cure.candidates().contains(&own));
        let obstacle = if is_candidate { self.obstacle(&diagnosis, height).await } else { None };
        match obstacle {
            Some(why) => format!("{facts}. {} is not restarted: {why}", self.own.member),
            None => format!("{facts}. {}", stall.describe_cure(&cure)),
        }
    }

    /// Returns the reason why the own validator, which is a candidate, is left alone.
    async fn obstacle(&self, diagnosis: &Diagnosis, height: u64) -> Option<String> {
        match self.has_committed(height).await {
            Ok(false) => {}
            Ok(true) => {
                let why =
                    "it has committed; `quorate status -o json` has the other agents' reasons";
                return Some(why.to_owned());
            }
            Err(why) => return Some(format!("it may have committed: {why}")),
        }
        let config = self.go_config().await;
        if config.is_consensus_off {
            return Some("its configuration says Consensus.Enabled: false; set it to true".into());
        }
        if diagnosis.log.as_ref().is_some_and(|log| log.service == Service::Unsynchronized) {
            return Some(format!(
                "it has not started its consensus, for which it needs {} peers (MinPeers) and their \
                 blocks; connect it to more, or lower MinPeers and restart it",
                config.min_peers
            ));
        }
        self.method(diagnosis, &config).err()
    }

    pub(super) async fn diagnose(&self, chain: &ValidatorSurvey<'_>, height: u64) -> Diagnosis {
        let log = self.round(height).await.ok();
        let (lacks_key, others) =
            (self.lacks_key(height, true).await, self.others.borrow().clone());
        let is_idle = |member: &str| {
            lacks_key && member == self.own.member
                || others.get(member).is_some_and(|it| it.state == OtherState::Idle)
        };
        let (block, now) = (height.saturating_add(1), Instant::now());
        let keys = self.listener.read(|traffic| traffic.keys().to_vec());
        let order = self.in_order(chain, &keys, log.as_ref().and_then(|log| log.own));
        let own = order.iter().position(|(member, _)| *member == self.own.member);
        let is_listening = self.listener.is_listening() && keys.len() == order.len();
        let mut stall = self.listener.read(|traffic| {
            let round = traffic.round(block).filter(|_| keys.len() == order.len());
            let seat = |(at, (member, claimed)): (usize, &(&str, Option<u64>))| {
                let sender = round.and_then(|round| round.senders.get(&keys[at]));
                let is_active = sender.is_some_and(|it| it.is_active(chain.block_time(), now));
                let commits_twice =
                    sender.is_some() && traffic.double_commits.contains_key(&(keys[at], block));
                Seat {
                    member: (*member).to_owned(),
                    presence: match claimed {
                        None => Presence::Down,
                        Some(claimed) if *claimed < height => Presence::Behind,
                        Some(claimed) if *claimed > height => Presence::Ahead,
                        Some(_) if is_idle(member) => Presence::Idle,
                        Some(_) => Presence::Level,
                    },
                    activity: match (is_listening, is_active) {
                        (true, true) => Activity::Active,
                        (true, false) => Activity::Silent,
                        (false, _) => Activity::Unknown,
                    },
                    // The Commits of a double signer show no view that the others could join.
                    commit: sender.filter(|_| !commits_twice).and_then(|it| it.commit.clone()),
                    commits_twice,
                }
            };
            let seats = order.iter().enumerate().map(seat).collect();
            Stall { block, seats, has_proposal: round.is_some_and(|it| it.has_proposal()) }
        });
        if let Some((log, own)) = log.as_ref().zip(own) {
            self.add_log(&mut stall, (log, own), chain);
        }
        Diagnosis { stall, own, log }
    }

    /// Adds what the own validator's log shows, of itself and of the others.
    fn add_log(&self, stall: &mut Stall, (log, own): (&Round, usize), chain: &ValidatorSurvey<'_>) {
        stall.add_commits(&log.commits);
        stall.has_proposal |= log.has_proposal;
        let hears_others = stall.seats.iter().any(|seat| seat.activity == Activity::Active);
        let works = match log.service {
            // It may hang since its last timeout.
            Service::Working => stall.seats[own].activity != Activity::Silent || !hears_others,
            Service::Started => {
                let age = self.supervisor.find().and_then(|running| running.age());
                let threshold = self.threshold(chain.block_time()).ok();
                age.zip(threshold).is_some_and(|(age, threshold)| age < threshold)
            }
            Service::Silent | Service::Stopped | Service::Unsynchronized => false,
        };
        for (at, seat) in stall.seats.iter_mut().enumerate() {
            if at == own {
                seat.activity = if works { Activity::Active } else { Activity::Silent };
            } else if works && seat.activity == Activity::Unknown && !log.senders.contains(&at) {
                seat.activity = Activity::Unlogged;
            }
        }
    }

    /// Returns the validators in the chain's order. Without their keys, that is the configured order,
    /// except for the own validator, whose index its log may show.
    fn in_order<'a>(
        &self,
        chain: &'a ValidatorSurvey<'_>,
        keys: &[Key],
        own_index: Option<usize>,
    ) -> Vec<(&'a str, Option<u64>)> {
        let validators = chain.nodes.iter().filter(|(node, _)| node.validator);
        let mut all: Vec<_> =
            validators.map(|(node, height)| (node.member.as_str(), *height)).collect();
        let index = |member: &str| {
            keys.iter()
                .position(|key| self.members.get(key).is_some_and(|it| it.as_str() == member))
        };
        if all.iter().all(|(member, _)| index(member).is_some()) {
            all.sort_by_key(|(member, _)| index(member));
        }
        let own = all.iter().position(|(member, _)| *member == self.own.member);
        if let Some((own, index)) = own.zip(own_index.filter(|index| *index < all.len())) {
            all.swap(own, index);
        }
        all
    }
}
