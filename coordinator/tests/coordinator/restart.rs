//! A restarted coordinator resumes from its saved state, and replays the log if that is unusable.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_attest::{
    charter::Charter,
    key::{CosignSigner, SecretKey},
    log_time::Span,
    merkle::{Head, leaf_hash, root_at},
    number::TreeSize,
    signed::Signed,
};
use quorate_coordinator::{
    Running,
    signer::verify::{Pinned, SavedState, StateKey, Unusable, Verifier},
};
use quorate_platform::identity::Role;
use quorate_store::{Disk, OpenOptions, Store, StoreFile, WriterMode};
use zeroize::Zeroizing;

use crate::support::{
    Deployment,
    steps::{certificate, first_decision, stop_all},
    until,
};

fn state_file(deployment: &Deployment, id: u64) -> PathBuf {
    deployment.folder(id).join("data/heads/verified.state")
}

/// Waits until all have cosigned `size` leaves and are ready for more. Returns where each resumed.
async fn cosigned(running: &BTreeMap<u64, Running>, size: u64) -> Vec<u64> {
    let is_done = |one: &Running| {
        one.signer().state().borrow().signed >= size && one.signer().progress().can_cosign
    };
    until("all cosign", || async { running.values().all(is_done).then_some(()) }).await;
    running.values().map(|one| one.signer().progress().resumed).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_or_foreign_verifier_state_is_ignored_and_certification_resumes() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    assert_eq!(cosigned(&running, 1).await, [0, 0, 0]);
    stop_all(running).await;

    let mut damaged = fs::read(state_file(&deployment, 2)).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    fs::write(state_file(&deployment, 2), damaged).unwrap();
    fs::copy(state_file(&deployment, 1), state_file(&deployment, 3)).unwrap();
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let leaf = first_decision(&deployment, &ana).await.leaf_index;
    let size = leaf + 1;
    assert_eq!(cosigned(&running, size).await, [1, 0, 0]);
    stop_all(running).await;

    fs::remove_file(state_file(&deployment, 1)).unwrap();
    let running = deployment.start_all().await;
    assert_eq!(cosigned(&running, size).await, [0, size, size], "the bad files were replaced");
    let of_resumed = deployment.client(Role::Operator, "ana");
    assert!(!certificate(&of_resumed, leaf).await.is_empty());
    stop_all(running).await;
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_frozen_state_equals_a_replay_and_is_bound_to_key_record_log_and_charter() {
    let (directory, from) = (tempfile::tempdir().unwrap(), fixture("version-2/coordinator-1"));
    for name in StoreFile::ALL.map(StoreFile::file_name) {
        fs::copy(from.join("data").join(name), directory.path().join(name)).unwrap();
    }
    let charter = fs::read(fixture("version-2/charter.leaf")).unwrap();
    let charter = Signed::<Charter>::parse(&charter).unwrap().statement;
    let secret =
        SecretKey::from_pem(&fs::read_to_string(from.join("cosign.pem")).unwrap()).unwrap();
    let key = StateKey::of(&secret);
    let options = OpenOptions {
        origin: charter.origin.clone(),
        node_id: 1,
        signer: CosignSigner::new(charter.coordinator[0].name().clone(), secret),
        quota_bytes: None,
        mode: WriterMode::Thread,
        observer: None,
    };
    let store = Store::open(&Disk::Directory(directory.path().to_owned()), options).unwrap();
    let view = store.leaves.stored().unwrap();
    let signed = view.head().unwrap();
    let new = |charter: &Charter| Verifier::new(Pinned::of(charter), signed.size.get());
    let mut replayed = new(&charter);
    assert!(!replayed.step(&view).unwrap());

    let frozen = fs::read(fixture("saved-state-1/verified.state")).unwrap();
    assert!(replayed.save().unwrap().seal(&key).unwrap() == frozen, "the format has changed");
    let saved = SavedState::open(&frozen, &key).unwrap();
    let mut resumed = new(&charter);
    let policies = resumed.resume(saved.clone(), signed, &view).unwrap();
    let policy = |(index, charter): (u64, Charter)| (index, charter.head_policy().unwrap());
    assert_eq!(policies, replayed.take_charters().into_iter().map(policy).collect::<Vec<_>>());
    assert!(resumed.history() == replayed.history());
    assert_eq!(resumed.newest_time(), replayed.newest_time());
    assert!(resumed.save().unwrap().seal(&key).unwrap() == frozen, "nothing is lost");

    let other = StateKey::of(&SecretKey::from_seed(Zeroizing::new([9; 32])));
    assert_eq!(SavedState::open(&frozen, &other).err(), Some(Unusable::Signature));
    for at in [0, 24, 30, frozen.len() / 2, frozen.len() - 1] {
        let mut changed = frozen.clone();
        changed[at] ^= 1;
        assert!(SavedState::open(&changed, &key).is_err(), "byte {at}");
        assert!(SavedState::open(&frozen[..at], &key).is_err(), "{at} bytes");
    }
    let size = TreeSize::new(signed.size.get() - 1).unwrap();
    let rolled_back = Head { size, root: root_at(&view, size).unwrap() };
    let forked = Head { root: leaf_hash(b"another log"), ..signed };
    let max_age = Span::from_millis(charter.max_age.get() + 1);
    let other_charter = Charter { max_age, ..charter.clone() };
    for (pinned, signed, why) in [
        (&charter, rolled_back, Unusable::NotCosigned),
        (&charter, forked, Unusable::OtherLog),
        (&other_charter, signed, Unusable::OtherCharter),
    ] {
        let mut verifier = new(pinned);
        assert_eq!(verifier.resume(saved.clone(), signed, &view).err(), Some(why));
        assert_eq!(verifier.size(), 0);
    }
    drop(view);
    store.guard.close().await;
}
