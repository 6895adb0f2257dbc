//! Stored logs contain the method `reseat`, which has two executors. Neither of them starts it any more.

use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};

use crate::common::decided_action::outcome;
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::test_gate::wait_out;
use crate::common::world::World;

#[tokio::test]
async fn both_executors_decline_a_reseat_that_the_last_release_has_decided() {
    for (survivor, seat) in [("n1", "n2"), ("n2", "n1")] {
        let mut world = World::new();
        let named = [
            format!("survivor {survivor}"),
            format!("member {seat}"),
            format!("dead {seat} attest:burnt"),
            format!("identity {seat} -"),
        ];
        let mut params = vec!["method reseat", "host h", "directory /d"];
        params.extend(["dead n3 attest:burnt", "dead n4 attest:burnt"]);
        params.extend(["identity n3 -", "identity n4 -"]);
        params.extend(named.iter().map(String::as_str));
        let index = world.declare_as(&["n1", "n2"], &params);
        wait_out(&mut world, index);
        let directory = tempfile::tempdir().expect("a directory");
        let stage =
            Stage::new(directory.path(), &world, Behaviour::Works, Arc::new(StandIn::default()));
        let settled = stage.executor.carry_out(&world.certificate(index)).await.expect("no halt");
        assert_eq!(outcome(settled), (Answer::RefusedPrecondition, Effect::None));
        assert_eq!(stage.target.count(), 0);
    }
}
