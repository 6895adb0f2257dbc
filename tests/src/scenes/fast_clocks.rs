//! The clocks of the leader and of one agent are ahead. If the other coordinators cosigned its future dates, that agent
//! would execute too early (*budget*).

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_platform::identity::Role;

use super::coordinators::Coordinators;
use crate::seed::Seed;
use crate::sim::agent::AgentMachine;
use crate::sim::genesis::{MEMBERS, OPERATORS};
use crate::sim::party::Party;
use crate::sim::stage::Phase;

/// More than the skew, which clocks may have.
const LEADER_AHEAD_MS: i64 = 7_000;
/// Less than the age at which a head is too old to start anything.
const AGENT_AHEAD: Span = Span::from_secs(5);
/// The time for which operators propose actions.
const LASTS: Duration = Duration::from_secs(12);

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut coordinators = Coordinators::new(chance.number());
    let stage = Rc::clone(&coordinators.stage);
    let agent = AgentMachine::new(&stage, MEMBERS[0], Seed::fixed(chance.number()));
    agent.ahead_ms.store(AGENT_AHEAD.get(), Ordering::Relaxed);
    agent.plug_in(&mut coordinators.sim, &stage);
    coordinators.sim.client("people", async move {
        let mut person =
            |label| Party::new(&stage, Role::Operator, label, Seed::fixed(chance.number()));
        let people = OPERATORS.map(&mut person);
        while stage.phase() == Phase::Start {
            people[0].rest(50, 100).await;
        }
        let end = stage.now() + LASTS;
        while stage.now() < end {
            let halt = people[0].draft(Kind::Halt, "service:s1", &MEMBERS[..1], &[]);
            if people[0].open(halt.clone()).await {
                for person in &people {
                    person.vote(&halt, VoteChoice::Approve).await;
                }
            }
            people[0].rest(500, 2_000).await;
        }
        stage.enter(Phase::Over);
        Ok(())
    });
    coordinators.play(|coordinators, leader| {
        let machine = coordinators.machines.iter().find(|machine| machine.id == leader);
        let shift = &machine.expect("the leader has a machine").shift_ms;
        shift.store(LEADER_AHEAD_MS, Ordering::Relaxed);
    })
}
