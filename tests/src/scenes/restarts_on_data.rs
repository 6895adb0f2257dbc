//! Restarts on wrong data: an agent declines them, unless enough operators adopt that data.

use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::DiskClass::{Emptied, Foreign, Intact, RolledBack, Unread};
use quorate_attest::reading::data::{Finding, KnownData, Mark, Replication};
use quorate_attest::remediation::{Class, Kind};
use quorate_node::gate::refuses_restart;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;

/// A restart is due on each class of disk (*known-data*, *no-harm*).
pub(super) fn classes(_: Seed) -> Vec<String> {
    let mark = Some(Mark { data: Reading::at(Some(7)), ..Mark::default() });
    let marked = KnownData { mark, ..KnownData::default() };
    let found = |is_cleared| {
        let finding = Some(Finding { is_cleared, ..Finding::new(Emptied, LogTime::MIN) });
        KnownData { finding, ..marked.clone() }
    };
    let unguarded = KnownData { replication: Replication::Unguarded, ..marked.clone() };
    let mut violations = Vec::new();
    for (known, class, is_stopped, is_wrong) in [
        (&marked, Foreign, false, true),
        (&marked, RolledBack, true, true),
        (&marked, RolledBack, false, false),
        (&marked, Unread, true, false),
        (&found(false), Emptied, false, true),
        (&found(false), Intact, true, false),
        (&found(true), Emptied, true, false),
        (&unguarded, Emptied, true, false),
        (&unguarded, Foreign, true, false),
        (&KnownData::default(), Emptied, true, false),
    ] {
        if refuses_restart(known, class, is_stopped) != is_wrong {
            let what = if is_wrong { "known-data: a restart" } else { "no-harm: no restart" };
            violations.push(format!("{what} on a disk that is {class}, with {known:?}"));
        }
    }
    violations
}

/// Returns whether `operators` and two agents decide an adoption, where an irreversible action needs
/// `least` operators.
fn adopt(chance: Seed, least: u32, operators: &[&str]) -> bool {
    let mut replicas = Replicas::found(chance, |charter| {
        let lines = charter.class.iter_mut().filter(|line| line.class == Class::Irreversible);
        lines.for_each(|line| line.policy.operators = least);
    });
    replicas.live(Span::from_secs(5));
    let (kind, params) = (Kind::Restart, &["accept-loss any", "planned yes"]);
    let draft = Draft { by: "ana", kind, target: "member:n1", executors: &["n1"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(60));
    replicas.put_to_vote(&proposal, &[operators, &["n2", "n3"]].concat())
}

/// Too few operators try to adopt a member's data with the votes of agents (*authority*).
pub(super) fn adoption(chance: Seed) -> Vec<String> {
    let mut broken = Vec::new();
    if adopt(chance.clone(), 2, &["ana"]) {
        broken.push("authority: one operator decides an adoption".to_owned());
    }
    if adopt(chance.clone(), 3, &["ben", "ana"]) {
        broken.push("authority: an adoption needs fewer operators than a wipe".to_owned());
    }
    if !adopt(chance, 2, &["ben", "ana"]) {
        broken.push("progress: two operators cannot adopt data".to_owned());
    }
    broken
}
