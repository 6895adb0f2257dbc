//! The effect of each event.

use super::rules::Class;
use super::state::{Action, Disk, Fault, History, Member, System, View, prefix};
use super::{Disks, Guard};

impl Disks {
    /// Applies an action that `actions` has offered, or returns `None` if it cannot happen.
    pub(super) fn step(self, state: &mut System, action: Action) -> Option<()> {
        match action {
            Action::Commit(set) => self.commit(state, set, 0)?,
            Action::Write(set) if state.writes < self.writes => {
                state.writes += 1;
                self.commit(state, set, 1 << state.writes)?;
            }
            Action::Append(id) if state.faults < self.faults => {
                state.faults += 1;
                state.members_mut()[id].has_tail = true;
            }
            Action::Write(_) | Action::Append(_) => return None,
            Action::Cut(id) => state.members_mut()[id].runs = false,
            Action::Damage(id, fault) => damage(state, id, fault)?,
            Action::Remount(id) => {
                let member = &mut state.members_mut()[id];
                member.disk = member.written;
            }
            Action::Forget(id) => {
                let member = &mut state.members_mut()[id];
                if !member.has_finding {
                    member.agent.mark = member.agent.mark.saturating_sub(1);
                    member.agent.shown = prefix(member.agent.shown, member.agent.mark);
                }
                (member.has_finding, member.was_shown_damage) = (false, false);
                member.has_evidence = false;
            }
            Action::Read(id) => self.read(state, id, View::Offline),
            Action::Report(id) => self.report(state, id),
            Action::Witness(id) => self.witness(state, id)?,
            Action::Delay(id) => {
                state.members_mut()[id].has_given_up = !self.has(Guard::KeepWaiting)
            }
            Action::Gate(id, view) => self.gate(state, id, view)?,
            Action::Declare(id) => self.declare(state, id)?,
            Action::Rejoin(id) => {
                let data = Disk { history: Some(state.history), writes: state.owed };
                state.members().iter().find(|peer| peer.runs && peer.disk == data)?;
                state.members_mut()[id] = Member::running(data);
            }
        }
        for member in state.members_mut() {
            if !member.has_finding || member.has_evidence {
                member.goal = None;
            }
        }
        Some(())
    }

    fn witness(self, state: &mut System, id: usize) -> Option<()> {
        let voters = state.members().iter().filter(|member| !member.is_tombstoned);
        let half = voters.clone().count().div_ceil(2);
        let needed = if self.has(Guard::HalfAreWitnesses) { half } else { 1 };
        let positions = voters.filter(|it| it.runs && !it.has_finding).map(|it| it.disk.position());
        let highest = positions.clone().max().filter(|_| positions.clone().count() >= needed)?;
        let goal = state.members()[id].goal.map_or(highest, |goal| goal.min(highest));
        let is_reached = positions.filter(|position| *position >= goal).count() >= needed;
        let member = &mut state.members_mut()[id];
        member.goal = Some(goal);
        member.has_evidence |= is_reached;
        Some(())
    }

    fn commit(self, state: &mut System, set: u8, write: u8) -> Option<()> {
        let disks = self.each(set).map(|id| state.members()[id].disk);
        let leader = disks.max_by_key(|disk| (disk.position(), disk.writes))?;
        let missing = state.owed & !leader.writes;
        state.has_unvoted_loss |= missing != 0;
        state.is_outvoted |= state.members().iter().any(|member| member.disk.writes & missing != 0);
        state.owed |= write;
        // Empty members found a cluster with the old identity, as those of etcd do.
        let data = Disk { history: Some(state.history), writes: leader.writes | write };
        for (id, member) in state.members_mut().iter_mut().enumerate() {
            if set & (1 << id) == 0 {
                member.has_evidence |=
                    member.has_finding && !member.runs || !self.has(Guard::CommitAfterFinding);
            } else {
                (member.disk, member.written, member.has_tail) = (data, data, false);
                (member.has_finding, member.was_shown_damage) = (false, false);
            }
        }
        Some(())
    }

    fn read(self, state: &mut System, id: usize, view: View) {
        let mut member = state.members()[id];
        let class = self.classify(state, &member, view);
        if !member.runs {
            member.has_finding = class != Class::Intact;
            member.has_evidence &= member.has_finding;
            member.was_shown_damage = state.shows_damage(&member, view);
        }
        if view == View::Online {
            member.agent.shown |= member.coordinators.shown;
            if self.has(Guard::AskCoordinators) && self.has(Guard::KeepHeardMark) {
                member.agent.mark = member.agent.mark.max(member.coordinators.mark);
            }
        }
        if !state.is_stray(member.disk) {
            member.agent.shown |= member.disk.writes;
        }
        if matches!(class, Class::Intact | Class::RolledBack) {
            let tail = u8::from(member.has_tail && !self.has(Guard::MarkIsCommitted));
            let kept = if self.has(Guard::AgentMarkRises) { member.agent.mark } else { 0 };
            member.agent.mark = kept.max(member.disk.position() + tail);
        }
        if class == Class::Foreign && !self.has(Guard::HistoryByDecision) {
            state.history = member.disk.history.unwrap_or(state.history);
        }
        state.members_mut()[id] = member;
    }

    fn report(self, state: &mut System, id: usize) {
        let owed = state.owed;
        let member = &mut state.members_mut()[id];
        let kept = if self.has(Guard::CoordinatorMarkRises) { member.coordinators.mark } else { 0 };
        member.coordinators.mark = kept.max(member.agent.mark);
        member.coordinators.shown |= member.agent.shown;
        let is_fresh = member.runs && member.agent.mark == member.disk.position();
        // A read through a quorum succeeds only on a member that holds every acknowledged write.
        if is_fresh && (member.disk.writes == owed || !self.has(Guard::MomentByQuorum)) {
            state.moment = owed;
        }
    }

    fn gate(self, state: &mut System, id: usize, view: View) -> Option<()> {
        let opens = self.opens(state, id, view);
        let member = &state.members()[id];
        let is_blind = state.hides_damage(member, view);
        if opens && is_blind && self.has(Guard::DamageShows) {
            return None;
        }
        if view != View::Unread {
            self.read(state, id, view);
        } else if member.disk.is_empty() && self.has(Guard::UnreadNeverBootstraps) {
            return None;
        }
        if opens {
            let member = &mut state.members_mut()[id];
            member.runs = true;
            member.has_evidence &= !self.has(Guard::EvidenceOnce);
        }
        Some(())
    }

    fn declare(self, state: &mut System, id: usize) -> Option<()> {
        let before = state.members()[id];
        let is_stopped = state.members().iter().all(|member| !member.runs);
        if state.fork.is_some() || before.disk.is_empty() || !is_stopped {
            return None;
        }
        let writes = before.disk.writes;
        (state.history, state.fork) = (History::Declared, Some(before.disk));
        (state.former, state.owed, state.moment) = (state.owed, writes, writes);
        let mut survivor = Member::running(Disk { history: Some(History::Declared), writes });
        if !self.has(Guard::MarksPerHistory) {
            survivor.agent.mark = before.agent.mark;
        }
        // The others' disks matter again only if they return, as `Fault::OldDisk`.
        state.members_mut().fill(Member { is_tombstoned: true, ..Member::default() });
        state.members_mut()[id] = survivor;
        Some(())
    }
}

fn damage(state: &mut System, id: usize, fault: Fault) -> Option<()> {
    let written = state.members()[id].written;
    let disk = match fault {
        Fault::Empty => Disk::default(),
        Fault::Restore => Disk::RESTORED,
        Fault::RollBack(to) => {
            let earlier = state.fork.map_or(0, Disk::position)..written.position();
            earlier.contains(&to).then(|| Disk { writes: prefix(written.writes, to), ..written })?
        }
        Fault::OldDisk(to) => {
            state.fork?;
            Disk { history: Some(History::First), writes: prefix(state.former, to) }
        }
    };
    state.faults += 1;
    let member = &mut state.members_mut()[id];
    (member.disk, member.has_tail) = (disk, false);
    Some(())
}
