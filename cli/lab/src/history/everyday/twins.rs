//! A guarded cluster and its bare twin. Each part of an event happens to both at the same time.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use quorate_ops::clock::{ms_of, now_ms, span};
use quorate_systems::system_file::{EventHosts, TestEvent};

use super::super::testbed::until;
use super::super::violation::{Checked, Requirement, Violation};
use super::cluster::Cluster;
use super::records::Records;
use super::{on_call, reported};
use crate::threads::joined;
use crate::{Host, Lab, Mode, Subject};

/// The time that a cluster gets to recover by itself, before a person helps.
const UNATTENDED: Duration = Duration::from_secs(30);
/// The time between two attempts of the twin's person.
const RETRY: Duration = Duration::from_secs(60);
/// The time in which a page closes after the recovery.
const CLOSE_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_secs(1);
/// The time in which the agents of a new cluster confirm their checks.
const CONFIRM_MAX: Duration = Duration::from_secs(30);
/// The quiet time of the shipped rule against storms.
const STORM_QUIET: Duration = Duration::from_secs(60);

pub(super) struct Twins {
    pub guarded: Cluster,
    pub bare: Cluster,
    needs_cold_start: bool,
    /// The hosts of an event that changes the member list, of which `status` then keeps telling.
    changed: Option<EventHosts>,
    /// The time for each recovery.
    limit: Duration,
    founded: Instant,
}

/// Runs two functions at the same time.
pub(super) fn together<A, B: Send>(a: impl FnOnce() -> A, b: impl FnOnce() -> B + Send) -> (A, B) {
    thread::scope(|scope| {
        let other = scope.spawn(b);
        (a(), joined(other))
    })
}

/// Says that a failure is the twin's.
pub(super) fn of_twin(violation: impl Into<Violation>) -> Violation {
    Violation::new(Requirement::Setup, format!("on the twin: {}", violation.into().cause))
}

impl Twins {
    pub(super) fn deploy(
        subject: &Subject,
        event: Option<&TestEvent>,
        limit: Duration,
    ) -> Checked<Self> {
        let deploy = |mode| Cluster::deploy(subject, mode, event);
        let (guarded, bare) = together(|| deploy(Mode::Guarded), || deploy(Mode::Bare));
        let (guarded, bare) = (guarded?, bare.map_err(of_twin)?);
        let lab = &guarded.lab;
        let is_ready = || {
            guarded.hosts.iter().all(|host| lab.has_tried_checks(*host))
                && on_call::status(lab).is_some_and(|(page, _)| page.is_whole())
        };
        if until(CONFIRM_MAX, || is_ready().then_some(())).is_none() {
            lab.note("a check stays unconfirmed, or `status` is not content");
        }
        let changed = event.filter(|event| event.changes_members).map(|event| event.on);
        let (needs_cold_start, founded) = (subject.needs_cold_start(), Instant::now());
        Ok(Self { guarded, bare, needs_cold_start, changed, limit, founded })
    }

    /// Waits until automation no longer holds back because all members were down before their first start.
    pub(super) fn await_calm(&self) {
        thread::sleep(STORM_QUIET.saturating_sub(self.founded.elapsed()));
    }

    /// Plays `event`, lets both clusters recover, and fills `records` even if that fails.
    pub(super) fn play(
        &mut self,
        records: &mut Records,
        event: impl FnOnce(&Self, &mut Records) -> Checked,
    ) -> Checked {
        self.guarded.assign_roles(self.changed)?;
        self.bare.assign_roles(self.changed).map_err(of_twin)?;
        let (guarded, bare) = (&self.guarded, &self.bare);
        let (began, is_over) = (now_ms(), AtomicBool::new(false));
        let (played, span, blocks) = thread::scope(|scope| {
            let is_over = &is_over;
            let runs = scope.spawn(|| guarded.watch_runs(is_over));
            let blocks = [guarded, bare].map(|it| scope.spawn(move || it.watch_blocks(is_over)));
            // The watchers must see the state before the event.
            thread::sleep(POLL);
            let played = event(self, records).and_then(|()| self.recover(records, true));
            let span = began..now_ms();
            is_over.store(true, SeqCst);
            records.runs = joined(runs);
            (played, span, blocks.map(joined))
        });
        let snapshot = records.fault.snapshot.as_ref();
        (records.guarded, records.bare) = together(
            || guarded.service(&span, &blocks[0], snapshot),
            || bare.service(&span, &blocks[1], snapshot),
        );
        until(CLOSE_MAX, || {
            let all = reported::notifications(&guarded.lab, began).ok()?;
            (!all.iter().any(|it| it.is_open_page(&all, u64::MAX))).then_some(())
        });
        records.notifications = reported::notifications(&guarded.lab, began)?;
        records.actions = reported::actions(&guarded.lab, began)?;
        played?;
        if records.stuck.is_none() && records.guarded.lost.and(records.bare.lost).is_none() {
            let why = "a member has failed again, so the lost writes cannot be counted";
            return Err(Violation::new(Requirement::Setup, why));
        }
        Ok(())
    }

    pub(super) fn both(&self, act: impl Fn(&Cluster) -> crate::Result<()> + Sync) -> Checked {
        let (guarded, bare) = together(|| act(&self.guarded), || act(&self.bare));
        guarded?;
        bare.map_err(of_twin)
    }

    /// Runs `act` on the chosen hosts of both clusters.
    pub(super) fn on(
        &self,
        hosts: EventHosts,
        act: impl Fn(&Lab, Host) -> crate::Result<()> + Sync,
    ) -> Checked {
        self.both(|cluster| cluster.on(hosts, &act))
    }

    /// Waits until every member of both clusters holds a new write, and helps those that need it. At
    /// the event's end, `status` must also ask for nothing more.
    pub(super) fn recover(&self, records: &mut Records, is_end: bool) -> Checked {
        if records.stuck.is_some() {
            return Ok(());
        }
        let (guarded, help) =
            together(|| self.recover_guarded(records, is_end), || self.recover_bare());
        let (help, started_cold) = help.map_err(of_twin)?;
        records.twin_help.extend(help);
        records.twin_started_cold |= started_cold;
        guarded
    }

    fn recover_guarded(&self, records: &mut Records, is_end: bool) -> Checked {
        let (cluster, lab) = (&self.guarded, &self.guarded.lab);
        let (began, mark, mut called) = (Instant::now(), cluster.mark(), None);
        loop {
            thread::sleep(if called.is_some() { POLL * 2 } else { POLL });
            let (is_whole, is_due) =
                (cluster.lagging(mark).is_empty(), began.elapsed() > UNATTENDED);
            if is_whole && (!is_end || self.changed.is_some()) {
                return Ok(());
            } else if !is_whole && !is_due {
                continue;
            }
            let page = on_call::status(lab).map(|(page, _)| page);
            if is_whole && page.as_ref().is_some_and(|page| page.is_whole()) {
                return Ok(());
            } else if began.elapsed() > self.limit {
                records.stuck = Some(page.map_or("it fails".to_owned(), |page| page.describe()));
                return Ok(());
            }
            let Some(page) = page.filter(|_| is_due) else { continue };
            // A fence device leaves its host off. The advice for that host counts once it is back.
            if let Some(off) = cluster.hosts.iter().find(|host| !lab.is_on(**host)) {
                lab.boot(*off)?;
                thread::sleep(UNATTENDED / 3);
                continue;
            }
            let first = page.advice().into_iter().next().filter(|_| called.is_none());
            records.offered.extend(first.map(|step| (now_ms(), step)));
            on_call::help(lab, &page, *called.get_or_insert_with(now_ms), records);
        }
    }

    /// Returns what its person had to do, and whether that includes a cold start.
    fn recover_bare(&self) -> Checked<(Vec<String>, bool)> {
        let (cluster, lab) = (&self.bare, &self.bare.lab);
        let (began, mark) = (Instant::now(), cluster.mark());
        let (mut due, mut help, mut started_cold) = (UNATTENDED, Vec::new(), false);
        loop {
            thread::sleep(POLL);
            let lagging = cluster.lagging(mark);
            let Some(first) = lagging.first() else { return Ok((help, started_cold)) };
            if began.elapsed() > self.limit {
                let (name, limit) = (cluster.name(*first), span(ms_of(self.limit)));
                let why = format!("{name} holds no new write after {limit}");
                return Err(Violation::new(Requirement::Setup, why));
            } else if began.elapsed() < due {
                continue;
            }
            let (is_down, after) = (lagging.len() == cluster.hosts.len(), span(ms_of(due)));
            if is_down && self.needs_cold_start {
                // The member that acknowledged the last write has the newest data.
                lab.cold_start_by_hand(cluster.acknowledged().last().map_or(*first, |it| it.host))?;
                started_cold = true;
                help.push(format!("a cold start after {after}"));
            } else {
                // At first, a member that runs in a working cluster is left to catch up.
                let is_left = |host: &Host| !is_down && due == UNATTENDED && lab.member_runs(*host);
                for host in lagging.into_iter().filter(|host| !is_left(host)) {
                    lab.kill_member(host).and_then(|()| lab.start_member(host))?;
                    help.push(format!("a restart of {} after {after}", cluster.name(host)));
                }
            }
            due = began.elapsed() + RETRY;
        }
    }
}
