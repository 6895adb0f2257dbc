//! A recovery carries over a roster report that names leaves which the recovery has lost
//! (*dead-stays-dead*).

use quorate_attest::number::LeafIndex;
use quorate_core::roster_known;

use super::{Hosts, cluster};
use crate::scenes::replicas::Replicas;
use crate::seed::Seed;

/// The kept log has only its first leaf, and every agent has reported a join far behind it. A founding
/// charter stands in for that of the new incarnation, in which members then join unseen.
pub(in crate::scenes) fn lost_report(chance: Seed) -> Vec<String> {
    let kept = Replicas::found(chance.clone(), |_| {});
    let history = kept.machine().state().ledger().expect("a charter").history();
    let known = roster_known(history, &cluster(), None, |_| LeafIndex::new(1_000).ok());
    let hosts = Hosts::under(chance, |charter| charter.set_roster_known(&cluster(), known));
    super::choose_newcomer(hosts, &[])
}
