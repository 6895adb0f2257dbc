//! The facts about Neo nodes that `init` takes from its flags, or else from their files where those
//! exist on this host.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use quorate_member::profile::{FlagError, Flags, HostPort, SystemMember, Validator, chain};
use quorate_platform::file;

use super::neo_rs::NeoRsConfig;
use super::{NeoGoConfig, VERIFY_BLOCKS};

/// The facts that one node's files give.
#[derive(Debug, Default)]
struct NodeFiles {
    key: Option<String>,
    /// The reason why they give no key.
    no_key: Option<String>,
    magic: Option<u32>,
    /// Its first P2P listener, `[host]:port[:announced port]`.
    p2p: Option<String>,
    block_window: Option<Duration>,
    /// The setting that a validator lacks for a view change.
    lacks: Option<&'static str>,
}

/// Returns whether a configuration file is neo-rs's, which is TOML. neo-go's is YAML.
pub(super) fn is_neo_rs(config: &str) -> bool {
    Path::new(config).extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"))
}

/// Adds the nodes' facts to `members`. Without `--data-dir`, each node runs in the folder of its
/// configuration.
pub(super) fn complete(flags: &Flags, members: &mut [SystemMember]) -> Result<(), FlagError> {
    let Some(template) = flags.get("--neo-config") else { return Ok(()) };
    let p2p = chain::by_member("--p2p", flags, members, str::parse::<HostPort>)?;
    let keys = chain::by_member("--validator-keys", flags, members, parse_key)?;
    // One path for all members is this host's own file, and says nothing of the others' identities.
    let is_own = template.contains("{member}");
    let mut first: Option<(u32, String)> = None;
    for ((member, p2p), key) in members.iter_mut().zip(p2p).zip(keys) {
        let path = flags.path("--neo-config", &member.name)?.unwrap_or_default();
        if !flags.has("--data-dir") {
            member.data_dir = file::parent(Path::new(&path)).to_string_lossy().into_owned();
        }
        let files = Path::new(&path).exists().then(|| read(&path, Path::new(&member.data_dir)));
        let files =
            files.transpose().map_err(|why| FlagError::new(format!("--neo-config: {why}")))?;
        let is_missing = files.is_none();
        let files = files.unwrap_or_default();
        let is_validator = !flags.is_full_node(&member.name);
        let key = key.or(files.key.filter(|_| is_own && is_validator));
        if is_validator && key.is_none() {
            member.warnings.push(
                "the validators' keys are not all known, so the agents get no [evidence] table \
                 and only operators can ban; add --validator-keys"
                    .to_owned(),
            );
            let why = files.no_key.filter(|_| is_own);
            member.warnings.extend(why.map(|why| format!("{} has no key: {why}", member.name)));
        }
        if let Some(magic) = files.magic {
            let (other, of) = first.get_or_insert_with(|| (magic, path.clone()));
            if *other != magic {
                member.warnings.push(format!(
                    "{path} has Magic {magic}, but {of} has {other}; nodes connect only if it is \
                     the same, so correct one of them"
                ));
            }
        }
        if is_missing && p2p.is_none() {
            member.warnings.push(format!(
                "{template} is not on this host, so each P2P port is taken to be the one above \
                 the RPC port; add --p2p if it is not"
            ));
        }
        if is_missing && is_neo_rs(&path) {
            member.warnings.push(format!(
                "check that {template} exists on each member's host; without it neo-rs joins MainNet"
            ));
        }
        if let Some(setting) = files.lacks.filter(|_| is_validator) {
            member.warnings.push(format!(
                "{path}: set {setting}; a view change is refused unless the validator's own record \
                 shows that it has not committed"
            ));
        }
        let p2p = p2p.unwrap_or_else(|| listener(files.p2p.as_deref(), &member.client, is_own));
        member.validator =
            Some(Validator { config: path, p2p, key, block_window: files.block_window });
    }
    Ok(())
}

/// Reads the configuration of a node that runs in `directory`, and the files that it names.
fn read(path: &str, directory: &Path) -> Result<NodeFiles, String> {
    if is_neo_rs(path) {
        let config = NeoRsConfig::read(Path::new(path))?;
        return Ok(NodeFiles {
            block_window: config.block_time(directory).map(|it| it.saturating_mul(VERIFY_BLOCKS)),
            lacks: config.data_dir.is_none().then_some("storage.data_dir"),
            key: config.key,
            p2p: config.p2p,
            ..NodeFiles::default()
        });
    }
    let config = NeoGoConfig::read(Path::new(path))?;
    let key = match config.wallet.as_ref().map(|wallet| directory.join(wallet)) {
        Some(wallet) => wallet_key(&wallet).map_err(|why| format!("{}: {why}", wallet.display())),
        None => Err(format!("{path} has no Consensus.UnlockWallet.Path")),
    };
    Ok(NodeFiles {
        no_key: key.as_ref().err().cloned(),
        key: key.ok(),
        magic: config.magic,
        p2p: config.p2p_addresses.first().cloned(),
        block_window: config.block_window(),
        lacks: (!config.logs_consensus()).then_some("LogLevel to info"),
    })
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
fn wallet_key(path: &Path) -> Result<String, String> {
    let wallet = file::read(path, file::TEXT_BYTES_MAX).map_err(|why| why.to_string())?;
    let wallet: serde_json::Value =
        serde_json::from_slice(&wallet).map_err(|_| "it is not JSON")?;
    let key = |account: &serde_json::Value| {
        let script = BASE64.decode(account["contract"]["script"].as_str()?.as_bytes()).ok()?;
        // PUSHDATA1, 33, the key, then a system call that checks the signature.
        let (key, call) = script.strip_prefix(&[0x0c, 33])?.split_at_checked(33)?;
        (call.len() == 5).then(|| HEXLOWER.encode(key))
    };
    let mut keys: BTreeSet<String> =
        wallet["accounts"].as_array().into_iter().flatten().filter_map(key).collect();
    let count = keys.len();
    let only = keys.pop_first().filter(|_| count == 1);
    only.ok_or_else(|| format!("it has {count} single-signature accounts instead of one"))
}

/// Returns the P2P address of a configured listener. Its host is that of `rpc`, unless the file is the
/// member's own and names one.
fn listener(configured: Option<&str>, rpc: &HostPort, is_own: bool) -> HostPort {
    let configured = configured.and_then(|address| {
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
