//! Real state machines that apply one log, and a cosigner that verifies each of their leaves again.
//!
//! Without network, disk or real clock, it applies thousands of entries a second. It also does a leader's work: it
//! turns deadlines into entries and certifies leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_attest::charter::Charter;
use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::head::CosignedHead;
use quorate_attest::leaf::{CanonicalLeaf, Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::{MemoryHashes, prove_inclusion};
use quorate_attest::number::LeafIndex;
use quorate_attest::proof::TlogProof;
use quorate_attest::signed::{Signatures, Signed};
use quorate_core::{Body, Command, Ledger, LogId, Machine, Outcome, Rejection};
use quorate_node::log::trust::{Anchor, Trust};

use super::checkers::Checkers;
use crate::invariants::text::Leaf as Text;
use crate::invariants::{Action, Event, State};
use crate::seed::Seed;
use crate::sim::environment::EPOCH;
use crate::sim::genesis::Genesis;
use crate::sim::guarded::{Activity, ActivityKind};

/// A leaf that enough coordinators stand behind.
struct CertifiedLeaf {
    bytes: Vec<u8>,
    /// The first head above it.
    head: CosignedHead,
}

/// The state machines of one log, and all its signers.
pub struct Replicas {
    /// Keys and charter.
    pub genesis: Genesis,
    /// The source of randomness.
    pub chance: Seed,
    /// The time of all parties.
    pub now: LogTime,
    /// The invariant checkers.
    pub checkers: Checkers,
    /// The coordinators that cosign verified leaves.
    pub cosigning: BTreeSet<u64>,
    /// Members that do not work, and since when.
    pub down: BTreeMap<String, LogTime>,
    /// The members whose host is off, so that their agents are silent.
    pub dark: BTreeSet<String>,
    /// The members that answer, but do not participate.
    pub idle: BTreeSet<String>,
    /// The members that their own agents find alive, although they fail their probes.
    pub busy: BTreeSet<String>,
    /// The members whose agents sign a stop.
    pub held: BTreeSet<String>,
    /// Voters that the charter does not list. None of them works.
    pub outside: BTreeSet<String>,
    /// Whether agents report the address `<member>.example` of each member.
    pub reports_addresses: bool,
    /// After how long without work that is known of a member.
    pub known_down_after: Span,
    /// Every certified decision, with its place in the log.
    pub decisions: Vec<(LeafIndex, Decision)>,
    machines: BTreeMap<u64, Machine>,
    judge: Option<Ledger>,
    log: Vec<CertifiedLeaf>,
    hashes: MemoryHashes,
    signed: BTreeMap<u64, u64>,
    entries: u64,
    activities: (Sender<Activity>, Receiver<Activity>),
}

impl Replicas {
    /// Founds a log of three coordinators with the simulation's charter, changed by `change`.
    #[must_use]
    pub fn found(chance: Seed, change: impl FnOnce(&mut Charter)) -> Self {
        Self::begin(Genesis::new(3, 0, None), chance, change)
    }

    /// The same with four coordinators and f = 1.
    #[must_use]
    pub fn with_one_byzantine(chance: Seed) -> Self {
        Self::begin(Genesis::new(4, 1, None), chance, |_| {})
    }

    fn begin(mut genesis: Genesis, chance: Seed, change: impl FnOnce(&mut Charter)) -> Self {
        let mut charter = genesis.charter.statement.clone();
        change(&mut charter);
        let lines = genesis
            .operators()
            .into_iter()
            .map(|label| genesis.signers[label].sign(&charter))
            .collect();
        genesis.charter = Signed::new(charter, lines);
        Self::of(genesis, chance)
    }

    /// Founds the log of `genesis`.
    #[must_use]
    pub fn of(genesis: Genesis, chance: Seed) -> Self {
        let ids: BTreeSet<u64> = genesis.ids().collect();
        let ms = u64::try_from(EPOCH.as_millis()).expect("a time within this age");
        let mut replicas = Self {
            chance,
            now: LogTime::new(ms).expect("a time after 2001"),
            checkers: Checkers::default(),
            down: BTreeMap::new(),
            dark: BTreeSet::new(),
            idle: BTreeSet::new(),
            busy: BTreeSet::new(),
            held: BTreeSet::new(),
            outside: BTreeSet::new(),
            reports_addresses: false,
            decisions: Vec::new(),
            known_down_after: Span::from_secs(20),
            machines: ids.iter().map(|id| (*id, Machine::new())).collect(),
            cosigning: ids,
            judge: None,
            log: Vec::new(),
            hashes: MemoryHashes::new(),
            signed: BTreeMap::new(),
            entries: 0,
            activities: channel(),
            genesis,
        };
        let charter = replicas.genesis.charter.clone();
        replicas.apply(Body::Found(charter)).expect("a first charter");
        replicas
    }

    /// Returns the leader's state machine, which all others equal.
    #[must_use]
    pub fn machine(&self) -> &Machine {
        &self.machines[&1]
    }

    /// Applies later entries on two state machines only, which is enough to compare them.
    pub fn keep_two_machines(&mut self) {
        self.machines.retain(|id, _| *id <= 2);
    }

    /// Switches a member's host off: the member is down from now on, and its agent is silent.
    pub fn power_off(&mut self, member: &str) {
        self.down.insert(member.to_owned(), self.now);
        self.dark.insert(member.to_owned());
    }

    /// Applies one entry on every state machine.
    pub fn apply(&mut self, body: Body) -> Result<Outcome, Rejection> {
        self.look();
        self.entries += 1;
        let at = LogId { term: 1, index: self.entries };
        let entry = Command::internal(self.now, body).encode();
        let mut answers = Vec::new();
        let mut leaves = Vec::new();
        for (id, machine) in &mut self.machines {
            let applied = machine.apply(at, Command::decode(&entry).expect("its own bytes"));
            leaves.extend(applied.leaves().map(|(index, leaf)| (*id, index.get(), leaf.to_vec())));
            answers.push(applied.outcome);
        }
        for (coordinator, index, bytes) in leaves {
            self.checkers.see(&Event::Applied { coordinator, index, bytes: &bytes });
            if index == self.log.len() as u64 {
                self.certify(bytes);
            }
        }
        answers.swap_remove(0)
    }

    /// Verifies a leaf with its signatures, as each coordinator does before it cosigns. An invalid leaf and all later
    /// ones are never certified.
    fn certify(&mut self, bytes: Vec<u8>) {
        let leaf = CanonicalLeaf::parse(&bytes).expect("a leaf of the machine reads back");
        let judged = match &mut self.judge {
            Some(ledger) => ledger.append(&leaf, Signatures::Verify).is_ok(),
            none => {
                *none = Ledger::found(&leaf, Signatures::Verify).ok();
                none.is_some()
            }
        };
        if !judged {
            return;
        }
        self.hashes.append(&bytes);
        let index = self.size();
        let head = self.head();
        for id in &self.cosigning {
            self.signed.insert(*id, index + 1);
            let root = head.checkpoint.root.to_string();
            self.checkers.see(&Event::Signed { coordinator: *id, size: index + 1, root });
        }
        let long = |since: &LogTime| self.now >= since.saturating_add(self.known_down_after);
        let known = self.down.iter().filter(|(_, since)| long(since));
        let known = known.map(|(member, _)| member.clone()).collect();
        let since = self.down.iter().map(|(member, since)| (member.clone(), since.get())).collect();
        self.checkers.see(&Event::Down { now_ms: self.now.get(), since: &since, known: &known });
        self.checkers.see(&Event::Leaf(&Text::read(index, &bytes)));
        if let Leaf::Decision(decision) = leaf.into_leaf() {
            self.decisions.push((LeafIndex::new(index).expect("a short log"), decision));
        }
        self.log.push(CertifiedLeaf { bytes, head });
    }

    /// How many leaves are certified.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.log.len() as u64
    }

    /// Returns the certified leaves.
    #[must_use]
    pub fn leaves(&self) -> Vec<Vec<u8>> {
        self.log.iter().map(|leaf| leaf.bytes.clone()).collect()
    }

    /// A head of all that is certified, cosigned now.
    #[must_use]
    pub fn head(&self) -> CosignedHead {
        let charter = &self.genesis.charter.statement;
        let checkpoint = Checkpoint::new(charter.origin.clone(), self.hashes.head());
        let time = self.now.to_cosign_time();
        let sign = |id: &u64| self.genesis.cosigner(*id).cosign(&checkpoint, time).to_line();
        let lines: Vec<_> = self.cosigning.iter().map(sign).collect();
        let policy = charter.head_policy().expect("a policy");
        CosignedHead::assemble(checkpoint.clone(), lines, &policy)
    }

    /// The certificate of the newest decision, as it was first to be had.
    #[must_use]
    pub fn certificate(&self) -> Vec<u8> {
        let index = self.decisions.last().expect("a decision").0;
        let CertifiedLeaf { bytes, head } = &self.log[usize::try_from(index.get()).expect("small")];
        let path = prove_inclusion(&self.hashes, index, head.checkpoint.size).expect("a path");
        TlogProof::new(bytes.clone(), index, path, head.clone()).expect("a proof").to_bytes()
    }

    /// Replaces the newest leaf's first head by one of now, as if it were certified only now.
    pub fn certify_late(&mut self) {
        let head = self.head();
        if let Some(newest) = self.log.last_mut() {
            newest.head = head;
        }
    }

    /// Returns the verified state of an agent that has followed the whole log.
    #[must_use]
    pub fn trust(&self) -> Trust {
        let mut trust = Trust::new(Anchor::of(&self.genesis.charter));
        let head = self.head().to_bytes();
        for source in self.genesis.ids() {
            trust.begin(source);
            for (index, leaf) in
                (0..).zip(&self.log).skip(trust.size().get().try_into().unwrap_or(0))
            {
                // Without enough cosignatures the agent accepts nothing.
                drop(trust.leaf(source, index, &leaf.bytes, self.now));
            }
            drop(trust.head(source, &head, self.now));
        }
        trust
    }

    /// Time passes; what becomes due is an entry.
    pub fn pass(&mut self, span: Span) {
        let end = self.now.saturating_add(span);
        while let Some(due) = self.machine().next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.apply(Body::Tick).expect("time passes");
        }
        self.now = end;
    }

    /// Some coordinators go on from their snapshots.
    pub fn restart(&mut self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            let snapshot = self.machines[&id].snapshot();
            let restored = Machine::restore(&snapshot).expect("its own snapshot");
            self.machines.insert(id, restored);
        }
    }

    /// Returns the channel on which agents report their actions.
    #[must_use]
    pub fn activities(&self) -> Sender<Activity> {
        self.activities.0.clone()
    }

    /// Checks the agents' actions since the last call.
    pub fn look(&mut self) {
        while let Ok(Activity { agent, number, proposal, what }) = self.activities.1.try_recv() {
            let (at_ms, signed) = (self.now.get(), self.signed.clone());
            let action = Action { agent, number, proposal, at_ms, signed };
            self.checkers.see(&match what {
                ActivityKind::Started => Event::Started(&action),
                ActivityKind::Effect => Event::Effect(&action),
                ActivityKind::Ended => Event::Ended(&action),
                ActivityKind::Undone => Event::Undone(&action),
                ActivityKind::Reapplied => Event::Reapplied(&action),
            });
        }
    }

    /// The end: all states are compared, with each other and with a replay.
    #[must_use]
    pub fn into_violations(mut self) -> Vec<String> {
        self.look();
        let replayed = self.judge.as_ref().map(|ledger| ledger.hash().to_string());
        let state = |machine: &Machine| State {
            size: self.log.len() as u64,
            machine: machine.state_hash().to_string(),
            ledger: machine.ledger_hash().map(|hash| hash.to_string()).unwrap_or_default(),
            replayed: replayed.clone().unwrap_or_default(),
        };
        let states = self.machines.iter().map(|(id, machine)| (*id, state(machine))).collect();
        self.checkers.see(&Event::States(&states));
        self.checkers.verdict()
    }
}
