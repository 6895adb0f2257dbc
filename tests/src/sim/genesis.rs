//! The keys, charter and files of a simulated deployment, which depend only on its size.
//!
//! Only the TLS keys are random, and no decision depends on them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::charter::{
    AgentLine, AgentMode, BudgetLimit, BudgetLine, Charter, ClassLine, ClassPolicy, ClusterLine,
    Gate, Limited, MemberLine, OperatorLine, RuleLine, Version,
};
use quorate_attest::id::{ClusterId, Digest, KeyName, NetworkName, Origin};
use quorate_attest::key::{CosignSigner, NoteSigner, SecretKey};
use quorate_attest::log_time::Span;
use quorate_attest::number::{Epoch, Incarnation};
use quorate_attest::operator_statement::Scope;
use quorate_attest::remediation::Class;
use quorate_attest::signed::Signed;
use quorate_coordinator::Config;
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::Transport;
use tempfile::TempDir;
use zeroize::Zeroizing;

const NETWORK: &str = "quorate.test/simulation";
/// The guarded cluster.
pub const CLUSTER: &str = "east";
/// Its members, each with an agent of the same name.
pub const MEMBERS: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
/// The operators that every deployment has.
pub const OPERATORS: [&str; 3] = ["ana", "ben", "cyd"];
/// The same, and those that a larger deployment adds.
pub const SEVEN_OPERATORS: [&str; 7] = ["ana", "ben", "cyd", "dan", "eve", "fay", "gus"];
/// A coordinator's client and peer ports.
pub const PORTS: [u16; 2] = [7700, 7701];

/// Keys, charter and files.
pub struct Genesis {
    /// Leaf 0.
    pub charter: Signed<Charter>,
    /// The charter after it, in which a newcomer replaces a coordinator; not every run has one.
    pub successor: Option<Signed<Charter>>,
    /// The signers of statements, by label.
    pub signers: BTreeMap<String, NoteSigner>,
    coordinators: u64,
    authority: Authority,
    folder: TempDir,
}

impl Genesis {
    /// Creates a deployment of `coordinators` that tolerates `faults` Byzantine ones. `replaced` will give way to a
    /// newcomer with the next id.
    #[must_use]
    pub fn new(coordinators: u64, faults: u32, replaced: Option<u64>) -> Self {
        Self::with_charter(coordinators, faults, replaced, |_| {})
    }

    /// Founds a deployment like [`new`](Self::new), after `change` has edited its charter.
    #[must_use]
    pub fn with_charter(
        coordinators: u64,
        faults: u32,
        replaced: Option<u64>,
        change: impl FnOnce(&mut Charter),
    ) -> Self {
        Self::with_operators(&OPERATORS, (coordinators, faults), replaced, change)
    }

    /// Founds a deployment like [`with_charter`](Self::with_charter), with these operators.
    #[must_use]
    pub fn with_operators(
        labels: &[&str],
        (coordinators, faults): (u64, u32),
        replaced: Option<u64>,
        change: impl FnOnce(&mut Charter),
    ) -> Self {
        let operators = labels.iter().map(|label| ((*label).to_owned(), signer("operator", label)));
        let agents = MEMBERS.map(|label| (label.to_owned(), signer("agent", label)));
        let signers: BTreeMap<String, NoteSigner> = operators.chain(agents).collect();
        let signed = |charter: Charter| {
            let lines = labels.iter().map(|label| signers[*label].sign(&charter)).collect();
            Signed::new(charter, lines)
        };
        let mut charter = charter(coordinators, faults, &signers);
        change(&mut charter);
        let newcomer = coordinators + 1;
        let successor = replaced.map(|gone| successor(&charter, gone, newcomer));
        let (charter, successor) = (signed(charter), successor.map(signed));
        Self::of_charters(charter, successor, signers)
    }

    /// Writes the files of the coordinators in either charter.
    pub(super) fn of_charters(
        charter: Signed<Charter>,
        successor: Option<Signed<Charter>>,
        signers: BTreeMap<String, NoteSigner>,
    ) -> Self {
        let ids = successor.iter().chain([&charter]).flat_map(|it| it.statement.node_ids());
        let genesis = Self {
            coordinators: ids.max().expect("a coordinator"),
            successor,
            charter,
            signers,
            authority: Authority::new(&network()).expect("an authority"),
            folder: in_memory(),
        };
        genesis.ids().for_each(|id| genesis.write(id));
        genesis
    }

    /// Returns the ids of the coordinators in either charter.
    pub fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.coordinators
    }

    /// Returns the labels of all operators.
    #[must_use]
    pub fn operators(&self) -> Vec<&str> {
        labels(&self.signers, "operator").collect()
    }

    /// The key with which a coordinator cosigns.
    #[must_use]
    pub fn cosigner(&self, id: u64) -> CosignSigner {
        cosigner(id)
    }

    /// The key with which `label` signs, for a process of its own.
    #[must_use]
    pub fn signer(&self, label: &str) -> NoteSigner {
        NoteSigner::new(self.signers[label].vkey().name().clone(), secret_of(label))
    }

    /// The data directory of an agent.
    #[must_use]
    pub fn agent_folder(&self, label: &str) -> PathBuf {
        let folder = self.folder.path().join(label);
        std::fs::create_dir_all(&folder).expect("a directory");
        folder
    }

    /// The configuration of a coordinator, read from its file.
    #[must_use]
    pub fn config(&self, id: u64) -> Config {
        Config::load(&self.config_path(id)).expect("a configuration")
    }

    /// Returns the path of a coordinator's configuration.
    #[must_use]
    pub fn config_path(&self, id: u64) -> PathBuf {
        self.folder(id).join("coordinator.toml")
    }

    /// Returns the TLS transport of `label`.
    #[must_use]
    pub fn transport(&self, role: Role, label: &str) -> Transport {
        let identity = Identity::new(network(), role, label).expect("an identity");
        Transport::tls(&self.authority.material(&identity).expect("TLS")).expect("a client's TLS")
    }

    /// Returns all TLS identities by URI, with which a proxy can impersonate any party.
    #[must_use]
    pub fn everybody(&self) -> BTreeMap<String, TlsMaterial> {
        let people = labels(&self.signers, "operator");
        let people = people.map(|label| Identity::new(network(), Role::Operator, label));
        let agents = labels(&self.signers, "agent");
        let agents = agents.map(|label| Identity::new(network(), Role::Agent, label));
        let coordinators = self.ids().map(|id| Identity::coordinator(network(), id));
        let all = people.chain(agents).chain(coordinators).map(|it| it.expect("an identity"));
        all.map(|it| (it.uri(), self.authority.material(&it).expect("TLS"))).collect()
    }

    /// Writes the TLS files of the agent `label` into `folder`.
    pub(super) fn write_agent_tls(&self, folder: &Path, label: &str) {
        self.write_tls(folder, &Identity::new(network(), Role::Agent, label).expect("an identity"));
    }

    fn write_tls(&self, folder: &Path, identity: &Identity) {
        let issued = self.authority.issue(identity, Duration::from_secs(86_400)).expect("TLS");
        std::fs::write(folder.join("tls.pem"), issued.certificate_pem()).expect("a file");
        std::fs::write(folder.join("ca.pem"), self.authority.certificate_pem()).expect("a file");
        key_file::create_secret(&folder.join("tls.key"), issued.key_pem().as_bytes())
            .expect("a key");
    }

    fn folder(&self, id: u64) -> PathBuf {
        self.folder.path().join(host(id))
    }

    fn write(&self, id: u64) {
        let folder = self.folder(id);
        std::fs::create_dir_all(folder.join("data")).expect("a directory");
        let write = |name: &str, bytes: &[u8]| {
            std::fs::write(folder.join(name), bytes).expect("a file");
        };
        let identity = Identity::coordinator(network(), id).expect("an identity");
        self.write_tls(&folder, &identity);
        write("charter.leaf", &self.first_charter_of(id).to_bytes());
        let key = secret(cosign_seed(id));
        key_file::create(&folder.join("cosign.pem"), &key, cosigner(id).vkey()).expect("a key");
        write("coordinator.toml", self.text(id).as_bytes());
    }

    /// The one that is handed to a coordinator when it is set up.
    fn first_charter_of(&self, id: u64) -> &Signed<Charter> {
        let is_newcomer = self.charter.statement.coordinator.len() as u64 + 1 == id;
        self.successor.as_ref().filter(|_| is_newcomer).unwrap_or(&self.charter)
    }

    fn text(&self, id: u64) -> String {
        let table = |port: u16| -> String {
            self.ids().map(|id| format!("{id} = \"{}:{port}\"\n", host(id))).collect()
        };
        let [clients, peers] = PORTS;
        // Callers are limited by a clock that a simulation does not move: out of the way.
        format!(
            "id = {id}\nlisten = \"0.0.0.0:{clients}\"\npeer_listen = \"0.0.0.0:{peers}\"\n\
             data_dir = \"data\"\ncharter = \"charter.leaf\"\ncosign_key = \"cosign.pem\"\n\
             [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n\
             [peers]\n{}[clients]\n{}\
             [raft]\nsnapshot_entries = 100\n\
             [limits]\ncaller_burst = 1000000\ncaller_per_second = 1000000\n\
             connections_per_address = 256\n",
            table(peers),
            table(clients),
        )
    }

    /// Returns the next epoch's charter, changed by `change` and signed by all operators.
    pub fn amendment(&self, change: impl FnOnce(&mut Charter)) -> Signed<Charter> {
        let former = &self.charter.statement;
        let epoch = former.epoch.next().expect("an epoch");
        let mut next = Charter { epoch, previous: Some(former.id()), ..former.clone() };
        change(&mut next);
        let lines =
            self.operators().into_iter().map(|label| self.signers[label].sign(&next)).collect();
        Signed::new(next, lines)
    }
}

/// A directory that no disk slows down, where there is one.
fn in_memory() -> TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.expect("a directory")
}

/// The name of a coordinator's machine.
#[must_use]
pub fn host(id: u64) -> String {
    format!("c{id}")
}

/// The guarded cluster's id.
#[must_use]
pub fn cluster() -> ClusterId {
    CLUSTER.parse().expect("a cluster")
}

fn network() -> NetworkName {
    NetworkName::new(NETWORK).expect("a network")
}

fn key_name(role: &str, label: &str) -> KeyName {
    KeyName::new(format!("{NETWORK}/{role}/{label}")).expect("a key name")
}

/// Returns the first key of an operator or agent.
pub(super) fn signer(role: &str, label: &str) -> NoteSigner {
    NoteSigner::new(key_name(role, label), secret_of(label))
}

/// Returns the labels of the signers that have `role`.
fn labels<'a>(
    signers: &'a BTreeMap<String, NoteSigner>,
    role: &'a str,
) -> impl Iterator<Item = &'a str> {
    let has_role = move |label: &&String| *signers[*label].vkey().name() == key_name(role, label);
    signers.keys().filter(has_role).map(String::as_str)
}

/// Returns the seed of the first key of one of [`OPERATORS`] or [`MEMBERS`].
pub(super) fn seed_of(label: &str) -> u8 {
    let at = |labels: &[&str]| labels.iter().position(|known| *known == label);
    let seed = at(&OPERATORS).map(|at| 60 + at).or_else(|| at(&MEMBERS).map(|at| 80 + at));
    seed.and_then(|seed| u8::try_from(seed).ok()).expect("somebody of the charter")
}

pub(super) fn secret_of(label: &str) -> SecretKey {
    if OPERATORS.contains(&label) || MEMBERS.contains(&label) {
        return secret(seed_of(label));
    }
    SecretKey::from_seed(Zeroizing::new(*Digest::of(label.as_bytes()).as_bytes()))
}

pub(super) fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed(Zeroizing::new([seed; 32]))
}

fn cosign_seed(id: u64) -> u8 {
    100 + u8::try_from(id).expect("few coordinators")
}

fn cosigner(id: u64) -> CosignSigner {
    CosignSigner::new(key_name("coordinator", &id.to_string()), secret(cosign_seed(id)))
}

/// The charter: the newest rules, thresholds as `quorate init` writes them, veto windows of seconds.
pub(super) fn charter(
    coordinators: u64,
    faults: u32,
    signers: &BTreeMap<String, NoteSigner>,
) -> Charter {
    let vkey = |label: &str| signers[label].vkey().clone();
    let n = u32::try_from(coordinators).expect("few coordinators");
    let mut charter = Charter {
        origin: Origin { network: network(), incarnation: Incarnation::MIN, salt: [7; 16] },
        epoch: Epoch::MIN,
        previous: None,
        faults,
        threshold: (n + faults) / 2 + 1,
        skew: Span::from_millis(2_000),
        max_age: Span::from_millis(10_000),
        coordinator: (1..=coordinators).map(|id| cosigner(id).vkey().clone()).collect(),
        log: Vec::new(),
        operator: labels(signers, "operator")
            .map(|label| OperatorLine { domain: None, key: vkey(label) })
            .collect(),
        cluster: vec![ClusterLine {
            name: cluster(),
            adapter: "process".parse().expect("an adapter"),
            gate: Gate::Closed,
        }],
        member: labels(signers, "agent")
            .map(|label| MemberLine {
                cluster: cluster(),
                member: label.parse().expect("a member"),
                domain: None,
            })
            .collect(),
        agent: labels(signers, "agent")
            .map(|label| AgentLine {
                cluster: cluster(),
                member: label.parse().expect("a member"),
                mode: AgentMode::Observer,
                key: vkey(label),
            })
            .collect(),
        class: classes(),
        budget: budgets(),
        rule: Vec::new(),
        playbook: Vec::new(),
    };
    set_rule(&mut charter, "freshness", "15000");
    set_rule(&mut charter, "min-healthy", "3");
    charter.set_version(Version::LATEST);
    charter
}

/// Sets a rule for all clusters, keeping the lines in canonical order.
pub fn set_rule(charter: &mut Charter, rule: &str, value: &str) {
    let (rule, value) = (rule.parse().expect("a rule"), value.parse().expect("a word"));
    charter.rule.retain(|line| line.scope != Scope::All || line.rule != rule);
    charter.rule.push(RuleLine { scope: Scope::All, rule, value });
    charter.rule.sort_by_cached_key(ToString::to_string);
}

/// The charter after `before`: the newcomer instead of `gone`, everything else as it was.
fn successor(before: &Charter, gone: u64, newcomer: u64) -> Charter {
    let stays = (1..newcomer).filter(|id| *id != gone);
    let coordinator = stays.chain([newcomer]).map(|id| cosigner(id).vkey().clone()).collect();
    let epoch = before.epoch.next().expect("a second epoch");
    Charter { epoch, previous: Some(before.id()), coordinator, ..before.clone() }
}

fn classes() -> Vec<ClassLine> {
    let class = |class, numerator, denominator, operators, veto_ms| ClassLine {
        scope: Scope::All,
        class,
        policy: ClassPolicy {
            numerator,
            denominator,
            min: 2,
            operators,
            veto: Span::from_millis(veto_ms),
            start: Span::from_millis(if class == Class::Charter { 0 } else { 60_000 }),
        },
    };
    vec![
        class(Class::Charter, 1, 2, 2, 0),
        class(Class::Cluster, 2, 3, 0, 0),
        class(Class::Irreversible, 2, 3, 2, 3_000),
        class(Class::Local, 1, 3, 0, 0),
    ]
}

/// One action of each class at once, another one after seconds: budgets are met all the time, and so is the quiet
/// after what concerns the cluster, or the same target.
fn budgets() -> Vec<BudgetLine> {
    let budget = |limited, burst, period_ms, cooldown_ms| BudgetLine {
        scope: Scope::All,
        limited,
        limit: BudgetLimit {
            burst,
            period: Span::from_millis(period_ms),
            cooldown: Span::from_millis(cooldown_ms),
        },
    };
    vec![
        budget(Limited::Class(Class::Cluster), 2, 4_000, 2_000),
        budget(Limited::Global, 4, 1_500, 0),
        budget(Limited::Class(Class::Irreversible), 1, 8_000, 0),
        budget(Limited::Class(Class::Local), 3, 2_000, 0),
        budget(Limited::Target, 2, 5_000, 1_000),
    ]
}
