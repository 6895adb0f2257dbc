//! A small deployment with real keys: a charter, and a log whose leaves are all validated and cosigned.

pub mod golden;
pub mod load;
mod restore;
pub mod snapshot;
pub mod state_file;

use std::path::{Path, PathBuf};

use quorate_attest::agent_statement::Report;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::head::CosignedHead;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, Digest, KeyName, Nonce, Origin, Sentence};
use quorate_attest::key::{CosignSigner, NoteSigner, SecretKey};
use quorate_attest::leaf::{Decision, Leaf, Outcome, Void, VoidCause};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::{MemoryHashes, prove_inclusion};
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::plan::{ROLLBACK_PARAM, plan};
use quorate_attest::proof::TlogProof;
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::log::trust::{Anchor, Trust};
use quorate_node::playbook::Playbook;
use zeroize::Zeroizing;

/// The time of a new world.
pub const START_MS: u64 = 1_790_000_000_000;
/// The prefix of all key names.
pub const NETWORK: &str = "quorate.example/testnet";
/// The guarded cluster, with the members `n1` to `n4`.
pub const CLUSTER: &str = "demo";

fn secret(tag: &str) -> SecretKey {
    let digest = quorate_attest::id::Digest::of(tag.as_bytes());
    SecretKey::from_seed(Zeroizing::new(*digest.as_bytes()))
}

fn key_name(role: &str, id: &str) -> KeyName {
    format!("{NETWORK}/{role}/{id}").parse().expect("a key name")
}

/// Returns an agent's secret key.
pub fn agent_secret(id: &str) -> SecretKey {
    secret(&format!("agent/{id}"))
}

/// Returns the signer of an operator or an agent.
pub fn note_signer(role: &str, id: &str) -> NoteSigner {
    NoteSigner::new(key_name(role, id), secret(&format!("{role}/{id}")))
}

/// The whole deployment and its log.
pub struct World {
    /// The founding charter.
    pub charter: Signed<Charter>,
    /// The state derived from the leaves.
    pub history: History,
    /// The Merkle tree.
    pub hashes: MemoryHashes,
    /// The leaves.
    pub leaves: Vec<Vec<u8>>,
    /// The coordinators' keys.
    pub coordinators: Vec<CosignSigner>,
    /// The time of the next leaf.
    pub now: LogTime,
    nonce: u8,
}

impl World {
    /// Returns a deployment of three coordinators, under the newest rules.
    #[expect(clippy::new_without_default, reason = "it is a fixture, not a value")]
    pub fn new() -> Self {
        Self::following(&[])
    }

    /// A deployment that was founded under `version`, for tests of what old leaves mean.
    pub fn under(version: Version) -> Self {
        Self::of(&["1", "2", "3"], "faults 0\nthreshold 2", &[], version)
    }

    /// A deployment whose charter pins these playbooks.
    pub fn following(playbooks: &[&Playbook]) -> Self {
        Self::of(&["1", "2", "3"], "faults 0\nthreshold 2", playbooks, Version::LATEST)
    }

    /// A deployment of four coordinators, one of which may be Byzantine.
    pub fn tolerating_one_fault() -> Self {
        Self::of(&["1", "2", "3", "4"], "faults 1\nthreshold 3", &[], Version::LATEST)
    }

    fn of(coordinators: &[&str], faults: &str, playbooks: &[&Playbook], version: Version) -> Self {
        let signer =
            |id| CosignSigner::new(key_name("coordinator", id), secret(&format!("c/{id}")));
        let coordinators: Vec<_> = coordinators.iter().map(|id| signer(id)).collect();
        let charter = charter(&coordinators, faults, playbooks, version);
        let leaf = Leaf::Charter(charter.clone());
        let (history, _) = History::found(&leaf, Signatures::Verify).expect("a founding charter");
        let mut hashes = MemoryHashes::new();
        hashes.append(&leaf.to_bytes());
        Self {
            charter,
            history,
            hashes,
            leaves: vec![leaf.to_bytes()],
            coordinators,
            now: LogTime::new(START_MS).expect("a time"),
            nonce: 0,
        }
    }

    /// Returns the log's origin.
    pub fn origin(&self) -> Origin {
        self.history.origin().clone()
    }

    /// Appends a leaf; the log's validation must accept it.
    pub fn append(&mut self, leaf: &Leaf) -> LeafIndex {
        let recorded = self.history.append(leaf, Signatures::Verify).expect("a lawful leaf");
        self.hashes.append(&leaf.to_bytes());
        self.leaves.push(leaf.to_bytes());
        recorded.index
    }

    /// A head of the whole log, cosigned by the first `k` coordinators at `at`.
    pub fn head(&self, k: usize, at: LogTime) -> Vec<u8> {
        let checkpoint = Checkpoint::new(self.origin(), self.history.head());
        let sign =
            |signer: &CosignSigner| signer.cosign(&checkpoint, at.to_cosign_time()).to_line();
        let lines = self.coordinators[..k].iter().map(sign);
        let policy = self.history.charter().head_policy().expect("a policy");
        CosignedHead::assemble(checkpoint.clone(), lines, &policy).to_bytes()
    }

    /// k of its charter.
    fn threshold(&self) -> usize {
        usize::try_from(self.history.charter().threshold).expect("a few")
    }

    /// The certificate of the leaf at `index`, under a head of the leaf's time.
    pub fn certificate(&self, index: LeafIndex) -> Vec<u8> {
        let at = usize::try_from(index.get()).expect("small");
        let first = match Leaf::parse(&self.leaves[at]) {
            Ok(Leaf::Decision(decision)) => decision.time,
            Ok(_) | Err(_) => self.now,
        };
        self.certificate_since(index, first)
    }

    /// The same, if its head was cosigned only then.
    pub fn certificate_since(&self, index: LeafIndex, cosigned: LogTime) -> Vec<u8> {
        let head = CosignedHead::parse(&self.head(self.threshold(), cosigned)).expect("a head");
        let path = prove_inclusion(&self.hashes, index, self.history.size()).expect("a path");
        let at = usize::try_from(index.get()).expect("small");
        TlogProof::new(self.leaves[at].clone(), index, path, head).expect("a proof").to_bytes()
    }

    /// A trust that has tailed the whole log.
    pub fn trust(&self) -> Trust {
        let mut trust = Trust::new(Anchor::of(&self.charter));
        for (index, leaf) in self.leaves.iter().enumerate() {
            trust.leaf(1, index as u64, leaf, self.now).expect("a leaf");
        }
        // Each coordinator has it as its newest.
        for source in 1..=4 {
            trust.head(source, &self.head(self.threshold(), self.now), self.now).expect("a head");
        }
        trust
    }

    /// Returns a valid proposal.
    pub fn proposal(
        &mut self,
        kind: Kind,
        target: &str,
        executors: &[&str],
        params: &[&str],
    ) -> Proposal {
        self.nonce += 1;
        let target = target.parse().expect("a word");
        let mut param: Vec<Param> = params.iter().map(|p| p.parse().expect("a param")).collect();
        let plan = plan(&"process".parse().expect("adapter"), kind, &target, &param);
        if let Some(rollback) = plan.rollback {
            param.push(format!("{ROLLBACK_PARAM} {rollback}").parse().expect("a param"));
        }
        param.sort_by_key(ToString::to_string);
        let proposal = Proposal {
            origin: self.origin(),
            epoch: self.history.epoch(),
            charter: self.history.charter_id(),
            cluster: CLUSTER.parse().expect("a cluster"),
            incident: "incident-1".parse().expect("a label"),
            kind,
            target,
            proposer: key_name("operator", "ana"),
            executor: executors.iter().map(|id| key_name("agent", id)).collect(),
            param,
            plan: plan.digest,
            reason: "a test".parse().expect("a sentence"),
            evidence: Vec::new(),
            expires: self.now.saturating_add(Span::from_secs(600)),
            nonce: Nonce::from_bytes([self.nonce; 16]),
        };
        proposal.check().expect("a canonical proposal");
        proposal
    }

    /// Returns the approvals of all voters.
    pub fn votes(&self, proposal: &Proposal) -> Signed<Vote> {
        let own = proposal.target_member().map(|member| member.to_string());
        let local = proposal.kind == Kind::Restart;
        let observers = ["n1", "n2", "n3", "n4"]
            .into_iter()
            .filter(|id| local || own.as_deref() != Some(*id))
            .map(|id| note_signer("agent", id));
        let operators = ["ana", "ben", "chen"].map(|id| note_signer("operator", id));
        let vote = Vote::on(proposal, VoteChoice::Approve);
        let lines = observers.chain(operators).map(|signer| signer.sign(&vote)).collect();
        Signed::new(vote, lines)
    }

    /// Decides `proposal` now; `continues` re-issues a decision.
    pub fn decide(&mut self, proposal: &Proposal, continues: Option<DecisionNumber>) -> LeafIndex {
        if continues.is_some() {
            self.wait_for_continuation();
        }
        let not_before = self.history.charter().earliest_start(proposal, self.now);
        self.decide_from(proposal, continues, not_before)
    }

    /// A rollback that is due comes at once, a re-issue once the former one has expired (R8).
    fn wait_for_continuation(&mut self) {
        let cluster: ClusterId = CLUSTER.parse().expect("a cluster");
        let slot = self.history.cluster(&cluster).and_then(|known| known.slot());
        if let Some(slot) = slot.filter(|slot| !slot.is_rollback_due()) {
            let over = slot.expires.saturating_add(self.history.charter().skew);
            self.now = self.now.max(over.saturating_add(Span::from_millis(1)));
        }
    }

    fn decide_from(
        &mut self,
        proposal: &Proposal,
        continues: Option<DecisionNumber>,
        not_before: LogTime,
    ) -> LeafIndex {
        let cluster: ClusterId = CLUSTER.parse().expect("a cluster");
        let number = match self.history.cluster(&cluster) {
            Some(known) => known.next_number().expect("a number"),
            None => DecisionNumber::MIN,
        };
        let decision = Decision {
            origin: self.origin(),
            epoch: self.history.epoch(),
            time: self.now,
            cluster,
            number,
            continues,
            approved: self.now,
            not_before,
            expires: not_before.saturating_add(Span::from_secs(300)),
            proposal: proposal.clone(),
            votes: self.votes(proposal),
        };
        self.append(&Leaf::Decision(decision))
    }

    /// Decides that `survivor` survives and all other members are fenced.
    pub fn declare_dead(&mut self, survivor: &str) -> LeafIndex {
        self.declare(survivor, survivor, &[])
    }

    /// The same, executed by the agent of `executor`, with some disks' identities.
    pub fn declare(
        &mut self,
        survivor: &str,
        executor: &str,
        identities: &[(&str, Digest)],
    ) -> LeafIndex {
        let others = ["n1", "n2", "n3", "n4"].into_iter().filter(|id| *id != survivor);
        let mut params = vec![format!("survivor {survivor}")];
        for id in others {
            params.push(format!("fenced {id} attest:power-off"));
            let known = identities.iter().find(|(of, _)| *of == id);
            let identity = known.map_or_else(|| "-".to_owned(), |(_, digest)| digest.to_string());
            params.push(format!("identity {id} {identity}"));
        }
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        self.declare_as(&[executor], &params)
    }

    /// Decides a declaration with these parameters.
    pub fn declare_as(&mut self, executors: &[&str], params: &[&str]) -> LeafIndex {
        let target = format!("cluster:{CLUSTER}");
        let mut proposal = self.proposal(Kind::DeclareDead, &target, executors, params);
        proposal.expires = proposal.expires.saturating_add(Span::from_secs(3_600));
        let not_before = self.history.charter().earliest_start(&proposal, self.now);
        self.decide_from(&proposal, None, not_before)
    }

    /// Appends the outcome leaf of a report an agent has signed.
    pub fn outcome(&mut self, report: &Signed<Report>) -> LeafIndex {
        let statement = &report.statement;
        let outcome = Outcome {
            origin: self.origin(),
            epoch: self.history.epoch(),
            time: self.now,
            cluster: statement.cluster.clone(),
            number: statement.number,
            agent: statement.agent.clone(),
            report: report.clone(),
        };
        self.append(&Leaf::Outcome(outcome))
    }

    /// Puts the next charter in force, unchanged but for its rules version.
    pub fn amend_to(&mut self, version: Version) {
        let mut next = self.next_charter();
        next.set_version(version);
        self.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
    }

    /// Puts the next charter into force: the same one, in the next epoch.
    pub fn amend(&mut self) {
        let operators = ["ana", "ben", "chen"].map(|id| note_signer("operator", id));
        self.enact(self.next_charter(), &operators);
    }

    /// Re-issues the decision in leaf 1 after `number`.
    pub fn reissue(&mut self, number: u64) -> LeafIndex {
        let Leaf::Decision(decided) = Leaf::parse(&self.leaves[1]).expect("a leaf") else {
            panic!("leaf 1 is the decision")
        };
        self.decide(&decided.proposal, Some(DecisionNumber::new(number).expect("a number")))
    }

    /// Ends a proposal as superseded.
    pub fn end_undecided(&mut self, proposal: &Proposal) {
        self.append(&Leaf::Void(Void {
            origin: self.origin(),
            epoch: proposal.epoch,
            time: self.now,
            cluster: proposal.cluster.clone(),
            cause: VoidCause::Superseded,
            detail: Sentence::none(),
            proposal: proposal.clone(),
            approve: None,
            reject: None,
            veto: None,
        }));
    }

    /// Writes what the gate of `member` needs into `folder`, and returns the path of `agent.toml`.
    pub fn configure_agent(&self, folder: &Path, member: &str) -> PathBuf {
        let file = folder.join("agent.toml");
        let text = format!(
            "name = \"{NETWORK}/agent/{member}\"\ncluster = \"{CLUSTER}\"\nmember = \"{member}\"\n\
             data_dir = \"data\"\ncharter = \"charter.leaf\"\nvote_key = \"vote.pem\"\n\
             endpoints = [{{ id = 1, address = \"127.0.0.1:1\" }}]\n\
             [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n"
        );
        std::fs::write(&file, text).expect("agent.toml");
        std::fs::write(folder.join("charter.leaf"), self.charter.to_bytes()).expect("a pin");
        std::fs::create_dir(folder.join("data")).expect("a data directory");
        file
    }

    /// Lets time pass.
    pub fn advance(&mut self, span: Span) {
        self.now = self.now.saturating_add(span);
    }
}

fn charter(
    coordinators: &[CosignSigner],
    faults: &str,
    playbooks: &[&Playbook],
    version: Version,
) -> Signed<Charter> {
    let mut text = format!(
        "quorate-charter/v1\norigin {NETWORK}/1-0f0e0d0c0b0a09080706050403020100\nepoch 1\n\
         previous none\n{faults}\nskew 2000\nmax-age 600000\n"
    );
    for coordinator in coordinators {
        text.push_str(&format!("coordinator {}\n", coordinator.vkey()));
    }
    let operators = ["ana", "ben", "chen"].map(|id| note_signer("operator", id));
    for operator in &operators {
        text.push_str(&format!("operator - {}\n", operator.vkey()));
    }
    text.push_str(&format!("cluster {CLUSTER} process closed\n"));
    for member in ["n1", "n2", "n3", "n4"] {
        text.push_str(&format!("member {CLUSTER} {member} -\n"));
    }
    for member in ["n1", "n2", "n3", "n4"] {
        let vkey = note_signer("agent", member).vkey().to_string();
        text.push_str(&format!("agent {CLUSTER} {member} observer {vkey}\n"));
    }
    text.push_str(
        "class * charter 1/2 2 2 0 0\nclass * cluster 2/3 2 0 0 600000\n\
         class * irreversible 2/3 2 2 300000 600000\nclass * local 1/3 2 0 0 600000\n\
         budget * cluster 2 600000 300000\nbudget * global 4 600000 0\n\
         budget * irreversible 1 86400000 3600000\nbudget * local 3 60000 30000\n\
         budget * target 2 3600000 600000\nrule * ban-cap 1\nrule * grace 600000\n\
         rule * min-healthy 3\n",
    );
    for playbook in playbooks {
        text.push_str(&format!("playbook {}\n", playbook.pinned_by()));
    }
    let mut charter = Charter::parse(&text).expect("a charter");
    // Version 1 had no line for it.
    if version > Version::V1 {
        charter.set_version(version);
    }
    let lines = operators.iter().map(|operator| operator.sign(&charter)).collect();
    Signed::new(charter, lines)
}
