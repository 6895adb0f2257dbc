//! The profile of a guarded system: everything that the rest of Quorate may know about it.
//!
//! Each module of `quorate-systems` supplies one [`Profile`]. A profile is a value that is built at
//! run time, with a [`Template`] for `init`, and a `StartCheck` for the gate.

mod address;
pub mod chain;
mod chain_recipe;
mod fence;
mod flags;
mod member;
mod start;
mod template;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub use self::address::{HostPort, parse_host};
pub use self::chain_recipe::{ChainRecipe, PeerFault, TestNode};
pub use self::fence::Device;
pub use self::flags::{FlagError, Flags};
pub use self::member::{Access, Auth, BackupStore, Identity, Start, SystemMember, Validator};
pub use self::member::{GATE_CONFIG, START, by_name, process_keys, unit_table, url};
pub use self::member::{array, gated_command, quoted};
pub use self::start::{AloneSetting, Founding, JoinRefused, StartCheck};
pub use self::template::{Configure, Needs, SYSTEM_FILE, reserve};
pub use self::template::{Include, MAKE_CERTIFICATES, MEMBER_TLS, SETUP_FILE, Template};
use crate::host::mark::MarkName;
use crate::peers::Peers;
use crate::primitive::system::System;
use crate::primitive::{MemberReader, Parameters};
use crate::replication::Group;
use crate::service::Service;
use crate::site::Site;
use crate::table::{AdapterConfigError, Table};

/// A function that builds an adapter from its table.
pub type Build = fn(&Site<'_>, Table) -> Result<System, AdapterConfigError>;
type BuildGroup = fn(&Site<'_>, &Table) -> Result<Group, AdapterConfigError>;
type BuildReader = fn(&Site<'_>, Option<Service>, &Peers) -> Option<Arc<dyn MemberReader>>;
type Extract = fn(&[u8]) -> Result<Vec<Vec<u8>>, String>;
type BuildInclude = fn(&Flags) -> Result<Option<Include>, FlagError>;

/// The description of a guarded system. Every part but the name is optional.
#[derive(Debug, Default)]
pub struct Profile {
    /// The adapter's name in the charter, and that of its table `[adapter.NAME]`.
    pub name: Cow<'static, str>,
    /// The adapter's constructor and parameters.
    pub adapter: Option<(Build, Parameters)>,
    /// The playbooks that `init` pins by default, as file name and text.
    pub playbooks: Cow<'static, [(&'static str, &'static str)]>,
    /// Flags of `init` that only the systems which list them accept.
    pub flags: Cow<'static, [&'static str]>,
    /// The configuration that `init` writes for each member.
    pub template: Option<Template>,
    /// Set for a system that is one engine, which every agent reaches and none starts. It builds the
    /// file that all agents include, if the flags ask for one.
    pub shared_engine: Option<BuildInclude>,
    /// The advice for stopped members, if `agent start-member` on every host would fail or do harm.
    pub start_advice: Option<&'static str>,
    /// The work that follows the members' first start, which `init` prints as comments.
    pub after_start: &'static [&'static str],
    /// A port that implies this system under any adapter, and the probe that `init` then writes.
    pub port_probe: Option<(u16, Cow<'static, str>)>,
    /// The unit of its positions, in the plural, in which voters read a loss.
    pub position_unit: Option<&'static str>,
    /// The recovery of a dead cluster from one survivor.
    pub declaration: Option<Declaration>,
    /// Whether it is a chain, whose stopped members only need to be started.
    pub is_chain: bool,
    /// Whether its servers replicate nothing, and so have no quorum.
    pub is_independent: bool,
    /// Whether any of its members may start with less than it has acknowledged, and not fetch the rest.
    pub may_forget: bool,
    /// Its throw-away members, for `quorate system test`.
    pub test: Option<TestRecipe>,
    /// The same for a chain, which has other checks.
    pub chain_test: Option<&'static ChainRecipe>,
    /// The gate's checks of a start command.
    pub start: Option<StartCheck>,
    /// The file beside which its program refuses to start.
    pub mark: Option<MarkName>,
    /// Builds the members' replication from the table, so that a fence can ask for their roles.
    pub replication: Option<BuildGroup>,
    /// For a system without an adapter: builds its reader, if the agent's member is of this system.
    pub reader: Option<BuildReader>,
    /// Cuts the pieces of evidence out of an answer of a chain's RPC. Each is JSON, and the system's
    /// `[evidence]` format accepts an array of them.
    pub evidence: Option<Extract>,
    /// The key in the table for a data directory that must also be the gate's.
    pub data_key: Option<Cow<'static, str>>,
    /// The dotted key in the table for the directory of forensic copies.
    pub forensic_key: Option<Cow<'static, str>>,
}

impl Profile {
    /// Returns whether the gate knows this system's start command.
    #[must_use]
    pub const fn has_start_check(&self) -> bool {
        self.start.is_some()
    }

    /// Returns only the evidence in a whole answer of the system's RPC, and the number of its pieces.
    /// It is `None` for a system whose answers hold no evidence.
    pub fn evidence_in(&self, answer: &[u8]) -> Option<Result<(Vec<u8>, usize), String>> {
        let join = |pieces: Vec<Vec<u8>>| match pieces.as_slice() {
            // In this form it has the digest of what agents submit.
            [piece] => (piece.clone(), 1),
            _ => ([&b"["[..], &pieces.join(&b',')[..], &b"]"[..]].concat(), pieces.len()),
        };
        Some(self.evidence?(answer).map(join))
    }

    /// Returns whether the system has an adapter, which needs its table in each agent's configuration.
    pub const fn has_adapter(&self) -> bool {
        self.adapter.is_some()
    }

    /// Returns the value of `data_key` in an agent's `[adapter]` tables.
    pub fn data_dir(&self, tables: &BTreeMap<String, toml::Value>) -> Option<PathBuf> {
        self.path(self.data_key.as_ref()?, tables)
    }

    /// Returns the value of `forensic_key` in an agent's `[adapter]` tables.
    pub fn forensic_dir(&self, tables: &BTreeMap<String, toml::Value>) -> Option<PathBuf> {
        self.path(self.forensic_key.as_ref()?, tables)
    }

    /// Returns the directory of its mark by an agent's `[adapter]` tables.
    pub fn marked_dir(&self, tables: &BTreeMap<String, toml::Value>) -> Option<PathBuf> {
        self.path(self.mark?.data_key, tables)
    }

    fn path(&self, key: &str, tables: &BTreeMap<String, toml::Value>) -> Option<PathBuf> {
        let value = key.split('.').try_fold(tables.get(&*self.name)?, |it, part| it.get(part))?;
        Some(value.as_str()?.into())
    }
}

/// What a test of a built-in system needs besides its [`Template`].
#[derive(Debug)]
pub struct TestRecipe {
    /// The programs that must be installed.
    pub programs: Vec<String>,
    /// A member's data directory.
    pub data: &'static str,
    /// Further flags of `init`.
    pub flags: &'static [&'static str],
    /// The name of the signal that stops a member without waiting for its clients.
    pub stop_signal: &'static str,
    /// The settings of a system file's `[test]`, without `command`.
    pub commands: String,
}

/// The way a system executes `declare-dead`.
#[derive(Debug, Default)]
pub struct Declaration {
    /// The default `method`.
    pub method: Cow<'static, str>,
    /// The method that starts the survivor on a backup. Without one, a backup restores one member.
    pub backup_method: Option<Cow<'static, str>>,
    /// A method that a rehearsal tries before the default one.
    pub preferred_method: Option<Cow<'static, str>>,
    /// Whether a lost member's agent brings it back with `proposal create rejoin` alone.
    pub rejoins: bool,
    /// Whether the survivor must run when it is declared, because its disk cannot be read.
    pub needs_running_survivor: bool,
    /// Whether the start alone has the usual command, because a step after it ends the old cluster.
    pub keeps_command: bool,
    /// The parameter for the least distance by which the survivor's position is raised.
    pub bump: Option<Bump>,
}

/// A parameter of a declaration that adds to the survivor's position.
#[derive(Debug)]
pub struct Bump {
    /// Its key.
    pub param: Cow<'static, str>,
    /// Its greatest value.
    pub max: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A FAKE system whose answers have one piece of evidence on each line.
    fn lines(answer: &[u8]) -> Result<Vec<Vec<u8>>, String> {
        let text = std::str::from_utf8(answer).map_err(|why| why.to_string())?;
        Ok(text.lines().map(|line| line.as_bytes().to_vec()).collect())
    }

    #[test]
    fn one_piece_of_evidence_stays_as_it_is_and_several_become_an_array() {
        let profile = Profile { evidence: Some(lines), ..Profile::default() };
        for (answer, evidence, pieces) in [("{}", "{}", 1), ("{}\n7", "[{},7]", 2), ("", "[]", 0)] {
            let wanted = (evidence.as_bytes().to_vec(), pieces);
            assert_eq!(profile.evidence_in(answer.as_bytes()), Some(Ok(wanted)));
        }
        assert_eq!(Profile::default().evidence_in(b"{}"), None);
    }
}
