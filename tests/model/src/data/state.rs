//! The state and the events.

use std::hash::{Hash, Hasher};

/// Writes as bits, oldest first. The rules see only how many there are.
pub(super) type Writes = u8;

const MAX_MEMBERS: usize = 5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum History {
    #[default]
    First,
    /// Made by the system's own tools.
    Restored,
    Declared,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    /// `None` if the disk is empty.
    pub history: Option<History>,
    pub writes: Writes,
}

impl Disk {
    /// The lowest bit is a write that the cluster's clients never made.
    pub(super) const RESTORED: Self = Self { history: Some(History::Restored), writes: 1 };

    pub(super) fn is_empty(self) -> bool {
        self.history.is_none()
    }

    pub(super) fn position(self) -> u8 {
        count(self.writes)
    }
}

pub(super) fn count(writes: Writes) -> u8 {
    writes.count_ones().to_le_bytes()[0]
}

/// Returns the writes up to `position`.
pub(super) fn prefix(mut writes: Writes, position: u8) -> Writes {
    while count(writes) > position {
        writes ^= 1 << writes.ilog2();
    }
    writes
}

/// The memory that an agent, or the coordinators, keep of one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Memory {
    pub mark: u8,
    /// For the oracle: the writes that this memory was shown, whatever the rules kept.
    pub shown: Writes,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub disk: Disk,
    /// The disk also holds an entry that will never be committed.
    pub has_tail: bool,
    pub runs: bool,
    pub is_tombstoned: bool,
    pub agent: Memory,
    pub coordinators: Memory,
    /// The agent has found the disk emptied, rolled back or foreign.
    pub has_finding: bool,
    /// The gate has the evidence of rule 6.
    pub has_evidence: bool,
    /// The position that the witnesses of rule 6 must reach.
    pub goal: Option<u8>,
    pub has_given_up: bool,
    /// For the oracle: the disk as the member last wrote it.
    pub written: Disk,
    /// For the oracle: the agent's last reading showed damage, whatever the rules made of it.
    pub was_shown_damage: bool,
}

impl Member {
    /// Returns a running member of which nothing is remembered.
    pub(super) fn running(disk: Disk) -> Self {
        Self { disk, written: disk, runs: true, ..Self::default() }
    }

    /// Returns every field in one number, which is quick to sort and to hash.
    fn packed(self) -> u128 {
        let Self {
            disk,
            has_tail,
            runs,
            is_tombstoned,
            agent,
            coordinators,
            has_finding,
            has_evidence,
            goal,
            has_given_up,
            written,
            was_shown_damage,
        } = self;
        let flags = [
            has_tail,
            runs,
            is_tombstoned,
            has_finding,
            has_evidence,
            has_given_up,
            was_shown_damage,
        ];
        let disks = [disk, written].map(|Disk { history, writes }| {
            [history.map_or(0, |history| history as u8 + 1), writes]
        });
        let memories = [agent, coordinators].map(|Memory { mark, shown }| [mark, shown]);
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(disks.as_flattened());
        bytes[4..8].copy_from_slice(memories.as_flattened());
        bytes[8..15].copy_from_slice(&flags.map(u8::from));
        bytes[15] = goal.map_or(0, |goal| goal + 1);
        u128::from_le_bytes(bytes)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Members {
    all: [Member; MAX_MEMBERS],
    count: usize,
}

// The checker tells states apart by their hashes. Members are interchangeable, so ignoring their
// order makes it explore only one of each state's permutations.
impl Hash for Members {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut all = self.all.map(Member::packed);
        all[..self.count].sort_unstable();
        all[..self.count].hash(hasher);
    }
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    members: Members,
    pub(super) history: History,
    /// The survivor's disk at the declaration.
    pub(super) fork: Option<Disk>,
    /// The writes that were acknowledged before the declaration.
    pub(super) former: Writes,
    /// The acknowledged or adopted writes that no vote has given up.
    pub(super) owed: Writes,
    /// The moment that a loss would name, as the writes before it.
    pub(super) moment: Writes,
    pub(super) writes: u8,
    pub(super) faults: u8,
    pub(super) is_outvoted: bool,
    pub(super) has_unvoted_loss: bool,
}

impl System {
    pub(super) fn serving(count: usize) -> Self {
        let member = Member::running(Disk { history: Some(History::First), writes: 0 });
        Self { members: Members { all: [member; MAX_MEMBERS], count }, ..Self::default() }
    }

    pub(super) fn members(&self) -> &[Member] {
        &self.members.all[..self.members.count]
    }

    pub(super) fn members_mut(&mut self) -> &mut [Member] {
        &mut self.members.all[..self.members.count]
    }
}

/// The view of a gate at one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum View {
    /// It reads the disk and reaches the coordinators.
    Online,
    /// It reads the disk and reaches no coordinator.
    Offline,
    /// It cannot read the disk.
    Unread,
}

impl View {
    pub(super) const ALL: [Self; 3] = [Self::Online, Self::Offline, Self::Unread];
}

/// The damage to the disk of a stopped member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It is wiped, or not mounted.
    Empty,
    /// It falls back to this position.
    RollBack(u8),
    /// The system's own tools restore a snapshot to it, as a new cluster of one.
    Restore,
    /// A disk from before the declaration, at this position, replaces it.
    OldDisk(u8),
}

/// One event. It names a member by its index, or a majority by its members' bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A majority elects a leader, copies its data, and commits an entry without a client's data.
    Commit(u8),
    /// It does the same, and acknowledges a client's write.
    Write(u8),
    /// A member stores an entry that its next leader will discard.
    Append(usize),
    /// A member stops, crashes or loses power.
    Cut(usize),
    /// Its disk changes.
    Damage(usize, Fault),
    /// Its own disk returns.
    Remount(usize),
    /// Its agent's memory loses its finding, or else one position. Repeats lose all of it.
    Forget(usize),
    /// Its agent reads it.
    Read(usize),
    /// The coordinators receive its agent's mark.
    Report(usize),
    /// Its agent reads the running members' positions.
    Witness(usize),
    /// Its gate waits for a late host, for longer than any deadline.
    Delay(usize),
    /// Its gate decides, for the service manager or for an automatic restart.
    Gate(usize, View),
    /// A declaration makes it the survivor.
    Declare(usize),
    /// It copies the declared data by a vote, which lifts its tombstone.
    Rejoin(usize),
}
