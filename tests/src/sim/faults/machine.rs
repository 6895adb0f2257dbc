//! Faults of a host's process, power, disk or clock, and members that stop.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_rig::torn::Chance;
use turmoil::Sim;

use super::super::genesis::{MEMBERS, host};
use super::{FaultEnd, Faults, LASTS_MS, MEMBER_DOWN_MS, RESTART_MS};

/// How long an fsync of a slow disk takes.
const SLOW_FSYNC_MS: (u64, u64) = (50, 1_500);

/// A wall clock that does not go as fast as time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Drift {
    since: Duration,
    from_ms: i64,
    is_fast: bool,
}

impl Faults {
    pub(super) fn crash(&mut self, sim: &mut Sim<'_>, id: u64, kind: &'static str) {
        if !sim.is_host_running(host(id)) && !self.machines[&id].disk.is_dead() {
            return;
        }
        self.count(kind, &host(id));
        // Handles first: nothing of a dead process may be asked any more.
        self.stage.live.borrow_mut().remove(&id);
        let disk = &self.machines[&id].disk;
        if kind == "kill" {
            disk.lose_process();
        } else {
            let keep = self.chance.below(101);
            disk.crash(&mut Chance::new(self.chance.number()), keep);
        }
        // Its supervisor waits until the disk works.
        disk.mend();
        sim.crash(host(id));
        self.later(RESTART_MS, FaultEnd::Start(id));
    }

    /// A wall clock jumps: by little, by seconds, or by an hour.
    pub(super) fn clock(&mut self) {
        let id = self.victim();
        let reach = [1_500, 10_000, 3_600_000][usize::try_from(self.chance.below(3)).expect("few")];
        let jump = i64::try_from(self.chance.below(2 * reach)).expect("small")
            - i64::try_from(reach).expect("small");
        self.count("clock-jump", &format!("{} {jump} ms", host(id)));
        self.drifts.remove(&id);
        self.machines[&id].shift_ms.store(jump, Ordering::Relaxed);
        self.later(LASTS_MS, FaultEnd::Clock(id));
    }

    /// A wall clock goes at half its speed, or at twice, from where it stands.
    pub(super) fn drift(&mut self) {
        let id = self.victim();
        let is_fast = self.chance.below(2) == 0;
        self.count("clock-drift", &format!("{} {}", host(id), if is_fast { "x2" } else { "x0.5" }));
        let from_ms = self.machines[&id].shift_ms.load(Ordering::Relaxed);
        self.drifts.insert(id, Drift { since: self.stage.now(), from_ms, is_fast });
        self.later(LASTS_MS, FaultEnd::Clock(id));
    }

    /// Wrong clocks go on being wrong.
    pub(super) fn go_on_drifting(&self) {
        for (id, drift) in &self.drifts {
            let passed = self.stage.now().saturating_sub(drift.since).as_millis();
            let passed = i64::try_from(passed).expect("a short run");
            let gained = if drift.is_fast { passed } else { -passed / 2 };
            self.machines[id].shift_ms.store(drift.from_ms + gained, Ordering::Relaxed);
        }
    }

    /// Every fsync takes long: up to longer than an election.
    pub(super) fn slow_disk(&mut self) {
        let id = self.victim();
        if self.heals.iter().any(|(_, heal)| matches!(heal, FaultEnd::Fsync(of, _) if *of == id)) {
            return;
        }
        let fsync = self.between(SLOW_FSYNC_MS);
        self.count("slow-fsync", &format!("{} {fsync:?}", host(id)));
        let usual = self.machines[&id].fsync.send_replace(fsync);
        self.later(LASTS_MS, FaultEnd::Fsync(id, usual));
    }

    fn member(&mut self) -> &'static str {
        MEMBERS[usize::try_from(self.chance.below(MEMBERS.len() as u64)).expect("few")]
    }

    /// An agent dies in the middle of whatever it does.
    pub(super) fn kill_agent(&mut self, sim: &mut Sim<'_>) {
        let label = self.member();
        if sim.is_host_running(label) {
            self.count("agent-kill", label);
            sim.crash(label);
            self.later(RESTART_MS, FaultEnd::Agent(label));
        }
    }

    /// A member of the guarded cluster stops, and its agent does not.
    pub(super) fn stop_member(&mut self) {
        let label = self.member();
        if self.stage.down.borrow().contains_key(label) {
            return;
        }
        self.count("member-down", label);
        self.stage.down.borrow_mut().insert(label.to_owned(), self.stage.now());
        self.later(MEMBER_DOWN_MS, FaultEnd::Member(label));
    }

    /// A disk refuses to sync, or to hold more. It is counted once something met it.
    pub(super) fn disk(&mut self) {
        let id = self.victim();
        let disk = &self.machines[&id].disk;
        let kind = if self.chance.below(2) == 0 {
            disk.fail_syncs();
            "sync-error"
        } else {
            disk.hold(Some(0));
            "full-disk"
        };
        self.stage.note("fault", format_args!("{kind} {}", host(id)));
        let before = disk.refusals();
        self.later(LASTS_MS, FaultEnd::Disk(id, kind, before));
    }
}
