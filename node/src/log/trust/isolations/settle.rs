//! Isolations as registers, which a settlement sets.

use std::sync::Arc;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::memory::{Entry, Subject, Topic};
use quorate_attest::number::DecisionNumber;

use super::{Cluster, Isolation, Isolations, Succession};

impl Isolations {
    /// Returns the registers of `name`. The decision in the slot counts as if it were abandoned,
    /// which is all that is known if the log is lost now.
    pub(in crate::log::trust) fn registers(&self, name: &ClusterId) -> Vec<(Subject, String)> {
        let Some(mut cluster) = self.0.get(name).cloned() else { return Vec::new() };
        cluster.isolate(false);
        let mut all = Vec::new();
        for (member, isolation) in &cluster.members {
            let closed = format!("closed {}", isolation.decision);
            all.push((Subject::of(Topic::Gate, name, member), closed));
            let promotion = match isolation.succession {
                Succession::None => continue,
                Succession::Missed => "missed",
                Succession::Replaced => "replaced",
            };
            all.push((Subject::of(Topic::Promotion, name, member), promotion.to_owned()));
        }
        all
    }

    /// Sets a register. A member that it isolates needs a new fence before a promotion.
    pub(in crate::log::trust) fn settle(&mut self, subject: &Subject, entry: &Entry) -> Option<()> {
        let (name, member) = (subject.cluster()?, subject.name().parse::<MemberId>().ok()?);
        let mut cluster = self.0.get(&name).cloned().unwrap_or_default();
        // The member leaves the decision in the slot, with whatever that may have done to it.
        let mut ended = cluster.clone();
        ended.isolate(false);
        let before = ended.members.remove(&member);
        let closed = |decision, succession| Isolation { decision, is_fenced: false, succession };
        let decision = before.as_ref().map_or(DecisionNumber::MIN, |it| it.decision);
        let succession = before.as_ref().map_or(Succession::None, |it| it.succession);
        let after = match (subject.topic(), entry.words().as_slice()) {
            (Topic::Gate, []) => None,
            (Topic::Gate, ["closed", number]) => Some(closed(number.parse().ok()?, succession)),
            (Topic::Promotion, []) => before.map(|_| closed(decision, Succession::None)),
            (Topic::Promotion, ["missed"]) => Some(closed(decision, Succession::Missed)),
            (Topic::Promotion, ["replaced"]) => Some(closed(decision, Succession::Replaced)),
            _ => return None,
        };
        if let Some(pending) = &mut cluster.pending {
            pending.members.retain(|it| *it != member);
        }
        cluster.members.remove(&member);
        cluster.members.extend(after.map(|isolation| (member, isolation)));
        let all = Arc::make_mut(&mut self.0);
        all.insert(name, cluster);
        all.retain(|_, cluster| *cluster != Cluster::default());
        Some(())
    }
}
