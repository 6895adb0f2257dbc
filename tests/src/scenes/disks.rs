//! Coordinators' stores without a network. Acknowledged writes must survive a power loss, and earlier signatures must
//! bind a coordinator whose log was replaced. No saved state may spare a leaf its verification.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::key::SecretKey;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::root_at;
use quorate_attest::number::TreeSize;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_coordinator::signer::verify::{Pinned, SavedState, StateKey, Verifier};
use quorate_core::{Body, Command};
use quorate_rig::solo::Solo;
use quorate_rig::torn::{Chance, TornDisk};
use quorate_store::disk::SimulatedDisk;
use quorate_store::{
    Disk, HeadRequest, Leaves, MachineHandle, OpenOptions, PeerNode, Proposed, SignOnce, Store,
    StoreFile, StoreGuard, WriterMode,
};
use redb::{Builder, Database, DatabaseError};
use tokio::sync::watch;
use zeroize::Zeroizing;

use super::checkers::Checkers;
use crate::history::Act;
use crate::invariants::text::Leaf;
use crate::invariants::{Event, State};
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{Genesis, OPERATORS, cluster, host};
use crate::statements;

/// A coordinator that agrees with itself alone.
struct Replica {
    id: u64,
    solo: Solo,
    leaves: Leaves,
    machine: MachineHandle,
    sign_once: SignOnce,
    guard: StoreGuard,
}

/// The state that both scenes use.
struct Site {
    genesis: Genesis,
    chance: Seed,
    now: LogTime,
    checkers: Checkers,
}

fn play_on<F: Future<Output = Checkers>>(
    chance: Seed,
    scene: impl FnOnce(Site) -> F,
) -> Vec<String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime");
    let now = LogTime::new(1_800_000_000_000).expect("a time");
    let site =
        Site { genesis: Genesis::new(3, 0, None), chance, now, checkers: Checkers::default() };
    runtime.block_on(scene(site)).verdict()
}

impl Site {
    fn create(&self, id: u64) -> TornDisk {
        let disk = TornDisk::default();
        let origin = &self.genesis.charter.statement.origin;
        let signer = self.genesis.cosigner(id);
        let simulated = Disk::Simulated(Arc::new(disk.clone()));
        Store::create(&simulated, origin, id, signer.vkey()).expect("a new store");
        disk
    }

    async fn start(&self, id: u64, disk: impl SimulatedDisk + 'static) -> Option<Replica> {
        let options = OpenOptions {
            origin: self.genesis.charter.statement.origin.clone(),
            node_id: id,
            signer: self.genesis.cosigner(id),
            quota_bytes: None,
            mode: WriterMode::Task { fsync: watch::channel(Duration::ZERO).1 },
            observer: None,
        };
        let store = Store::open(&Disk::Simulated(Arc::new(disk)), options).ok()?;
        let roster = self.genesis.ids().map(|id| (id, PeerNode { name: host(id) })).collect();
        let solo = if store.is_pristine {
            Solo::begin(store.log, store.state_machine, roster).await.ok()?
        } else {
            Solo::resume(store.log, store.state_machine, id).await.ok()?
        };
        let (leaves, machine) = (store.leaves, store.machine);
        Some(Replica { id, solo, leaves, machine, sign_once: store.sign_once, guard: store.guard })
    }

    /// The first charter, an observation of the executor, and so many proposals that every operator approves.
    fn history(&mut self, decisions: u64) -> Vec<Command> {
        let Genesis { charter, signers, .. } = &self.genesis;
        let facts = vec!["member n1 up".parse().expect("a fact")];
        let observation = statements::observation(
            &signers["n1"],
            &charter.statement,
            cluster(),
            1,
            self.now,
            facts,
        );
        let mut bodies = vec![Body::Found(charter.clone()), Body::Observe(observation)];
        for _ in 0..decisions {
            let proposal = self.proposal();
            bodies.push(Body::Open(proposal.clone()));
            let vote = |label: &&str| {
                let vote = Vote::on(&proposal, VoteChoice::Approve);
                Body::Vote(self.genesis.signers[*label].signed(vote))
            };
            bodies.extend(OPERATORS.iter().map(vote));
            // Only the first gets the slot. The others end, each with a leaf.
            let withdraw =
                statements::veto(&self.genesis.signers["ana"], &proposal, "planned maintenance");
            bodies.push(Body::Veto(withdraw));
        }
        bodies.into_iter().map(|body| Command::internal(self.now, body)).collect()
    }

    fn proposal(&mut self) -> Proposal {
        let draft = Draft {
            by: "ana",
            kind: Kind::Halt,
            target: "service:s1",
            executors: &["n1"],
            params: &[],
        };
        let mut nonce = [0; 16];
        nonce[..8].copy_from_slice(&self.chance.number().to_be_bytes());
        let expires = self.now.saturating_add(Span::from_secs(60));
        draft.write(&self.genesis, &self.genesis.charter, expires, nonce)
    }

    /// Shows what a replica's log holds, from its first leaf on.
    fn read(&mut self, replica: &Replica) -> u64 {
        let Ok(view) = replica.leaves.view() else { return 0 };
        let leaves = view.range(0..view.size().get(), usize::MAX).expect("its leaves");
        for (index, bytes) in &leaves {
            self.checkers.see(&Event::Applied { coordinator: replica.id, index: *index, bytes });
        }
        leaves.len() as u64
    }
}

/// A disk whose log was restored from elsewhere. The sign-once store is in no backup.
#[derive(Debug)]
struct RestoredDisk {
    log: TornDisk,
    signed: TornDisk,
}

impl RestoredDisk {
    fn of(&self, file: StoreFile) -> &TornDisk {
        if file == StoreFile::SignOnce { &self.signed } else { &self.log }
    }
}

impl SimulatedDisk for RestoredDisk {
    fn database(&self, file: StoreFile, builder: &Builder) -> Result<Database, DatabaseError> {
        self.of(file).database(file, builder)
    }

    fn exists(&self, file: StoreFile) -> bool {
        self.of(file).exists(file)
    }
}

impl Replica {
    async fn commit(&mut self, commands: Vec<Command>) {
        for command in commands {
            let proposed = Proposed::new(command).expect("a small command");
            drop(self.solo.commit(vec![proposed]).await.expect("a disk that works"));
        }
    }

    /// Cosigns its own tree's head at this size, and shows the checkers any released signature.
    async fn cosign(&self, site: &mut Site, size: u64) {
        let view = self.leaves.view().expect("its leaves");
        let tree_size = TreeSize::new(size).expect("a size");
        let root = root_at(&view, tree_size).expect("a root");
        let origin = site.genesis.charter.statement.origin.clone();
        site.now = site.now.saturating_add(Span::from_secs(1));
        let request = HeadRequest {
            checkpoint: Checkpoint { origin, size: tree_size, root },
            time: site.now.to_cosign_time(),
            resolved: BTreeSet::new(),
        };
        if self.sign_once.cosign(request, view).await.is_ok() {
            let root = root.to_string();
            site.checkers.see(&Event::Signed { coordinator: self.id, size, root });
        }
    }
}

/// A decision is acknowledged, perhaps a snapshot takes the place of its entries, then the power goes and
/// takes what was not synced.
pub(super) fn power_loss(chance: Seed) -> Vec<String> {
    play_on(chance, |mut site| async move {
        let disk = site.create(1);
        let mut replica = site.start(1, disk.clone()).await.expect("a new store");
        let history = site.history(1);
        let Some(Body::Open(proposal)) = history.get(2).map(|command| command.body.clone()) else {
            unreachable!("the third entry opens a proposal")
        };
        replica.commit(history).await;
        if site.chance.below(2) == 0 {
            drop(replica.solo.snapshot(0).await.expect("a disk that works"));
            replica.commit(vec![Command::internal(site.now, Body::Tick)]).await;
        }
        let told = Act::Decide { proposal: proposal.id(), number: 1, leaf: 1 };
        site.checkers.see(&Event::Acknowledged(&told));
        drop(replica);
        let keep = site.chance.below(101);
        disk.crash(&mut Chance::new(site.chance.number()), keep);
        let mut states = BTreeMap::new();
        if let Some(replica) = site.start(1, disk.clone()).await {
            site.read(&replica);
            let view = replica.leaves.view().expect("its leaves");
            for (index, bytes) in view.range(0..view.size().get(), usize::MAX).expect("leaves") {
                site.checkers.see(&Event::Leaf(&Leaf::read(index, &bytes)));
            }
            states.insert(1, state(&replica).await);
        }
        site.checkers.see(&Event::States(&states));
        site.checkers
    })
}

async fn state(replica: &Replica) -> State {
    let read = replica.machine.read(|machine| {
        let ledger = machine.ledger_hash().map(|hash| hash.to_string()).unwrap_or_default();
        (machine.state_hash().to_string(), ledger)
    });
    let (machine, ledger) = read.expect("a machine");
    State { size: 0, machine, replayed: ledger.clone(), ledger }
}

/// A coordinator cosigns heads of a log. Its log is then replaced, as by another deployment's backup, and it is asked
/// to cosign again.
pub(super) fn other_log(chance: Seed) -> Vec<String> {
    play_on(chance, |mut site| async move {
        let (first, second) = (site.create(1), site.create(2));
        let history = site.history(3);
        let mut size = 0;
        for (id, disk) in [(1, &first), (2, &second)] {
            let mut replica = site.start(id, disk.clone()).await.expect("a new store");
            replica.commit(history.clone()).await;
            size = site.read(&replica);
            if id == 1 {
                replica.cosign(&mut site, size - 1).await;
            }
            drop(replica.solo);
            replica.guard.close().await;
        }
        let restored = RestoredDisk { log: site.create(1), signed: first };
        let mut replica = site.start(1, restored).await.expect("a store");
        let history = site.history(3);
        replica.commit(history).await;
        for size in [size - 1, size] {
            replica.cosign(&mut site, size).await;
        }
        site.checkers
    })
}

/// A cosigner was down while a leader appended forged votes and a backlog of leaves. It restarts with a saved state
/// from another host, which covers all of them.
pub(super) fn backlog(chance: Seed) -> Vec<String> {
    play_on(chance, |mut site| async move {
        let mut replica = site.start(1, site.create(1)).await.expect("a new store");
        let mut history = site.history(40);
        let mut backlog = history.split_off(1);
        for command in backlog.iter_mut().take(2 + OPERATORS.len()) {
            if let Body::Vote(vote) = &mut command.body {
                vote.lines[0].payload[9] ^= 1;
            }
        }
        let pinned = Pinned::of(&site.genesis.charter.statement);
        let mut verifier = Verifier::new(pinned.clone(), 1);
        replica.commit(history).await;
        let view = replica.leaves.view().expect("its leaves");
        verifier.step(&view).expect("the first charter");
        let signed = view.head().expect("a head");
        replica.commit(backlog).await;
        let view = replica.leaves.view().expect("its leaves");

        let key = |seed| StateKey::of(&SecretKey::from_seed(Zeroizing::new([seed; 32])));
        let mut credulous = Verifier::new(pinned, u64::MAX);
        credulous.step(&view).expect("only signatures are wrong");
        let file = credulous.save().expect("a state").seal(&key(2)).expect("a small state");
        drop(SavedState::open(&file, &key(1)).and_then(|it| verifier.resume(it, signed, &view)));
        drop(verifier.step(&view));
        // The signer cosigns what is verified.
        let mut checkers = Checkers::of("authority");
        for (index, bytes) in view.range(0..verifier.size(), usize::MAX).expect("its leaves") {
            checkers.see(&Event::Leaf(&Leaf::read(index, &bytes)));
        }
        checkers
    })
}
