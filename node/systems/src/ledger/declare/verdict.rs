//! Compares the survivor with the witness of its declaration.
//!
//! A vault may have grown: the survivor commits the entries that it had not yet applied, and clients write
//! again. So its contents count only while its height is the same. A measurement that has failed shows no loss.

use std::collections::BTreeSet;

use quorate_attest::id::Digest;
use quorate_member::primitive::alone::Flaw;
use quorate_member::primitive::{Action, Measure, Witness};

use super::super::cluster::{Cluster, NodeStatus, Vault, tips_in};
use super::super::replica::{Comparison, Mismatch, Replica};
use super::Recoverable;
use super::measure::sample_name;

/// Returns a vault of `member` that has fallen below its height in the witness.
pub(super) fn lower(before: &Witness, member: &str, own: &NodeStatus) -> Option<String> {
    let mut tips = tips_in(before).filter(|(_, of, _)| *of == member);
    tips.find_map(|(vault, _, was)| match own.tips.get(&vault) {
        None => Some(format!("vault {vault} is gone")),
        Some(tip) if tip.height < was => {
            Some(format!("vault {vault} was at {was} and is at {}", tip.height))
        }
        Some(_) => None,
    })
}

/// Checks that there is a leader, and that no voter is silent or has been ended by `action`.
pub(super) fn is_free(action: &Action, own: &NodeStatus, now: &Cluster<'_>) -> Result<(), String> {
    let ended = |member: &str| {
        // A stored `reseat` has readmitted one of them.
        action.param("member") != Some(member)
            && action.declared().is_some_and(|it| it.ended().any(|it| it == member))
    };
    let stays = |id: &u64| now.live().any(|(node, says)| says.id == *id && !ended(&node.member));
    if !own.voters().iter().all(stays) {
        return Err(format!("dead ids are still members: {}", own.roster()));
    }
    now.leader().map(drop).ok_or_else(|| now.leader_known().fact)
}

impl Recoverable {
    /// Checks that the survivor has the data of the witness, regardless of its health status.
    pub(super) fn holds(
        &self,
        before: &Witness,
        after: &Witness,
        (node, own): Replica<'_>,
    ) -> Result<(), Flaw> {
        let member = &node.member;
        let both = |name: &str| {
            let name = format!("{name}:{member}");
            Some((before.get(&name), after.get(&name)))
                .filter(|(was, now)| ![*was, *now].contains(&&Measure::Unreachable))
        };
        let heights = Vec::from_iter(tips_in(before).filter(|(_, of, _)| of == member));
        let has_grown = |vault: Vault| {
            heights.iter().any(|(it, _, was)| *it == vault && own.height(vault) > *was)
        };
        let mut losses = Vec::from_iter(lower(before, member, own));
        losses.extend(own.emptied().map(|vault| format!("vault {vault} was emptied")));
        let gone = both("organizations").and_then(|(was, now)| missing(was, now));
        losses.extend(gone.map(|it| format!("organisation {it} is gone")));
        for (vault, ..) in &heights {
            let issue = both(&format!("issues:{vault}")).and_then(|(was, now)| missing(now, was));
            losses.extend(issue.map(|it| format!("vault {vault} has a new issue: {it}")));
        }
        for sample in &self.declare.samples {
            let differs = |(was, now): (&Measure, &Measure)| {
                was != now && (*now == Measure::Absent || !has_grown(sample.vault))
            };
            if both(&sample_name(sample)).is_some_and(differs) {
                losses.push(format!("{}/{} has another value", sample.vault, sample.key));
            }
        }
        for (vault, ..) in &heights {
            let pages = both(&format!("entities:{vault}"));
            let pages = pages.and_then(|(was, now)| {
                was.value()?.split_once(' ').zip(now.value()?.split_once(' '))
            });
            if let Some(((height, _), _)) =
                pages.filter(|(was, now)| was.0 == now.0 && was.1 != now.1)
            {
                losses.push(format!("vault {vault} has other entities at {height}"));
            }
        }
        losses.into_iter().next().map_or(Ok(()), |loss| Err(Flaw::Lost(loss)))
    }

    /// Checks that every voter has the survivor's data, and returns a new write.
    pub(super) async fn commits(
        &self,
        own: Replica<'_>,
        key: Digest,
        now: &Cluster<'_>,
    ) -> Result<(), String> {
        let (voters, mut readers) = (own.1.voters(), Vec::new());
        let mut comparison = Comparison::new(self.ledger.caller);
        for voter in now.live().filter(|(_, says)| voters.contains(&says.id)) {
            if voter.1.id != own.1.id {
                comparison.all(own, voter).await.map_err(Mismatch::into_text)?;
            }
            readers.push(voter.0.member.as_str());
        }
        self.ledger.takes_a_write(self.declare.scratch, key, now, &readers).await
    }
}

/// Returns the first word of `these` that is not among `those`.
fn missing<'a>(these: &'a Measure, those: &Measure) -> Option<&'a str> {
    let those: BTreeSet<&str> = those.value().unwrap_or("").split_whitespace().collect();
    these.value()?.split_whitespace().find(|word| !those.contains(word))
}
