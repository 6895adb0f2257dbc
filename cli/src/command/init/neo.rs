//! The flags of `init` that describe neo-go validators, and what it reads from their files.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use quorate_attest::id::MemberId;
use quorate_node::adapters::NeoGoConfig;
use quorate_ops::deployment::HostPort;
use quorate_ops::deployment::system::{SystemMember, Validator};
use quorate_ops::failure::Failure;
use quorate_proto::file;
use serde::{Deserialize, Serialize};

use super::system::resolve;

/// Facts about neo-go validators. What is not given is read from their files, where those exist on
/// this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct NeoArgs {
    /// neo-go's configuration file; may contain {member}. Needed for view changes and bans
    #[arg(long, value_name = "FILE")]
    pub(super) neo_config: Option<String>,
    /// P2P address of each neo-go validator [default: from --neo-config, else the port above RPC]
    #[arg(long, value_delimiter = ',', value_name = "NAME=HOST:PORT,…", requires = "neo_config")]
    pub(super) p2p: Vec<String>,
    /// Public key of each neo-go validator, for bans on evidence [default: from its wallet]
    #[arg(long, value_delimiter = ',', value_name = "NAME=KEY,…", requires = "neo_config")]
    pub(super) validator_keys: Vec<String>,
}

impl NeoArgs {
    pub(super) fn is_given(&self) -> bool {
        self.neo_config.is_some()
    }

    /// Adds the validators' facts to `members`. Unless `has_data_dir`, each validator runs in the folder
    /// of its configuration.
    pub(super) fn complete(
        &self,
        members: &mut [SystemMember],
        has_data_dir: bool,
    ) -> Result<(), Failure> {
        let Some(template) = &self.neo_config else { return Ok(()) };
        let p2p = by_member("--p2p", &self.p2p, members, str::parse::<HostPort>)?;
        let keys = by_member("--validator-keys", &self.validator_keys, members, parse_key)?;
        // One path for all members is this host's own file, and says nothing of the others' identities.
        let is_own = template.contains("{member}");
        for ((member, p2p), key) in members.iter_mut().zip(p2p).zip(keys) {
            let path = resolve("--neo-config", template, &member.name)?;
            if !has_data_dir {
                member.data_dir = file::parent(Path::new(&path)).to_string_lossy().into_owned();
            }
            let config = read(&path)?;
            let wallet = config.as_ref().and_then(|config| config.wallet.as_ref());
            let wallet = wallet.filter(|_| is_own).map(|it| Path::new(&member.data_dir).join(it));
            let key = key.or_else(|| wallet_key(&wallet?));
            if key.is_none() {
                member.warnings.push(
                    "the validators' keys are not all known, so the agents get no [evidence] table \
                     and only operators can ban; add --validator-keys"
                        .to_owned(),
                );
            }
            if config.is_none() && p2p.is_none() {
                member.warnings.push(format!(
                    "{template} is not on this host, so each P2P port is taken to be the one above \
                     the RPC port; add --p2p if it is not"
                ));
            }
            let config = config.unwrap_or_default();
            if !config.logs_consensus() {
                member.warnings.push(format!(
                    "{path}: set LogLevel to info; a view change is refused unless the log shows \
                     that the validator has not committed"
                ));
            }
            let p2p = p2p.unwrap_or_else(|| listener(&config, &member.client, is_own));
            let block_window = config.block_window();
            member.neo = Some(Validator { config: path, p2p, key, block_window });
        }
        check_distinct(members)
    }
}

fn read(path: &str) -> Result<Option<NeoGoConfig>, Failure> {
    let path = Path::new(path);
    let config = path.exists().then(|| NeoGoConfig::read(path)).transpose();
    config.map_err(|why| Failure::usage(format!("--neo-config: {why}")))
}

/// Parses a list of `NAME=VALUE` into one optional value for each member.
fn by_member<T>(
    flag: &str,
    given: &[String],
    members: &[SystemMember],
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<Option<T>>, Failure> {
    let mut values: Vec<Option<T>> = members.iter().map(|_| None).collect();
    for entry in given {
        let refused = |why: &str| Failure::usage(format!("{flag} {entry}: {why}"));
        let (name, value) = entry.split_once('=').ok_or_else(|| refused("expected NAME=VALUE"))?;
        let mut places = members.iter().zip(&mut values);
        let (_, place) = places
            .find(|(member, _)| member.name.as_str() == name.trim())
            .ok_or_else(|| refused("--members has no member of that name"))?;
        if place.replace(parse(value.trim()).map_err(|why| refused(&why))?).is_some() {
            return Err(refused("that member is named twice"));
        }
    }
    Ok(values)
}

fn parse_key(text: &str) -> Result<String, String> {
    match HEXLOWER_PERMISSIVE.decode(text.as_bytes()).as_deref() {
        Ok(key @ [2 | 3, rest @ ..]) if rest.len() == 32 => Ok(HEXLOWER.encode(key)),
        Ok(_) | Err(_) => Err("expected 66 hexadecimal digits that start with 02 or 03, as \
                               `neo-go wallet dump-keys` prints"
            .to_owned()),
    }
}

/// Returns the public key of a NEP-6 wallet that has exactly one single-signature account. The
/// encrypted secret keys are not used.
fn wallet_key(path: &Path) -> Option<String> {
    let wallet = file::read(path, file::TEXT_BYTES_MAX).ok()?;
    let wallet: serde_json::Value = serde_json::from_slice(&wallet).ok()?;
    let key = |account: &serde_json::Value| {
        let script = BASE64.decode(account["contract"]["script"].as_str()?.as_bytes()).ok()?;
        // PUSHDATA1, 33, the key, then a system call that checks the signature.
        let (key, call) = script.strip_prefix(&[0x0c, 33])?.split_at_checked(33)?;
        (call.len() == 5).then(|| HEXLOWER.encode(key))
    };
    let mut keys: BTreeSet<String> =
        wallet["accounts"].as_array()?.iter().filter_map(key).collect();
    keys.pop_first().filter(|_| keys.is_empty())
}

/// Returns the first P2P listener of a configuration. Its host is that of `rpc`, unless the file is the
/// member's own and names one.
fn listener(config: &NeoGoConfig, rpc: &HostPort, is_own: bool) -> HostPort {
    let configured = config.p2p_addresses.first().and_then(|address| {
        let (host, ports) = match address.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once("]:")?,
            None => address.split_once(':')?,
        };
        let port = ports.split(':').next()?.parse::<u16>().ok().filter(|port| *port != 0)?;
        let is_named = is_own && !matches!(host, "" | "0.0.0.0" | "::");
        Some(HostPort { host: if is_named { host.to_owned() } else { rpc.host.clone() }, port })
    });
    configured.unwrap_or_else(|| HostPort { port: rpc.port.saturating_add(1), ..rpc.clone() })
}

fn check_distinct(members: &[SystemMember]) -> Result<(), Failure> {
    let mut addresses: BTreeSet<&HostPort> = members.iter().map(|one| &one.client).collect();
    let mut keys = BTreeSet::new();
    let refused = |name: &MemberId, what: String, flag: &str| {
        Err(Failure::usage(format!("{what} of {name} is used twice"))
            .help(format!("give each validator its own with {flag}")))
    };
    for member in members {
        let Some(Validator { p2p, key, .. }) = &member.neo else { continue };
        if !addresses.insert(p2p) {
            return refused(&member.name, format!("the P2P address {p2p}"), "--p2p");
        }
        if let Some(key) = key.as_ref().filter(|key| !keys.insert(*key)) {
            return refused(&member.name, format!("the key {key}"), "--validator-keys");
        }
    }
    Ok(())
}
