//! Cuts the power at every write and every fsync of a coordinator's three files.
//!
//! Each run of the store is recorded and then cut at each write; a random part of the unsynced 512-byte sectors
//! survives. Every acknowledged write must be found (*acknowledged-never-lost*), every released signature must be known
//! (*sign-once*), and the state must match the log (*replay-equal*). The next run starts from one of the losses.
//!
//! `QUORATE_POWER_LOSS_POINTS` sets the number of points, and `QUORATE_POWER_LOSS_SEED` repeats a run.

mod failures;
mod found;
mod life;

use std::sync::Arc;

use quorate_rig::torn::{Chance, Replay, Tape, TornDisk};
use quorate_store::{Disk, Store};

use self::found::{ExpectedStates, Loss, options, recover};
use self::life::{RecoveredModel, Workload, WriteHistory};

/// How much of what was not synced a power loss keeps, in percent.
const KEPT: [u64; 5] = [0, 10, 50, 90, 100];
/// Lives that begin where the one before was cut off.
const LIVES: usize = 4;

#[derive(Debug, Default)]
struct Summary {
    points: u64,
    /// Acknowledgements that some point put to the test.
    acknowledged: u64,
    lost_sectors: u64,
    losses: Vec<(u64, usize, Loss)>,
}

impl Summary {
    fn add(&mut self, other: Summary) {
        self.points += other.points;
        self.acknowledged += other.acknowledged;
        self.lost_sectors += other.lost_sectors;
        self.losses.extend(other.losses);
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { points, acknowledged, lost_sectors, losses } = self;
        write!(
            f,
            "{} of {acknowledged} checks found an acknowledged write missing, in {points} simulated power \
             failures that discarded {lost_sectors} sectors",
            losses.len()
        )
    }
}

fn given(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs on one thread with a clock that advances only when idle, so that the seed determines everything.
fn in_simulated_time<T>(run: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap().block_on(run)
}

/// A new store on a new disk.
fn begin() -> (TornDisk, Store) {
    let disk = TornDisk::default();
    let simulated = Disk::Simulated(Arc::new(disk.clone()));
    Store::create(
        &simulated,
        &crate::support::origin(),
        crate::support::NODE,
        &crate::support::key(7),
    )
    .unwrap();
    (disk, Store::open(&simulated, options()).unwrap())
}

/// Runs the store once on `disk`, and returns its writes and acknowledgements.
async fn live(
    disk: &TornDisk,
    mut store: Store,
    past: &mut RecoveredModel,
    chance: &mut Chance,
) -> (Tape, WriteHistory) {
    disk.record();
    let mut told = WriteHistory::default();
    let applied = past.log.last();
    let mut life = Workload { disk, store: &mut store, chance, past, told: &mut told, applied };
    life.live().await.expect("the disk is well");
    let tape = disk.tape();
    crate::support::close(store).await;
    (tape, told)
}

/// Power may fail again while the files are being repaired.
async fn fail_while_recovering(disk: &TornDisk, chance: &mut Chance) {
    disk.fail_after(chance.below(60));
    if let Ok(store) = Store::open(&Disk::Simulated(Arc::new(disk.clone())), options()) {
        crate::support::close(store).await;
    }
    disk.crash(chance, 50);
}

/// The lives of one seed, each cut at every write, at most `points` of them. `replay` says what the
/// disk makes of a sync.
async fn run(seed: u64, points: u64, replay: fn(Tape) -> Replay) -> Summary {
    let mut summary = Summary::default();
    let mut chance = Chance::new(seed);
    let mut expected = ExpectedStates::default();
    let (mut disk, mut store) = begin();
    let mut past = RecoveredModel::default();
    for _ in 0..LIVES {
        let (tape, told) = live(&disk, store, &mut past, &mut chance).await;
        let last = 1 + usize::try_from(chance.below(tape.len() as u64)).unwrap();
        let mut replay = replay(tape);
        let mut next = None;
        for moment in 1.. {
            if !replay.step() || summary.points >= points {
                break;
            }
            let torn = replay.power_loss(&mut chance, KEPT[moment % KEPT.len()]);
            if chance.percent(10) {
                fail_while_recovering(&torn, &mut chance).await;
            }
            summary.points += 1;
            summary.acknowledged += told.until(moment);
            summary.lost_sectors += torn.counts().1;
            match recover(&torn, &past, &told, moment, &mut expected).await {
                Ok((store, found)) if moment == last => next = Some((torn, store, found)),
                Ok((store, _)) => crate::support::close(store).await,
                Err(loss) => summary.losses.push((seed, moment, loss)),
            }
        }
        let Some(begun) = next else { return summary };
        (disk, store, past) = begun;
    }
    crate::support::close(store).await;
    summary
}

/// Seed after seed, one on each core, until `points` are reached or something was lost.
fn run_all(first: u64, points: u64) -> Summary {
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let mut all = Summary::default();
    let mut seed = first;
    while all.points < points && all.losses.is_empty() {
        let left = (points - all.points).div_ceil(cores);
        let one = move |seed| in_simulated_time(run(seed, left, Tape::replay));
        let running = (seed..seed + cores).map(|seed| std::thread::spawn(move || one(seed)));
        for finished in running.collect::<Vec<_>>() {
            all.add(finished.join().expect("a run"));
        }
        seed += cores;
    }
    eprintln!("evidence power-loss-store: {all}.\nThe seeds were {first} to {}.", seed - 1);
    if let Some((seed, moment, loss)) = all.losses.first() {
        panic!(
            "write {moment}: {loss:?}\nREPRODUCE WITH: QUORATE_POWER_LOSS_SEED={seed} \
             QUORATE_POWER_LOSS_POINTS={points} cargo test --workspace --test store -- \
             --ignored --nocapture power_loss"
        );
    }
    all
}

#[test]
fn acknowledged_writes_survive_power_loss_at_sampled_points() {
    let summary = run_all(1, 200);
    assert!(summary.lost_sectors > 100 && summary.acknowledged > 100, "{summary:?}");
}

#[test]
fn the_power_loss_check_detects_a_disk_that_never_syncs() {
    let summary = in_simulated_time(run(1, 60, Tape::replay_without_syncs));
    assert!(summary.losses.len() > 30, "{summary:?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let once = || format!("{:?}", in_simulated_time(run(5, 60, Tape::replay)));
    assert_eq!(once(), once());
}

#[test]
#[ignore = "half a minute and more"]
fn nothing_acknowledged_is_lost_at_any_write() {
    let fresh = || u64::from(std::process::id()) << 20;
    let seed = given("QUORATE_POWER_LOSS_SEED").unwrap_or_else(fresh);
    run_all(seed, given("QUORATE_POWER_LOSS_POINTS").unwrap_or(5_000));
}
