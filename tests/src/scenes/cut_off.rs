//! The leader is partitioned from its peers but not from clients, which write to the new leader and read from the old
//! one.

use std::rc::Rc;

use quorate_attest::remediation::Kind;
use quorate_platform::identity::Role;

use super::coordinators::Coordinators;
use crate::seed::Seed;
use crate::sim::genesis::host;
use crate::sim::party::Party;
use crate::sim::stage::Phase;

/// How many proposals are opened, each read back from any coordinator.
const PROPOSALS: usize = 8;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut coordinators = Coordinators::new(chance.number());
    let stage = Rc::clone(&coordinators.stage);
    coordinators.sim.client("ana", async move {
        let ana = Party::new(&stage, Role::Operator, "ana", chance);
        while stage.phase() == Phase::Start {
            ana.rest(50, 100).await;
        }
        for _ in 0..PROPOSALS {
            ana.open(ana.draft(Kind::Halt, "service:s1", &["n1"], &[])).await;
        }
        stage.enter(Phase::Over);
        Ok(())
    });
    coordinators.play(|coordinators, leader| {
        for other in coordinators.stage.genesis.ids().filter(|id| *id != leader) {
            coordinators.sim.partition(host(leader), host(other));
        }
    })
}
