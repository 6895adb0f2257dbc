//! Continuously reads the log of every running coordinator, and passes it to the invariant checkers.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::environment::EPOCH;
use super::genesis::host;
use super::guarded::ActivityKind;
use super::stage::Stage;
use crate::invariants::text::Leaf;
use crate::invariants::{Action, Event};

/// The time after which all agents know that a member is down. Facts are stale after 15 s and sent every 4 s.
const LONG_DOWN: Duration = Duration::from_secs(20);
/// Bytes read at once.
const BYTES_MAX: usize = 1 << 20;

/// The progress of reading.
pub struct Watcher {
    stage: Rc<Stage>,
    /// The size read of each coordinator's log, and the run of its process.
    read: BTreeMap<u64, (u64, u64)>,
    /// How many leaves there are.
    size: u64,
    decisions: u64,
    /// The members that are down with their start times, and those that all agents know to be down.
    down: (BTreeMap<String, u64>, BTreeSet<String>),
}

impl Watcher {
    /// Nothing yet.
    #[must_use]
    pub fn new(stage: &Rc<Stage>) -> Self {
        Self {
            stage: Rc::clone(stage),
            read: BTreeMap::new(),
            size: 0,
            decisions: 0,
            down: Default::default(),
        }
    }

    /// How many decisions there are.
    #[must_use]
    pub fn decisions(&self) -> u64 {
        self.decisions
    }

    /// Reads the new leaves. A restarted coordinator is read from the beginning.
    pub fn look(&mut self) {
        self.activities();
        self.members();
        let live: Vec<_> = {
            let live = self.stage.live.borrow();
            let faulty = self.stage.faulty.borrow();
            let honest = live.iter().filter(|(id, _)| !faulty.contains(id));
            honest.map(|(id, live)| (*id, live.life, live.handle.leaves().clone())).collect()
        };
        for (id, life, leaves) in live {
            let known = self.read.get(&id).filter(|(of, _)| *of == life).map_or(0, |(_, to)| *to);
            if leaves.size().get() == known {
                continue;
            }
            // Its disk may have failed meanwhile: then the process ends, and is read again.
            let Ok(found) =
                leaves.view().and_then(|view| view.range(known..view.size().get(), BYTES_MAX))
            else {
                continue;
            };
            let mut read = known;
            for (index, bytes) in found {
                self.leaf(id, index, &bytes);
                read = index + 1;
            }
            self.read.insert(id, (life, read));
        }
    }

    /// Reports the members that are down, whenever that changes.
    fn members(&mut self) {
        let down = (self.stage.down_since(), self.stage.down_for(LONG_DOWN));
        if down != self.down {
            let (since, known) = &down;
            self.stage.see(&Event::Down { now_ms: self.now_ms(), since, known });
            self.down = down;
        }
    }

    /// Reports the agents' actions on the guarded system.
    fn activities(&self) {
        for activity in self.stage.done() {
            self.stage
                .note(&activity.agent, format_args!("{:?} {}", activity.what, activity.number));
            let action = Action {
                agent: activity.agent,
                number: activity.number,
                proposal: activity.proposal,
                at_ms: self.now_ms(),
                signed: self.stage.signed.borrow().clone(),
            };
            self.stage.see(&match activity.what {
                ActivityKind::Started => Event::Started(&action),
                ActivityKind::Effect => Event::Effect(&action),
                ActivityKind::Ended => Event::Ended(&action),
                ActivityKind::Undone => Event::Undone(&action),
                ActivityKind::Reapplied => Event::Reapplied(&action),
            });
        }
    }

    /// True time, in milliseconds since 1970.
    fn now_ms(&self) -> u64 {
        u64::try_from((EPOCH + self.stage.now()).as_millis()).expect("a time within this age")
    }

    fn leaf(&mut self, coordinator: u64, index: u64, bytes: &[u8]) {
        self.stage.see(&Event::Applied { coordinator, index, bytes });
        if index < self.size {
            return;
        }
        self.size = index + 1;
        self.stage.leaves.borrow_mut().push(bytes.to_vec());
        let leaf = Leaf::read(index, bytes);
        if leaf.kind() == "charter" && index > 0 {
            self.stage.is_amended();
        }
        let kind = leaf.part("proposal").map(|proposal| proposal.word("kind"));
        if leaf.kind() == "decision" && kind == Some("declare-dead") {
            self.stage.declared.set(Some(self.stage.now()));
        }
        self.decisions += u64::from(leaf.kind() == "decision");
        let (kind, number) = (leaf.kind(), leaf.word("number"));
        let cause = leaf.word("cause");
        self.stage.note(&host(coordinator), format_args!("leaf {index}: {kind} {number}{cause}"));
        self.stage.see(&Event::Leaf(&leaf));
    }
}
