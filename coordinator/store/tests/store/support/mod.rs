//! The storage tests' identities, stores, and commands that make leaves.

pub(crate) mod picture;

use std::path::Path;
use std::sync::LazyLock;

use futures::stream;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::{Digest, KeyName, Nonce, Origin};
use quorate_attest::key::{CosignSigner, NoteSigner, SecretKey, VerifierKey};
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_attest::signed::Signed;
use quorate_core::{Body, Command};
use quorate_store::{
    Disk, Entry, EntryPayload, LogId, OpenOptions, Proposed, StateMachine, Store, TypeConfig,
    WriterMode,
};

/// The coordinator under test.
pub(crate) const NODE: u64 = 1;

const CHARTER: &[u8] =
    include_bytes!("../../../../../proto/attest/tests/vectors/examples/charter.leaf");

/// The charter every history here begins with: that of the test vectors, under the newest rules.
pub(crate) fn charter() -> Signed<Charter> {
    static SIGNED: LazyLock<Signed<Charter>> = LazyLock::new(|| {
        let mut charter = Signed::<Charter>::parse(CHARTER).unwrap().statement;
        charter.set_version(Version::LATEST);
        let lines = charter.operator.iter().map(|line| operator(line.key.name()).sign(&charter));
        let lines = lines.collect();
        Signed::new(charter, lines)
    });
    SIGNED.clone()
}

/// An operator of the test vectors.
fn operator(name: &KeyName) -> NoteSigner {
    let seed = [b"quorate test key, do not use: ", name.as_str().as_bytes(), &[1]].concat();
    NoteSigner::new(name.clone(), SecretKey::from_seed((*Digest::of(&seed).as_bytes()).into()))
}

/// The origin of every store here.
pub(crate) fn origin() -> Origin {
    charter().statement.origin
}

/// A signer from a fixed seed.
pub(crate) fn signer(seed: u8) -> CosignSigner {
    let name: KeyName = "quorate.example/testnet/coordinator/1".parse().unwrap();
    CosignSigner::new(name, SecretKey::from_seed([seed; 32].into()))
}

/// Its public half.
pub(crate) fn key(seed: u8) -> VerifierKey {
    signer(seed).vkey().clone()
}

pub(crate) fn options() -> OpenOptions {
    OpenOptions {
        origin: origin(),
        node_id: NODE,
        signer: signer(7),
        quota_bytes: None,
        mode: WriterMode::Thread,
        observer: None,
    }
}

/// Creates and opens a store.
pub(crate) fn fresh(disk: impl Into<Disk>) -> Store {
    let disk = disk.into();
    Store::create(&disk, &origin(), NODE, &key(7)).unwrap();
    Store::open(&disk, options()).unwrap()
}

/// Opens a store that exists.
pub(crate) fn reopen(directory: &Path) -> Store {
    Store::open(&Disk::from(directory), options()).unwrap()
}

/// Drops what Raft would hold, then closes the files.
pub(crate) async fn close(store: Store) {
    drop((store.log, store.state_machine));
    store.guard.close().await;
}

/// Log time `seconds` after the start.
pub(crate) fn at(seconds: u64) -> LogTime {
    LogTime::new(1_790_000_000_000 + seconds * 1_000).unwrap()
}

/// Begins the log: leaf 0.
pub(crate) fn found() -> Command {
    Command::internal(at(0), Body::Found(charter()))
}

/// One operator pauses automation: one leaf. Different numbers make different leaves.
pub(crate) fn pause(number: u64) -> Command {
    let charter = charter().statement;
    let signer = operator(charter.operator[0].key.name());
    let mut nonce = [0; 16];
    nonce[..8].copy_from_slice(&number.to_be_bytes());
    let statement = Pause {
        origin: charter.origin,
        epoch: charter.epoch,
        cluster: Scope::All,
        automation: Automation::Paused,
        until: None,
        reason: "a test of the store; ".repeat(12).trim_end_matches("; ").parse().unwrap(),
        expires: at(number + 600),
        nonce: Nonce::from_bytes(nonce),
    };
    let signed = signer.signed(statement);
    Command::internal(at(number), Body::Pause(signed))
}

pub(crate) fn entry(index: u64, command: Command) -> Entry {
    let payload = EntryPayload::Normal(Proposed::new(command).unwrap());
    Entry { log_id: LogId::new_term_index(1, index), payload }
}

/// The founding and `leaves - 1` pauses, one leaf per entry, from index 0.
pub(crate) fn history(leaves: u64) -> Vec<Entry> {
    (0..leaves).map(|index| entry(index, if index == 0 { found() } else { pause(index) })).collect()
}

/// Appends entries and waits until they are durable.
pub(crate) async fn append(store: &mut Store, entries: Vec<Entry>) {
    let (tx, rx) = TypeConfig::oneshot();
    store.log.append(entries, IOFlushed::signal(tx)).await.unwrap();
    rx.await.unwrap().unwrap();
}

/// Applies entries as openraft does, without waiting clients.
pub(crate) async fn apply(machine: &mut StateMachine, entries: Vec<Entry>) -> std::io::Result<()> {
    machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await
}

pub(crate) async fn state_hash(store: &Store) -> Digest {
    store.machine.read(|machine| machine.state_hash()).unwrap()
}
