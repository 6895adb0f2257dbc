//! A fence device's "off" counts only if that device has said "on".
//!
//! The agents of two standbys each have a setting for the device of the primary's host. The device
//! may work from one host and not from the other. It breaks, is repaired and is configured anew at
//! any step. The primary loses power, boots, or is cut off while it still takes writes.
//!
//! # Rules
//!
//! 1. An agent tests the device by asking for its status. The answer counts only if the member was
//!    seen to participate both before the question and after the answer, without a restart between.
//!    Otherwise a true "off" after a power cut would disable the device just when it is needed.
//! 2. "On" confirms the device and "off" contradicts it. The newest result is stored durably.
//! 3. A result belongs to the host that asked, and to the setting with which it asked.
//! 4. Only a confirmed device proves a fence. Otherwise operators attest that the host is off.
//! 5. An upgrade confirms nothing. A device that counted until its first contradiction would allow
//!    two primaries if the primary were cut off before the first test. The product departs from
//!    this rule, so that an upgrade disables no device, and has that risk until the first test.
//!
//! # Assumptions
//!
//! * A confirmed device that breaks is tested before the next failover ([`Guard::TestedInTime`]).
//!   Until then it looks like a host without power, so the test must be repeated regularly.
//! * The device switches the right host ([`Guard::Wiring`]). No confirmation shows that.
//! * Attestations are true, and a fenced member stays behind its gate, as in [`power`](crate::power).

use stateright::{Model, Property};

/// No standby is promoted while the primary runs.
pub const ALONE: &str = "one-writer";
/// A device that has only told the truth is never contradicted.
pub const USABLE: &str = "a working device stays usable";

/// A safety check, or an assumption, that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The results of tests decide whether a device proves a fence.
    Confirmation,
    /// A device from before an upgrade needs a confirmation too.
    UpgradeConfirmsNothing,
    /// A contradiction ends an earlier confirmation.
    Contradiction,
    /// A contradiction outlasts the agent's process.
    Durable,
    /// Another host's confirmation does not count.
    PerHost,
    /// A changed setting has no result.
    PerSetting,
    /// A test that began under another setting is discarded.
    SettingOfTheQuestion,
    /// The member participates after the answer.
    SeenAfter,
    /// The member has not restarted during the test.
    SameRun,
    /// The assumption that no failover falls between a device's failure and its next test.
    TestedInTime,
    /// The assumption that a device switches the host that it is configured for.
    Wiring,
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Fences {
    /// The check that is removed.
    pub without: Option<Guard>,
}

/// How a device behaves when one host uses it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Device {
    /// It switches and reports the primary's host.
    #[default]
    Works,
    /// It switches nothing, and always says "off".
    SaysOff,
    /// It switches and reports some other running host.
    Miswired,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Standing {
    #[default]
    Untested,
    Confirmed,
    Contradicted,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Test {
    says_on: Option<bool>,
    has_member_restarted: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Agent {
    device: Device,
    standing: Standing,
    stored: Standing,
    test: Option<Test>,
    /// The device has broken, and no test has shown that yet.
    has_hidden_fault: bool,
    was_faulty: bool,
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    agents: [Agent; 2],
    is_off: bool,
    /// Whether a standby is promoted, and if so whether on a device's word.
    promoted: Option<bool>,
}

/// One event. A primary that is cut off needs none: agents just do not see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The primary's host loses power.
    PowerOff,
    /// It boots, and the primary runs again.
    Boot,
    /// An agent sees the primary participate, and begins a test.
    Begin(usize),
    /// Its device answers.
    Answer(usize),
    /// It sees the primary again, and records the result.
    Record(usize),
    /// It restarts.
    Restart(usize),
    /// Its setting changes.
    Configure(usize, Device),
    /// Its device begins to say "off" under the same setting.
    Break(usize),
    /// Its device works again.
    Repair(usize),
    /// It tells the device to switch off, hears "off", and promotes its standby.
    Fence(usize),
    /// Operators attest that the host is off, and a standby is promoted.
    Attest,
}

impl Agent {
    fn new(device: Device, standing: Standing) -> Self {
        let was_faulty = device != Device::Works;
        Self { device, standing, stored: standing, was_faulty, ..Self::default() }
    }
}

impl Fences {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    fn record(self, state: &mut System, id: usize) -> Option<()> {
        let agent = &mut state.agents[id];
        let test = agent.test.take()?;
        if state.is_off && self.has(Guard::SeenAfter)
            || test.has_member_restarted && self.has(Guard::SameRun)
        {
            return Some(());
        }
        if test.says_on? {
            (agent.standing, agent.stored) = (Standing::Confirmed, Standing::Confirmed);
            return Some(());
        }
        agent.has_hidden_fault = false;
        if self.has(Guard::Contradiction) {
            agent.standing = Standing::Contradicted;
        }
        if self.has(Guard::Durable) {
            agent.stored = agent.standing;
        }
        Some(())
    }

    fn fence(self, state: &mut System, id: usize) -> Option<()> {
        let agent = state.agents[id];
        let is_confirmed = |agent: &Agent| agent.standing == Standing::Confirmed;
        let counts = is_confirmed(&agent)
            || !self.has(Guard::Confirmation)
            || !self.has(Guard::PerHost) && state.agents.iter().any(is_confirmed);
        (counts && !(agent.has_hidden_fault && self.has(Guard::TestedInTime))).then(|| {
            state.is_off |= agent.device == Device::Works;
            state.promoted = Some(true);
        })
    }
}

impl Model for Fences {
    type State = System;
    type Action = Action;

    /// The agents have just been upgraded, with devices that work or that never have.
    fn init_states(&self) -> Vec<System> {
        let is_untested = self.has(Guard::UpgradeConfirmsNothing);
        let standing = if is_untested { Standing::Untested } else { Standing::Confirmed };
        let first =
            |device| System { agents: [Agent::new(device, standing); 2], ..System::default() };
        vec![first(Device::SaysOff), first(Device::Works)]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        use Action as A;
        if state.promoted.is_some() {
            return;
        }
        actions.extend([A::PowerOff, A::Boot, A::Attest]);
        for id in 0..state.agents.len() {
            actions.extend([A::Begin(id), A::Answer(id), A::Record(id), A::Restart(id)]);
            actions.extend([A::Break(id), A::Repair(id), A::Fence(id)]);
            actions.extend([Device::Works, Device::SaysOff].map(|device| A::Configure(id, device)));
            if !self.has(Guard::Wiring) {
                actions.push(A::Configure(id, Device::Miswired));
            }
        }
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        match action {
            Action::PowerOff => state.is_off = true,
            Action::Boot if state.is_off => {
                state.is_off = false;
                for test in state.agents.iter_mut().filter_map(|agent| agent.test.as_mut()) {
                    test.has_member_restarted = true;
                }
            }
            Action::Begin(id) if !state.is_off => state.agents[id].test = Some(Test::default()),
            Action::Answer(id) => {
                let agent = &mut state.agents[id];
                agent.test.as_mut()?.says_on.get_or_insert(match agent.device {
                    Device::Works => !state.is_off,
                    Device::SaysOff => false,
                    Device::Miswired => true,
                });
            }
            Action::Record(id) => self.record(&mut state, id)?,
            Action::Restart(id) => {
                let agent = &mut state.agents[id];
                (agent.standing, agent.test) = (agent.stored, None);
            }
            Action::Configure(id, device) => {
                let old = state.agents[id];
                let standing =
                    if self.has(Guard::PerSetting) { Standing::Untested } else { old.standing };
                let test = old.test.filter(|_| !self.has(Guard::SettingOfTheQuestion));
                state.agents[id] = Agent { test, ..Agent::new(device, standing) };
            }
            Action::Break(id) if state.agents[id].device == Device::Works => {
                let agent = &mut state.agents[id];
                agent.device = Device::SaysOff;
                (agent.has_hidden_fault, agent.was_faulty) = (true, true);
            }
            Action::Repair(id) => {
                let agent = &mut state.agents[id];
                (agent.device, agent.has_hidden_fault) = (Device::Works, false);
            }
            Action::Fence(id) => self.fence(&mut state, id)?,
            Action::Attest if state.is_off => state.promoted = Some(false),
            Action::Boot | Action::Begin(_) | Action::Break(_) | Action::Attest => {}
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ALONE, |_, s: &System| s.promoted.is_none() || s.is_off),
            Property::always(USABLE, |_, s: &System| {
                s.agents
                    .iter()
                    .all(|agent| agent.was_faulty || agent.standing != Standing::Contradicted)
            }),
            Property::sometimes("a repaired device proves a fence", |_, s: &System| {
                s.promoted == Some(true) && s.agents.iter().all(|agent| agent.was_faulty)
            }),
            Property::sometimes("operators attest instead of a device", |_, s: &System| {
                s.promoted == Some(false)
                    && s.agents.iter().all(|agent| agent.standing == Standing::Contradicted)
            }),
        ]
    }
}
