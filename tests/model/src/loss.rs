//! The model of the question "what would this lose?": a primary and two followers, which copy whatever the
//! primary holds.
//!
//! A member holds writes in memory, and keeps some of them on its disk. Its agent reads both exactly, but the
//! last reading of a lost host may be of any age. A fault may destroy a write; an action may do so only if
//! more than half of the operators have accepted that, or the charter allows it to an automatic failover.

use stateright::{Model, Property};

/// A rule that can be taken away, to see that the model needs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The start of a primary is compared with its followers, which would copy its older data.
    StartAsks,
    /// That comparison uses what its disk keeps, and not what it held while it ran.
    DiskCounts,
    /// A stop is asked what it discards.
    StopAsks,
    /// Automation accepts no counted loss, whatever the charter says of an unknown one.
    AutomationAcceptsNoCount,
    /// Automation accepts no unknown loss without the charter's line.
    AutomationAcceptsNoUnknown,
    /// That line covers a failover, and no other action.
    LineIsForFailover,
    /// A text that accepts a loss needs more than half of the operators.
    MajorityAccepts,
}

/// The model's parameters.
#[derive(Debug, Clone, Copy)]
pub struct Losses {
    /// Whether a write is acknowledged only once two members have it on disk.
    pub is_synchronous: bool,
    /// Whether the charter lets an automatic failover lose an unknown amount.
    pub has_line: bool,
    /// The rule that is missing, if any.
    pub without: Option<Guard>,
}

const MEMBERS: usize = 3;
const WRITES: u8 = 2;

/// Writes, as bits.
type Set = u8;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Host {
    #[default]
    Running,
    Stopped,
    /// It is silent, and keeps its disk.
    Lost,
    /// A failover has shut it out.
    Fenced,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Member {
    host: Host,
    held: Set,
    disk: Set,
    /// The last reading from before it stopped running.
    last_read: Set,
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    members: [Member; MEMBERS],
    primary: usize,
    writes: u8,
    /// The acknowledged writes that no fault has destroyed, and that nobody with that right has given up.
    owed: Set,
    /// The one who asked for the failover, once there has been one.
    failed_over: Option<Asker>,
    /// Whether automation has replaced a primary whose host is lost.
    has_replaced_lost: bool,
}

/// The party that asks for an action. Operators write the forecast loss into their text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Asker {
    /// The agents, by a playbook or at a gate.
    Automation,
    /// At most half of the operators, with the agents' votes.
    Minority,
    /// More than half of the operators.
    Majority,
}

/// One step of a party or of the environment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A client writes. A synchronous write waits for this follower.
    Write(usize),
    /// A follower replaces its data by the primary's.
    Copy(usize),
    /// A member saves what it holds.
    Flush(usize),
    /// A member's process dies.
    Crash(usize),
    /// A host is lost, and its last reading is current or not.
    Lose(usize, bool),
    /// A member is stopped.
    Stop(usize, Asker),
    /// A member is started.
    Start(usize, Asker),
    /// The primary is fenced, and this follower is promoted.
    Promote(usize, Asker),
}

/// The answer to the question.
#[derive(Debug, Clone, Copy, Default)]
struct Loss {
    known: Set,
    has_unknown: bool,
}

impl System {
    fn others(&self, than: usize) -> impl Iterator<Item = &Member> {
        let all = self.members.iter().enumerate();
        all.filter(move |(at, it)| *at != than && it.host != Host::Fenced).map(|(_, it)| it)
    }

    fn anywhere(&self) -> Set {
        self.members.iter().fold(0, |all, member| all | member.held)
    }

    fn serves(&self) -> bool {
        self.members[self.primary].host == Host::Running
    }

    /// Ends a member's process, which forgets what it has not saved.
    fn end(&mut self, at: usize, host: Host) {
        let member = &mut self.members[at];
        *member = Member { host, held: member.disk, last_read: member.held, ..*member };
    }
}

impl Losses {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    /// Forecasts the loss if the cluster goes on from the data `kept` of member `keeper`.
    fn of_going_on(self, state: &System, keeper: usize, kept: Set) -> Loss {
        let lost = state.others(keeper).filter(|it| it.host == Host::Lost).count();
        // Two disks have each acknowledged write, so one member may stay unread.
        let has_unknown = lost > usize::from(self.is_synchronous);
        let read = |it: &Member| if it.host == Host::Lost { it.last_read } else { it.held };
        let known = state.others(keeper).fold(0, |all, it| all | read(it)) & !kept;
        Loss { known, has_unknown }
    }

    /// Decides an action with this `loss`, after which the writes `kept` remain.
    fn decide(
        self,
        state: &mut System,
        (asker, is_failover): (Asker, bool),
        loss: Loss,
        kept: Set,
    ) -> Option<()> {
        let is_by_line = asker == Asker::Automation && self.has_line && is_failover;
        let (accepts_known, accepts_unknown) = match asker {
            Asker::Majority => (true, true),
            Asker::Minority => {
                (!self.has(Guard::MajorityAccepts), !self.has(Guard::MajorityAccepts))
            }
            Asker::Automation => (
                !self.has(Guard::AutomationAcceptsNoCount),
                is_by_line
                    || !self.has(Guard::AutomationAcceptsNoUnknown)
                    || self.has_line && !self.has(Guard::LineIsForFailover),
            ),
        };
        if loss.known != 0 && !accepts_known || loss.has_unknown && !accepts_unknown {
            return None;
        }
        // The oracle's side: only these two may give a write up, and only one that the forecast covers.
        if asker == Asker::Majority {
            state.owed &= !loss.known;
        }
        if loss.has_unknown && (asker == Asker::Majority || is_by_line) {
            state.owed &= kept | loss.known;
        }
        Some(())
    }

    fn write(self, state: &mut System, follower: usize) -> Option<()> {
        let primary = state.primary;
        if state.writes == WRITES || !state.serves() || follower == primary {
            return None;
        }
        let write = 1 << state.writes;
        (state.writes, state.owed) = (state.writes + 1, state.owed | write);
        state.members[primary].held |= write;
        if self.is_synchronous {
            let held = state.members[primary].held;
            for at in [primary, follower] {
                let member = Some(&mut state.members[at]).filter(|it| it.host == Host::Running)?;
                (member.held, member.disk) = (held, held);
            }
        }
        Some(())
    }

    fn stop(self, state: &mut System, at: usize, asker: Asker) -> Option<()> {
        let Member { held, disk, .. } = state.members[at];
        let read = state.others(at).filter(|it| it.host != Host::Lost);
        let kept = read.fold(disk, |all, it| all | it.held);
        let known = if self.has(Guard::StopAsks) { held & !kept } else { 0 };
        self.decide(state, (asker, false), Loss { known, has_unknown: false }, kept)?;
        state.end(at, Host::Stopped);
        Some(())
    }

    fn start(self, state: &mut System, at: usize, asker: Asker) -> Option<()> {
        let Member { disk, last_read, .. } = state.members[at];
        if at == state.primary && self.has(Guard::StartAsks) {
            let compared = if self.has(Guard::DiskCounts) { disk } else { last_read };
            let loss = self.of_going_on(state, at, compared);
            self.decide(state, (asker, false), loss, disk)?;
        }
        state.members[at] = Member { host: Host::Running, held: disk, disk, last_read: 0 };
        Some(())
    }

    fn promote(self, state: &mut System, at: usize, asker: Asker) -> Option<()> {
        if state.serves() || state.failed_over.is_some() {
            return None;
        }
        let (kept, old) = (state.members[at].held, state.primary);
        let loss = self.of_going_on(state, at, kept);
        self.decide(state, (asker, true), loss, kept)?;
        state.has_replaced_lost =
            asker == Asker::Automation && state.members[old].host == Host::Lost;
        state.members[old] = Member { host: Host::Fenced, ..Member::default() };
        // A standby's position is that of its flushed log, and a promotion replays nothing else.
        state.members[at].disk = kept;
        (state.primary, state.failed_over) = (at, Some(asker));
        Some(())
    }
}

impl Model for Losses {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        vec![System::default()]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        let askers = [Asker::Automation, Asker::Minority, Asker::Majority];
        for (at, member) in state.members.iter().enumerate() {
            actions.push(Action::Write(at));
            if member.host == Host::Stopped {
                actions.extend(askers.map(|asker| Action::Start(at, asker)));
            } else if member.host == Host::Running {
                actions.extend([Action::Copy(at), Action::Flush(at), Action::Crash(at)]);
                actions.extend([true, false].map(|is_current| Action::Lose(at, is_current)));
                actions.extend(askers.map(|asker| Action::Stop(at, asker)));
                actions.extend(askers.map(|asker| Action::Promote(at, asker)));
            }
        }
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        match action {
            Action::Write(follower) => self.write(&mut state, follower)?,
            Action::Copy(at) => {
                let held = state.serves().then_some(state.members[state.primary].held)?;
                state.members[at].held = held;
                state.members[at].disk &= held;
            }
            Action::Flush(at) => state.members[at].disk = state.members[at].held,
            Action::Crash(at) => {
                state.end(at, Host::Stopped);
                state.owed &= state.anywhere();
            }
            Action::Lose(at, is_current) => {
                state.end(at, Host::Lost);
                state.owed &= state.anywhere();
                if !is_current {
                    state.members[at].last_read = 0;
                }
            }
            Action::Stop(at, asker) => self.stop(&mut state, at, asker)?,
            Action::Start(at, asker) => self.start(&mut state, at, asker)?,
            Action::Promote(at, asker) => self.promote(&mut state, at, asker)?,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("last-copy", |_, s: &System| {
                let kept = if s.serves() { s.members[s.primary].held } else { s.anywhere() };
                s.owed & !kept == 0
            }),
            Property::sometimes("operators fail over", |_, s: &System| {
                s.failed_over == Some(Asker::Majority) && s.owed != 0
            }),
            Property::sometimes(
                "automation fails over, where it may",
                |model: &Self, s: &System| {
                    s.has_replaced_lost && s.owed != 0 || !(model.is_synchronous || model.has_line)
                },
            ),
        ]
    }
}
