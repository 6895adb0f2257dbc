//! Verifies a declaration: each executor measures its own part against its own witness.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::agent_statement::Effect;

use super::super::LedgerAdapter;
use super::super::cluster::{Cluster, Version, parse};
use super::super::replica::Comparison;
use super::act::{Declaration, Method, Seat};
use super::measure::{NodeSurvey, PROCESS, sample_name};
use super::{ASK, Declare, POLL, Part};
use crate::action::{Measure, MeasuredEffect, Prepared, Witness};
use crate::member::text::list;
use crate::member::wait::Wait;

impl LedgerAdapter {
    /// Measures the action's effect. [`super::back`] measures a rollback, because a running, complete survivor is the
    /// action's goal and never that of its rollback.
    pub(in super::super) async fn verify_declaration(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        deadline: Duration,
    ) -> MeasuredEffect {
        let declared = match Declaration::prepared(prepared) {
            Ok(declared) => declared,
            Err(why) => return MeasuredEffect::unmeasured(why),
        };
        let wait = Wait::at_most(self.verify.min(deadline), POLL);
        let mut comparison = Comparison::new(self.caller);
        loop {
            let now = self.measured(declare, &declared, ASK).await;
            let after = now.witness(declare);
            let (effect, difference) = match self.part(&declared) {
                Part::Survivor => self.kept(declare, &declared, prepared, &now, &after).await,
                Part::Seat(seat) => {
                    self.seated(
                        declare,
                        (&declared, seat),
                        prepared,
                        (&now, &after),
                        &mut comparison,
                    )
                    .await
                }
                Part::Nobody => (Effect::Inconclusive, "this agent has no part in it".to_owned()),
            };
            // Replicas that are a block apart agree a moment later; what is lost stays lost.
            if effect == Effect::Effective || !wait.again().await {
                return MeasuredEffect { effect, after, difference };
            }
        }
    }

    /// The survivor's part: the same data; after a procedure, another process and a leader too.
    async fn kept(
        &self,
        declare: &Declare,
        declared: &Declaration,
        prepared: &Prepared,
        now: &NodeSurvey<'_>,
        after: &Witness,
    ) -> (Effect, String) {
        let before = &prepared.witness;
        if now.survivor().is_none() {
            return if declare.runs() {
                (Effect::Inconclusive, "the survivor runs but does not answer".to_owned())
            } else {
                (Effect::Ineffective, "the survivor does not run".to_owned())
            };
        }
        let survivor = &declared.survivor;
        if let Some(lost) = lost(declare, before, survivor, after, survivor) {
            return (Effect::Harmful, lost);
        }
        let was_not_stopped =
            before.get(PROCESS).value().is_some() && before.get(PROCESS) == after.get(PROCESS);
        match &declared.method {
            Method::Reseat(_) => (Effect::Effective, "it runs with all its data".to_owned()),
            Method::Exec if was_not_stopped => {
                (Effect::Ineffective, "the process from before was not stopped".to_owned())
            }
            Method::Exec if still_members(declared, &now.cluster) => {
                (Effect::Ineffective, "dead ids are still members".to_owned())
            }
            Method::Exec => {
                self.takes_a_write(
                    declare,
                    (prepared.plan.digest, before),
                    &now.cluster,
                    &[survivor],
                )
                .await
            }
        }
    }

    /// The seat's part: two members that agree in everything, and in a new write.
    async fn seated(
        &self,
        declare: &Declare,
        (declared, seat): (&Declaration, &Seat),
        prepared: &Prepared,
        (now, after): (&NodeSurvey<'_>, &Witness),
        comparison: &mut Comparison,
    ) -> (Effect, String) {
        let (before, survivor) = (&prepared.witness, &declared.survivor);
        let cluster = &now.cluster;
        let Some((source, own)) = now.survivor() else {
            return (Effect::Inconclusive, cluster.silence(survivor));
        };
        if let Some(lost) = lost(declare, before, survivor, after, survivor) {
            // Harm would roll the seat back, and it may now be the only node with the data.
            let is_saved = self::lost(declare, before, survivor, after, &seat.member).is_none();
            let effect = if is_saved { Effect::Ineffective } else { Effect::Harmful };
            return (effect, format!("on {survivor}, {lost}"));
        }
        let ineffective = |why: String| (Effect::Ineffective, why);
        let id = declared.ids.get(&seat.member);
        let Some((node, says)) = cluster.of(&seat.member) else {
            return if declare.runs() {
                (Effect::Inconclusive, "the seat runs and does not answer".to_owned())
            } else {
                ineffective("the seat does not run".to_owned())
            };
        };
        if Some(&says.id) != id {
            return ineffective(format!("the seat answers as {}, not as {}", says.id, list(id)));
        }
        if cluster.leader().is_none() || own.members.get(&says.id) != Some(&true) {
            return ineffective(format!(
                "the seat is not a voter under a common leader; the members are {}",
                own.roster()
            ));
        }
        if let Err(mismatch) = comparison.all((source, own), (node, says)).await {
            let why = mismatch.into_text();
            return ineffective(format!(
                "{why}; {survivor} still has its data, so do not restart it"
            ));
        }
        if still_members(declared, cluster) {
            return ineffective(format!("dead ids are still among the members: {}", own.roster()));
        }
        if let Some(behind) = lost(declare, before, survivor, after, &seat.member) {
            return ineffective(format!("the seat is behind: {behind}"));
        }
        self.takes_a_write(
            declare,
            (prepared.plan.digest, before),
            cluster,
            &[survivor, &seat.member],
        )
        .await
    }
}

fn still_members(declared: &Declaration, cluster: &Cluster<'_>) -> bool {
    let mut says = cluster.live().map(|(_, says)| says);
    says.any(|says| declared.leaving().any(|id| says.members.contains_key(&id)))
}

/// Returns the survivor's earlier data that `member` now lacks, regardless of its health status.
fn lost(
    declare: &Declare,
    before: &Witness,
    survivor: &str,
    after: &Witness,
    member: &str,
) -> Option<String> {
    let now = |name: &str| after.get(&format!("{name}:{member}"));
    let was = |name: &str| before.get(&format!("{name}:{survivor}"));
    let is_a = now("version").value() == Some(Version::A.name());
    let gone = missing(was("organizations"), now("organizations"));
    if let Some(gone) = gone.first() {
        return Some(format!("organisation {gone} is gone"));
    }
    for (name, measure) in before.iter() {
        let mut parts = name.split(':');
        let (Some("tip"), Some(vault), Some(of)) = (parts.next(), parts.next(), parts.next())
        else {
            continue;
        };
        let (Some(_), Some((height, root)), true) = (parse(vault), tip(measure), of == survivor)
        else {
            continue;
        };
        match tip(now(&format!("tip:{vault}"))) {
            None => return Some(format!("vault {vault} is gone")),
            Some((highest, _)) if highest < height => {
                return Some(format!("vault {vault} was at {height} and is at {highest}"));
            }
            Some((same, "")) if member == survivor && is_a && same > 0 && !root.is_empty() => {
                return Some(format!("vault {vault} was emptied: it has no state root at {same}"));
            }
            // Another node's root may be stale; its data is compared instead.
            Some((same, other))
                if member == survivor
                    && same == height
                    && other != root
                    && !other.is_empty()
                    && !root.is_empty() =>
            {
                return Some(format!("vault {vault} has another root at {height}"));
            }
            Some(_) => {}
        }
        let (was, now) = (was(&format!("issues:{vault}")), now(&format!("issues:{vault}")));
        // A check that could not be made then is no baseline, and one not made now finds nothing.
        if *was != Measure::Unreachable
            && let Some(issue) = missing(now, was).first()
        {
            return Some(format!("vault {vault} has a new issue: {issue}"));
        }
    }
    declare.samples.iter().find_map(|sample| {
        let was = before.get(&sample_name(sample, survivor));
        let now = after.get(&sample_name(sample, member));
        let unknown = *was == Measure::Unreachable || *now == Measure::Unreachable;
        // Once the cluster takes writes again, clients may change the key.
        let height = |witness: &Witness, of: &str| {
            tip(witness.get(&format!("tip:{}:{of}", sample.vault))).map(|(height, _)| height)
        };
        let overwritten =
            *now != Measure::Absent && height(after, member) > height(before, survivor);
        (!unknown && !overwritten && was != now)
            .then(|| format!("{}/{} has another value", sample.vault, sample.key))
    })
}

fn tip(measure: &Measure) -> Option<(u64, &str)> {
    let (height, root) = measure.value()?.split_once(' ')?;
    Some((height.parse().ok()?, root))
}

/// The words of `these` that are not among `those`.
fn missing<'a>(these: &'a Measure, those: &Measure) -> Vec<&'a str> {
    let words = |measure: &'a Measure| measure.value().unwrap_or("").split_whitespace();
    let those: BTreeSet<&str> = those.value().unwrap_or("").split_whitespace().collect();
    words(these).filter(|word| !those.contains(word)).collect()
}
