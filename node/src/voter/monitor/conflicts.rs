//! Submits the evidence that a chain's adapter has found against a member.
//!
//! Agents take turns, and all hold back while a ban of that member is proposed or in force. So a double
//! signer that goes on costs one proposal and one stored piece of evidence at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::history::{ClusterHistory, History};
use quorate_attest::id::{ClusterId, Digest, MemberId, ProposalId, Word};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::chain::{ChainState, Conflict};
use tokio::time::{Instant, timeout};

use super::{Monitor, MonitorState, beside};
use crate::adapters::EvidenceCheck;
use crate::log::quorum::{Quorum, Stage};
use crate::log::trust::View;
use crate::voter::vote::OffenceFile;

/// The pause after a submission, whatever came of it.
const PAUSE: Duration = Duration::from_secs(30);
/// The time for choosing a piece of evidence, which ends well before the pause.
const CHOOSE: Duration = Duration::from_secs(15);
/// The time for verifying one.
const VERIFY: Duration = Duration::from_secs(5);
/// A proposal that has left the list may have been decided. The verified log shows that within this time.
const LOG_LAG: Duration = Duration::from_secs(10);
/// The most bans that this agent has open, so that it can still propose restarts.
const OPEN_MAX: usize = 3;
/// The most restarts that are remembered.
const RESTARTS_MAX: usize = 256;

/// What this agent remembers about the conflicts that it must not submit, or not yet.
#[derive(Debug, Default)]
pub(super) struct Accusations {
    /// The height up to which a member's last ban has answered its conflicts. They must not undo an unban.
    answered: BTreeMap<MemberId, u64>,
    /// The blocks during which a proposal restarted a member. It may have forgotten its vote then.
    restarts: BTreeMap<(u64, MemberId), ProposalId>,
    /// The start of this agent's turn against each member.
    turns: BTreeMap<MemberId, Instant>,
}

impl Accusations {
    fn counts(&self, member: &MemberId, conflict: &Conflict) -> bool {
        conflict.evidence.is_some()
            && self.answered.get(member).is_none_or(|height| conflict.height > *height)
            && !self.restarts.contains_key(&(conflict.height, member.clone()))
    }

    /// Notes that `restart` of `member` holds the slot at `height`, unless it has excused one of `seen`.
    fn excuse(&mut self, restart: ProposalId, member: MemberId, height: u64, seen: &[Conflict]) {
        let is_spent = seen.iter().any(|conflict| {
            conflict.evidence.is_some()
                && conflict.signer.member() == Some(&member)
                && self.restarts.get(&(conflict.height, member.clone())) == Some(&restart)
        });
        if !is_spent {
            self.restarts.insert((height, member), restart);
        }
        while self.restarts.len() > RESTARTS_MAX {
            self.restarts.pop_first();
        }
    }
}

impl Monitor {
    /// Submits evidence against at most one member, if it is this agent's turn.
    pub(super) fn submit_conflicts(&self, state: &mut MonitorState) {
        let sight = self.adapters.agent().chain().borrow().clone();
        let view = self.view.borrow().clone();
        let (Some(chain), Some(history)) = (&sight.state, view.history()) else { return };
        let spared = self.follow_decisions(
            &mut state.accusations,
            chain,
            &sight.conflicts,
            (&view, history),
        );
        if self.may_open(&view, self.clock.now()).is_none() {
            return;
        }
        let (charter, now) = (history.charter(), Instant::now());
        let mut accused: BTreeMap<&MemberId, Vec<&Conflict>> = BTreeMap::new();
        for conflict in sight.conflicts.iter() {
            if let Some(member) = conflict.signer.member()
                && *member != self.member
                && charter.member(&self.cluster, member).is_some()
                && !spared.contains(member)
                && state.accusations.counts(member, conflict)
            {
                accused.entry(member).or_default().push(conflict);
            }
        }
        state.accusations.turns.retain(|member, turn| accused.contains_key(member) || now < *turn);
        for (member, mut conflicts) in accused {
            let Ok(target) = format!("member:{member}").parse::<Word>() else { continue };
            // Agents that choose alike get the same proposal.
            conflicts.sort_by_key(|conflict| conflict.height);
            let pieces: Vec<&[u8]> =
                conflicts.iter().filter_map(|it| it.evidence.as_deref()).collect();
            let wait = Duration::from_millis(self.stagger_without(charter, Some(member)).get());
            let is_held_back = self.is_held_back((state, charter), &target, &pieces);
            let turn = state.accusations.turns.entry(member.clone()).or_insert(now + wait);
            if is_held_back {
                *turn = (*turn).max(now + LOG_LAG + wait);
            } else if now >= *turn {
                *turn = now + PAUSE + wait;
                self.submit(target, pieces.into_iter().map(<[u8]>::to_vec).collect());
                return;
            }
        }
    }

    /// Notes the heights of bans and restarts, and returns the members that must not be accused now.
    fn follow_decisions(
        &self,
        known: &mut Accusations,
        chain: &ChainState,
        conflicts: &[Conflict],
        (view, history): (&View, &History),
    ) -> BTreeSet<MemberId> {
        let (cluster, now, next) =
            (&self.cluster, self.clock.now(), chain.height.saturating_add(1));
        let member = |target: &Word| history.charter().member_named(cluster, target);
        let slot = history.cluster(cluster).and_then(ClusterHistory::slot);
        let restart = slot.filter(|it| matches!(it.kind, Kind::Restart | Kind::ForceViewChange));
        if let Some(restart) = restart
            && let Some(restarted) = member(&restart.target)
        {
            // A restart loses one vote. A party could otherwise hold the slot with its own restart, and sign
            // twice at every height (*consent*).
            let seen = if history.charter().has_parties() { conflicts } else { &[] };
            known.excuse(restart.proposal, restarted, next, seen);
        }
        let unexpired = || view.bans().of(cluster).filter(move |ban| now < ban.expires);
        // A ban that has stopped the chain would do so again.
        let harmful = unexpired().filter(|ban| ban.was_harmful());
        let bans = view.bans().in_force(cluster, now).into_iter().chain(harmful);
        let running = slot.filter(|it| it.kind.changes_bans()).map(|it| &it.target);
        let mut spared: BTreeSet<MemberId> =
            bans.map(|ban| &ban.action.target).chain(running).filter_map(member).collect();
        // This process has not seen how high the chain was when such a ban ended.
        let decided = unexpired().filter_map(|ban| member(&ban.action.target));
        spared.extend(decided.filter(|member| !known.answered.contains_key(member)));
        if !chain.is_overdue() {
            known.answered.extend(spared.iter().map(|member| (member.clone(), next)));
        }
        spared
    }

    /// Returns whether an open proposal may ban `target` already, or this agent has too many open.
    fn is_held_back(
        &self,
        (state, charter): (&MonitorState, &Charter),
        target: &Word,
        pieces: &[&[u8]],
    ) -> bool {
        let bans = state.open.iter().filter(|open| open.proposal.kind == Kind::BanPeer);
        let own = bans.filter(|open| open.proposal.proposer == self.name).count();
        let mut against = self
            .precedents(state, charter)
            .filter(|open| open.proposal.kind == Kind::BanPeer && open.proposal.target == *target);
        // Only one on other evidence, which this agent refuses, must not keep the true one out.
        own >= OPEN_MAX
            || against.any(|open| {
                let proposal = &open.proposal;
                open.stage == Stage::Approved
                    || proposal.proposer == self.name
                    || !state.abstentions.has(&proposal.id())
                    || pieces.iter().any(|piece| proposal.evidence.contains(&Digest::of(piece)))
            })
    }

    fn submit(&self, target: Word, pieces: Vec<Vec<u8>>) {
        let Some((check, offences)) = self.adapters.evidence().cloned().zip(self.offences()) else {
            tracing::warn!(peer = %target, "a double signature is not submitted: add an [evidence] table");
            return;
        };
        let (quorum, cluster) = (Arc::clone(&self.quorum), self.cluster.clone());
        beside(async move {
            let submission = Submission { cluster, target, check, offences };
            let peer = &submission.target;
            match submission.run(&*quorum, &pieces).await {
                Ok(id) => tracing::info!(%id, %peer, "submitted evidence"),
                Err(why) => tracing::warn!(%peer, why, "a double signature is not submitted"),
            }
        });
    }
}

struct Submission {
    cluster: ClusterId,
    target: Word,
    check: Arc<EvidenceCheck>,
    offences: OffenceFile,
}

impl Submission {
    /// Submits the first of `pieces` that this agent would approve.
    async fn run(&self, quorum: &dyn Quorum, pieces: &[Vec<u8>]) -> Result<ProposalId, String> {
        let Self { cluster, target, .. } = self;
        let chosen = timeout(CHOOSE, self.choose(pieces)).await;
        let evidence = chosen.map_err(|_| "its check took too long".to_owned())??;
        let reason = format!("{target} signed two conflicting votes");
        let submitted = quorum.submit_evidence(cluster, target, evidence, &reason).await;
        submitted.map_err(|why| why.to_string())
    }

    async fn choose<'a>(&self, pieces: &'a [Vec<u8>]) -> Result<&'a [u8], String> {
        let mut why = String::new();
        for piece in pieces {
            match self.judge(piece).await {
                Ok(()) => return Ok(piece.as_slice()),
                Err(refused) => why = refused,
            }
        }
        Err(why)
    }

    async fn judge(&self, piece: &[u8]) -> Result<(), String> {
        let Self { cluster, target, check, offences } = self;
        let offence = check.verify(target, (&Digest::of(piece), Some(piece)), VERIFY).await?;
        offences.check((cluster, target, offence.id.as_str()), None).await
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::primitive::chain::ValidatorName;

    use super::*;

    #[test]
    fn a_restart_excuses_no_height_after_its_first_conflict() {
        let member: MemberId = "n4".parse().unwrap();
        let at = |height| Conflict {
            signer: ValidatorName::Member(member.clone()),
            height,
            evidence: Some(Vec::new()),
        };
        let [held, next] = [1, 2].map(|byte| ProposalId(Digest::of(&[byte])));
        let mut known = Accusations::default();
        known.excuse(held, member.clone(), 6, &[]);
        known.excuse(held, member.clone(), 7, &[]);
        known.excuse(held, member.clone(), 8, &[at(7)]);
        known.excuse(next, member.clone(), 9, &[at(7)]);
        let counts = [6, 7, 8, 9].map(|height| known.counts(&member, &at(height)));
        assert_eq!(counts, [false, false, true, false]);
    }
}
