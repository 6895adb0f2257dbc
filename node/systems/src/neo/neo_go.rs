//! neo-go's configuration file, for the settings that its RPC does not show.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_member::host::ProcessConfig;
use quorate_member::host::launch::Launch;
use quorate_member::host::launch::yaml::Document;
use quorate_member::primitive::{DiskError, LIMIT};
use quorate_platform::file;
use quorate_proto::pb::v1::HostCheck;

use super::VERIFY_BLOCKS;
use super::database::Database;

const PROTOCOL: &str = "ProtocolConfiguration";
const APPLICATION: &str = "ApplicationConfiguration";
/// The values that neo-go takes for a negative `MinPeers`, and for a `MaxPeers` below 1.
const MIN_PEERS_DEFAULT: usize = 5;
const MAX_PEERS_DEFAULT: usize = 100;

/// The settings of a neo-go node that Quorate uses. Paths are as the file spells them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NeoGoConfig {
    /// `TimePerBlock`.
    pub time_per_block: Option<Duration>,
    /// `MaxTimePerBlock`: how long a chain without transactions waits between blocks.
    pub max_time_per_block: Option<Duration>,
    /// `LogPath`.
    pub log_path: Option<PathBuf>,
    /// `LogLevel`.
    pub log_level: Option<String>,
    /// `P2P.Addresses`, each `[host]:port[:announced port]`.
    pub p2p_addresses: Vec<String>,
    /// `Consensus.UnlockWallet.Path`.
    pub wallet: Option<PathBuf>,
    /// `Magic`, if it is a decimal number.
    pub(super) magic: Option<u32>,
    /// `DBConfiguration`, unless the chain is kept in memory.
    database: Option<Database>,
    /// `P2P.MinPeers`: a starting node joins consensus only once it has as many peers.
    pub(super) min_peers: usize,
    max_peers: Option<usize>,
    /// Whether `P2P.BroadcastFactor` is 100. Otherwise the node relays to only some of its peers.
    relays_to_all: bool,
    /// Whether `Consensus.Enabled` is written as false.
    pub(super) is_consensus_off: bool,
    /// `RPC.StartWhenSynchronized`.
    pub(super) rpc_starts_late: bool,
}

impl NeoGoConfig {
    /// Reads a configuration file.
    ///
    /// # Errors
    /// The file cannot be read or is not neo-go's; the message names it.
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let text = file::read_edited(path, file::TEXT_BYTES_MAX).map_err(|why| why.to_string());
        text.and_then(|text| Self::parse(&text))
            .map_err(|why| format!("cannot read neo-go's configuration {}: {why}", path.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let document = Document::parse(text)?;
        let one = |path: &[&str]| document.at(path).first().map(|text| (*text).to_owned());
        let magic = one(&[PROTOCOL, "Magic"]).ok_or("it has no ProtocolConfiguration.Magic")?;
        let duration = |key: &str| -> Result<Option<Duration>, String> {
            let Some(text) = one(&[PROTOCOL, key]) else { return Ok(None) };
            let parsed = humantime::parse_duration(&text);
            let parsed = parsed.map_err(|_| format!("{key} is no duration such as 15s"))?;
            Ok(Some(parsed).filter(|parsed| !parsed.is_zero()))
        };
        let addresses = document.at(&[APPLICATION, "P2P", "Addresses"]);
        let stored = |keys: &[&str]| one(&[&[APPLICATION, "DBConfiguration"], keys].concat());
        let path = |keys: [&str; 2]| stored(&keys).map(PathBuf::from);
        let database = match stored(&["Type"]).as_deref() {
            Some("leveldb") => path(["LevelDBOptions", "DataDirectoryPath"]).map(Database::Level),
            Some("boltdb") => path(["BoltDBOptions", "FilePath"]).map(Database::Bolt),
            Some(_) | None => None,
        };
        let count = |key: &str| one(&[APPLICATION, "P2P", key])?.parse::<i64>().ok();
        let is = |[table, key]: [&str; 2], value: &str| {
            one(&[APPLICATION, table, key]).is_some_and(|it| it.eq_ignore_ascii_case(value))
        };
        Ok(Self {
            magic: magic.parse().ok(),
            database,
            min_peers: usize::try_from(count("MinPeers").unwrap_or(0)).unwrap_or(MIN_PEERS_DEFAULT),
            max_peers: count("MaxPeers").and_then(|it| usize::try_from(it).ok()),
            relays_to_all: count("BroadcastFactor") == Some(100),
            is_consensus_off: is(["Consensus", "Enabled"], "false"),
            rpc_starts_late: is(["RPC", "StartWhenSynchronized"], "true"),
            time_per_block: duration("TimePerBlock")?,
            max_time_per_block: duration("MaxTimePerBlock")?,
            log_path: one(&[APPLICATION, "LogPath"]).map(PathBuf::from),
            log_level: one(&[APPLICATION, "LogLevel"]),
            p2p_addresses: addresses.into_iter().map(str::to_owned).collect(),
            wallet: one(&[APPLICATION, "Consensus", "UnlockWallet", "Path"]).map(PathBuf::from),
        })
    }

    /// Returns the longest time that a healthy chain may add because it has no transactions: its
    /// backups wait twice `MaxTimePerBlock` for an absent primary.
    pub(super) fn idle_time(&self) -> Duration {
        self.max_time_per_block.unwrap_or_default().saturating_mul(2)
    }

    /// Returns `P2P.MaxPeers`. With one connection more, the node drops a peer at random.
    pub(super) fn max_peers(&self) -> usize {
        self.max_peers.filter(|it| *it > 0).unwrap_or(MAX_PEERS_DEFAULT)
    }

    /// Returns how long the adapter waits for a block after an action, if the file has a block time.
    #[must_use]
    pub(crate) fn block_window(&self) -> Option<Duration> {
        Some(self.time_per_block?.saturating_mul(VERIFY_BLOCKS).saturating_add(self.idle_time()))
    }

    /// Returns whether the node logs its consensus messages, which it does at level `info`.
    #[must_use]
    pub(crate) fn logs_consensus(&self) -> bool {
        let is = |level: &str| ["info", "debug"].iter().any(|it| level.eq_ignore_ascii_case(it));
        self.log_level.as_deref().is_none_or(is)
    }
}

/// The locations of a neo-go node's files.
#[derive(Debug, Clone)]
pub(super) struct Files {
    config: Option<PathBuf>,
    /// The directory in which the configuration's relative paths start.
    base: PathBuf,
    /// The file that receives the process's output.
    output: Option<PathBuf>,
    /// Whether the start command runs neo-go itself, and not in a script or a container with other paths.
    is_direct: bool,
}

impl Files {
    /// Finds the files from the start command. `config` replaces the file that the command names.
    pub(super) fn of(process: &ProcessConfig, config: Option<PathBuf>) -> Self {
        let command = &process.command;
        let directory = process.directory.clone().unwrap_or_default();
        let has = |names: [&str; 2]| {
            command.iter().any(|it| flag(it).is_some_and(|it| names.contains(&it)))
        };
        let network = match (has(["mainnet", "m"]), has(["testnet", "t"])) {
            (true, _) => "mainnet",
            (false, true) => "testnet",
            (false, false) => "privnet",
        };
        let in_folder =
            || Some(format!("{}/protocol.{network}.yml", value(command, "config-path")?));
        let named = value(command, "config-file").map(str::to_owned).or_else(in_folder);
        let launch = Launch::new(command, [], None);
        Self {
            is_direct: launch.arguments_of("neo-go").is_some()
                && launch.script_at().is_none()
                && launch.container().is_none(),
            config: config.or_else(|| Some(directory.join(named?))),
            base: directory.join(value(command, "relative-path").unwrap_or_default()),
            output: process.log_file.clone(),
        }
    }

    /// Reads the configuration anew. Returns the defaults if no file is known.
    pub(super) fn config(&self) -> Result<NeoGoConfig, String> {
        self.config.as_deref().map_or_else(|| Ok(NeoGoConfig::default()), NeoGoConfig::read)
    }

    /// Checks the configuration of a validator, or else of a node that relays. This call blocks.
    pub(super) fn limit(&self, is_validator: bool) -> Option<HostCheck> {
        let (fact, fix) = match self.config.as_deref().map(NeoGoConfig::read) {
            None => (
                "neo-go's configuration is unknown, so MaxTimePerBlock and MinPeers count as unset",
                "set [adapter.neo] config_file, and restart the agent",
            ),
            Some(Err(why)) => {
                return Some(HostCheck::failed(LIMIT, why, "correct the file or its permissions"));
            }
            Some(Ok(config)) if is_validator && config.min_peers == 0 => (
                "MinPeers is 0, so a restart cannot be guided, and may not end a split round",
                "set P2P.MinPeers, and restart the node",
            ),
            Some(Ok(config)) if !is_validator && !config.relays_to_all => (
                "the node relays to only some of its peers, so a validator behind it can miss a block",
                "set P2P.BroadcastFactor to 100, and restart the node",
            ),
            Some(Ok(_)) => return None,
        };
        Some(HostCheck::warning(LIMIT, fact, fix))
    }

    /// Reads the node's database. This call blocks.
    pub(super) fn read_database(&self) -> Result<Reading, DiskError> {
        let unknown = || DiskError::Unsupported(Some("neo-go's database was not found".to_owned()));
        let database = self.config()?.database.ok_or_else(unknown)?.below(&self.base);
        let failed = |why: std::io::Error| {
            let path = database.path().display();
            let next = if why.kind() == std::io::ErrorKind::InvalidData {
                "move it aside, and the node fetches its blocks again from the others"
            } else {
                "check that the agent's user may read it"
            };
            format!("cannot read {path}: {why}; {next}")
        };
        if !self.is_direct && !database.exists().map_err(failed)? {
            return Err(unknown());
        }
        Ok(database.read().map_err(failed)?)
    }

    /// Returns the directory of the node's database, if this host has it. This call blocks.
    pub(super) fn database_directory(&self) -> Option<PathBuf> {
        let database = self.config().ok()?.database?.below(&self.base);
        let is_here = self.is_direct || database.path().exists();
        is_here.then(|| match database {
            Database::Level(folder) => folder,
            Database::Bolt(path) => file::parent(&path).to_owned(),
        })
    }

    /// Returns the file that holds the node's consensus messages.
    pub(super) fn log(&self) -> Result<PathBuf, String> {
        let config = self.config()?;
        if !config.logs_consensus() {
            return Err("neo-go does not log its commits; set its LogLevel to info".to_owned());
        }
        let own =
            config.log_path.filter(|path| !matches!(path.to_str(), Some("stdout" | "stderr")));
        own.map(|path| self.base.join(path)).or_else(|| self.output.clone()).ok_or_else(|| {
            "neo-go's log is unknown; set its LogPath, or member_process.log_file".to_owned()
        })
    }
}

/// Returns a flag without its dashes; Go accepts one or two.
fn flag(word: &str) -> Option<&str> {
    word.strip_prefix("--").or_else(|| word.strip_prefix('-'))
}

/// Returns the value of the last `--name VALUE` or `--name=VALUE`.
pub(super) fn value<'a>(command: &'a [String], name: &str) -> Option<&'a str> {
    command.iter().enumerate().rev().find_map(|(at, word)| {
        match flag(word)?.strip_prefix(name)? {
            "" => command.get(at + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        }
    })
}
