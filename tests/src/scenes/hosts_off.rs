//! A survivor skips its wait whenever its agent allows it, and then the host of n2 tries to start its
//! member (*one-writer*). The power device is a FAKE.

use std::time::Duration;

use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::charter::Version;
use quorate_attest::head::CosignedHead;
use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_coordinator::signer::floor::HeadFloor;
use quorate_member::host::{GateConfig, Place};
use quorate_node::action::Permits;
use quorate_node::adapters::Adapters;
use quorate_node::config::Config;
use quorate_node::execute::{judge_hosts_off, judge_still_off};
use quorate_node::gate::{Known, Who, judge_alone, judge_start};
use quorate_node::log::trust::{Anchor, Trust};
use quorate_world::{CLUSTER, NETWORK, World};

use super::stops::real_time;
use crate::process::write_executable;
use crate::seed::Seed;

const STAYS_OFF: &str = "attest:stays-off";
/// A coordinator that an amendment has replaced.
const REPLACED: u64 = 9;
/// Longer than max-age and twice the skew.
const LONG: Span = Span::from_secs(700);

/// The moments at which a coordinator may have stopped following the log.
#[derive(Debug, Clone, Copy)]
enum Moment {
    BeforeAmendment,
    Amendment,
    BeforeDeclaration,
    /// After it has shown the declaration, and has restarted with its older cached heads.
    Restart,
    Now,
}

#[derive(Debug, Clone, Copy)]
struct Case<'a> {
    /// The evidence for n2.
    how: &'a str,
    is_off: bool,
    since_amendment: Span,
    /// The coordinators that show the declaration to the survivor.
    shown_by: &'a [u64],
    /// The heads that the agent of n2 reads, after a boot if its host was off.
    hears: &'a [(u64, Moment)],
    skips: bool,
}

/// A log with its head.
struct Log {
    leaves: Vec<Vec<u8>>,
    head: Vec<u8>,
}

pub(super) fn play(_: Seed) -> Vec<String> {
    use Moment::{Amendment, BeforeAmendment, BeforeDeclaration, Now, Restart};
    let proof = format!("proof:{}", Digest::of(b"the host of n2 is powered off\n"));
    let off = Case {
        how: STAYS_OFF,
        is_off: true,
        since_amendment: LONG,
        shown_by: &[1, 2],
        hears: &[(3, BeforeDeclaration), (2, Now)],
        skips: true,
    };
    let lagging = &[(2, BeforeDeclaration), (3, BeforeDeclaration)];
    let waits = Case { hears: lagging, skips: false, ..off };
    let cases = [
        off,
        Case { how: &proof, ..off },
        Case {
            hears: &[(REPLACED, BeforeAmendment), (3, BeforeAmendment), (3, BeforeDeclaration)],
            ..off
        },
        Case { hears: &[(REPLACED, Amendment), (3, BeforeDeclaration)], ..off },
        Case { hears: &[(3, BeforeDeclaration), (2, Restart)], ..off },
        Case { how: "attest:power-off", is_off: false, ..waits },
        Case { how: &proof, is_off: false, ..waits },
        Case { is_off: false, ..waits },
        Case { shown_by: &[1], ..waits },
        Case {
            since_amendment: Span::from_secs(10),
            hears: &[(REPLACED, BeforeAmendment), (3, BeforeAmendment)],
            ..waits
        },
    ];
    cases.iter().filter_map(|case| Some(format!("{}: {case:?}", run(case).err()?))).collect()
}

fn run(case: &Case<'_>) -> Result<(), &'static str> {
    // The first charter counts any coordinator as heard, also the one that the amendment replaces.
    let mut world = World::under(Version::V1);
    let (old, anchor) = (Log::of(&world), Anchor::of(&world.charter));
    let (mut survivor, mut dead) = (Trust::new(anchor.clone()), Trust::new(anchor.clone()));
    (1..=3).for_each(|source| old.show(&mut dead, source, &world));
    world.amend_to(Version::LATEST);
    let amended = Log::of(&world);
    (1..=3).for_each(|source| amended.show(&mut survivor, source, &world));
    world.advance(case.since_amendment);
    let before = Log::of(&world);
    world.advance(Span::from_secs(1));
    let mut params = vec!["survivor n1".to_owned()];
    for (member, how) in [("n2", case.how), ("n3", STAYS_OFF), ("n4", STAYS_OFF)] {
        params.extend([format!("dead {member} {how}"), format!("identity {member} -")]);
    }
    let index = world.declare_as(&["n1"], &Vec::from_iter(params.iter().map(String::as_str)));
    let declared = Log::of(&world);
    case.shown_by.iter().for_each(|source| declared.show(&mut survivor, *source, &world));

    let (view, bytes) = (survivor.view(), world.certificate(index));
    let cluster = CLUSTER.parse().expect("a cluster");
    let trusted = Trusted::by_history(&world.history, &cluster);
    let certificate = verify_certificate(&bytes, &trusted, world.now).expect("a certificate");
    let folder = tempfile::tempdir().expect("a folder");
    let adapters = with_device(folder.path(), case.is_off);
    let judged = real_time().block_on(judge_hosts_off(&view, &adapters, &certificate, world.now));
    if judged.is_err() || judge_alone(&who("n1"), &view, &bytes, None, world.now).is_err() {
        if case.skips {
            return Err("progress: the survivor waits");
        }
        // The evidence says only that the host is off, so its member may run by now.
        let may_run = (case.how.starts_with("proof:") || case.how == STAYS_OFF) && !case.is_off;
        let (later, limit) = (world.now.saturating_add(LONG), Duration::from_secs(40));
        let asked = judge_still_off(&adapters, &certificate.decision, later, limit);
        return match (real_time().block_on(asked), may_run) {
            (Ok(()), true) => Err("one-writer: the survivor starts beside a host that is on"),
            (Err(_), false) => Err("progress: the survivor declines after its wait"),
            (Ok(()), false) | (Err(_), true) => Ok(()),
        };
    }

    if case.is_off {
        dead = Trust::resume(anchor, &dead.pinned().expect("a head")).expect("its own state");
    }
    for (source, moment) in case.hears {
        let log = match moment {
            Moment::BeforeAmendment => &old,
            Moment::Amendment => &amended,
            Moment::BeforeDeclaration => &before,
            Moment::Restart if before.is_served_after(&declared, &world) => &before,
            Moment::Restart | Moment::Now => &declared,
        };
        log.show(&mut dead, *source, &world);
    }
    let view = dead.view();
    let known =
        Known { is_heard: view.is_heard(), view, dead_since: None, era: Default::default() };
    let place = Place::look(&GateConfig::default()).expect("a host");
    match judge_start(&who("n2"), Ok(&known), &world.charter.statement, &place, false, world.now) {
        Ok(_) => Err("one-writer: n2 starts beside a survivor that has not waited"),
        Err(_) if case.skips => Ok(()),
        Err(_) => Err("one-writer: the survivor does not wait"),
    }
}

impl Log {
    fn of(world: &World) -> Self {
        Self { leaves: world.leaves.clone(), head: world.head(2, world.now) }
    }

    /// Returns whether a coordinator that has served `shown` serves this log after a restart.
    fn is_served_after(&self, shown: &Self, world: &World) -> bool {
        let folder = tempfile::tempdir().expect("a folder");
        let admits = |log: &Self, may_rely: bool| {
            let head = CosignedHead::parse(&log.head).expect("a head");
            let mut floor = HeadFloor::open(folder.path());
            real_time().block_on(floor.admit(&head, may_rely)).expect("a disk")
        };
        admits(shown, world.history.relies_on_served_heads()) && admits(self, false)
    }

    /// Lets the coordinator `source` send this log to an agent.
    fn show(&self, trust: &mut Trust, source: u64, world: &World) {
        trust.begin(source);
        let known = usize::try_from(trust.size().get()).expect("a few");
        for (index, leaf) in (0..).zip(&self.leaves).skip(known) {
            trust.leaf(source, index, leaf, world.now).expect("a leaf");
        }
        trust.head(source, &self.head, world.now).expect("a head");
    }
}

fn who(member: &str) -> Who {
    Who {
        cluster: CLUSTER.parse().expect("a cluster"),
        member: member.parse().expect("a member"),
        agent: format!("{NETWORK}/agent/{member}").parse().expect("a key name"),
    }
}

/// Returns the adapters of n1, with a device for n2.
fn with_device(folder: &std::path::Path, is_off: bool) -> Adapters {
    let (file, device) = (folder.join("agent.toml"), folder.join("device"));
    let status = if is_off { 2 } else { 0 };
    write_executable(&device, &format!("#!/bin/sh\ncat >/dev/null\nexit {status}\n"));
    let text = format!(
        "name = \"{NETWORK}/agent/n1\"\ncluster = \"{CLUSTER}\"\nmember = \"n1\"\n\
         data_dir = \".\"\ncharter = \"charter.leaf\"\nvote_key = \"vote.pem\"\n\
         endpoints = [{{ id = 1, address = \"127.0.0.1:1\" }}]\n\
         [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n\
         [[peer]]\nmember = \"n2\"\nprobe = \"process:///n2.pid\"\n\
         [adapter.fence.devices.n2]\nagent = {device:?}\n"
    );
    std::fs::write(&file, text).expect("agent.toml");
    Config::load(&file).expect("a configuration").adapters(&Permits::default()).expect("adapters")
}
