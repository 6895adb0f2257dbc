//! A disk that returns errors, is full, or corrupts data.

use std::collections::BTreeMap;

use quorate_rig::torn::{Chance, EIO, ENOSPC, TornDisk};
use quorate_store::StoreFile;

use super::found::{ExpectedStates, Loss, recover};
use super::life::{RecoveredModel, StoreStopped, Workload, WriteHistory};
use super::{begin, in_simulated_time, live};

/// Runs until the disk fails. Nothing is acknowledged afterwards, even if the disk recovers, and earlier
/// acknowledgements survive a restart.
async fn fail(seed: u64, order: impl Fn(&TornDisk, &mut Chance)) -> bool {
    let mut chance = Chance::new(seed);
    let (disk, mut store) = begin();
    let (mut past, mut told) = (RecoveredModel::default(), WriteHistory::default());
    order(&disk, &mut chance);
    let mut life = Workload {
        disk: &disk,
        store: &mut store,
        chance: &mut chance,
        past: &mut past,
        told: &mut told,
        applied: None,
    };
    let lived = life.live().await;
    if lived.is_err() {
        assert!(life.store.fault.get().is_some(), "seed {seed}: a failed disk is a fault");
        assert!(matches!(life.append().await, Err(StoreStopped)), "seed {seed}: an entry");
        assert!(matches!(life.vote().await, Err(StoreStopped)), "seed {seed}: a vote");
        assert!(matches!(life.cosign().await, Err(StoreStopped)), "seed {seed}: a signature");
        assert!(matches!(life.refuse().await, Err(StoreStopped)), "seed {seed}: a refusal");
    }
    crate::support::close(store).await;
    disk.crash(&mut chance, 50);
    disk.hold(None);
    match recover(&disk, &past, &told, usize::MAX, &mut ExpectedStates::default()).await {
        Ok((store, _)) => crate::support::close(store).await,
        Err(loss) => panic!("seed {seed}: {loss:?}"),
    }
    lived.is_err()
}

fn fail_often(order: impl Fn(&TornDisk, &mut Chance) + Copy) {
    let failed = (0..24).filter(|seed| in_simulated_time(fail(*seed, order))).count();
    assert!(failed > 12, "the disk failed in {failed} of 24 lives only");
}

#[test]
fn after_an_input_output_error_nothing_is_acknowledged() {
    fail_often(|disk, chance| disk.fail_once(chance.below(300), EIO));
}

#[test]
fn after_a_write_without_space_nothing_is_acknowledged() {
    fail_often(|disk, chance| disk.fail_once(chance.below(300), ENOSPC));
}

/// Returns the content of a used store, or the reason why it did not open.
async fn content(disk: &TornDisk, past: &RecoveredModel, told: &WriteHistory) -> Result<(), Loss> {
    let (store, _) = recover(disk, past, told, usize::MAX, &mut ExpectedStates::default()).await?;
    let evidence = store.sign_once.evidence().await.map_err(|e| Loss::Unopenable(e.to_string()))?;
    assert!(evidence.is_empty());
    let leaves = store.leaves.view().map_err(|e| Loss::Unopenable(e.to_string()))?;
    let size = leaves.size().get();
    leaves.range(0..size, usize::MAX).map_err(|e| Loss::Unopenable(e.to_string()))?;
    crate::support::close(store).await;
    Ok(())
}

/// Regression: a flipped bit in `raft.redb` could go unnoticed and change the log.
#[test]
fn a_flipped_bit_is_refused_or_changes_nothing() {
    let mut chance = Chance::new(3);
    let (disk, past, told) = in_simulated_time(async {
        let (disk, store) = begin();
        let mut past = RecoveredModel::default();
        let (_, told) = live(&disk, store, &mut past, &mut chance).await;
        (disk, past, told)
    });
    let mut places = Chance::new(4);
    let mut found: BTreeMap<String, u32> = BTreeMap::new();
    for file in StoreFile::ALL {
        let name = file.file_name();
        let used = disk.bytes(name);
        let used: Vec<usize> = (0..used.len()).filter(|at| used[*at] != 0).collect();
        // Every byte that says which of redb's two last commits counts, and of the rest some.
        let rest = (0..40).map(|_| used[usize::try_from(places.below(used.len() as u64)).unwrap()]);
        for at in (0..64).chain(rest) {
            let flipped = disk.copy();
            flipped.flip(name, at, 1 << if at == 9 { 0 } else { chance.below(8) });
            let judged = in_simulated_time(content(&flipped, &past, &told));
            let what = match &judged {
                Ok(()) => "nothing changed".to_owned(),
                Err(Loss::Unopenable(_)) => "refused".to_owned(),
                Err(loss) => format!("BELIEVED {loss:?}").chars().take(60).collect(),
            };
            *found.entry(format!("{name}: {what}")).or_default() += 1;
        }
    }
    assert!(found.keys().all(|what| !what.contains("BELIEVED")), "{found:#?}");
}
