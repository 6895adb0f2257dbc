//! neo-rs's configuration, and the consensus context that it saves before it sends a Commit.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use p256::ecdsa::SigningKey;
use quorate_member::host::ProcessConfig;
use quorate_platform::file;
use zeroize::Zeroizing;

use super::neo_go::value;

/// The context's place in the data directory. It begins with the block's height.
const CONTEXT: &str = "ConsensusState/consensus-state.bin";

/// The settings of a neo-rs node that Quorate uses. Paths are as the file spells them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NeoRsConfig {
    pub(super) data_dir: Option<PathBuf>,
    /// `p2p.bind_address` and `p2p.port`, as `host:port`.
    pub(super) p2p: Option<String>,
    /// The public key of `consensus.private_key_hex`, in hexadecimal.
    pub(super) key: Option<String>,
    protocol: Option<PathBuf>,
}

impl NeoRsConfig {
    /// Reads a configuration file. It holds a secret key, so no error quotes it.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let text = file::read_edited(path, file::TEXT_BYTES_MAX).map_err(|why| why.to_string());
        text.and_then(|text| Self::parse(&Zeroizing::new(text)))
            .map_err(|why| format!("cannot read neo-rs's configuration {}: {why}", path.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let tables = text.parse::<toml::Table>().map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {} is not valid TOML", before.matches('\n').count() + 1)
        })?;
        let get = |table: &str, key: &str| tables.get(table).and_then(|table| table.get(key));
        let word = |table: &str, key: &str| get(table, key).and_then(toml::Value::as_str);
        let port = ["port", "listen_port", "Port"].into_iter().find_map(|key| get("p2p", key));
        let p2p = port.and_then(toml::Value::as_integer).map(|port| {
            match word("p2p", "bind_address").unwrap_or_default() {
                host if host.contains(':') => format!("[{host}]:{port}"),
                host => format!("{host}:{port}"),
            }
        });
        let secret = ["consensus", "dbft"].into_iter().find_map(|it| word(it, "private_key_hex"));
        Ok(Self {
            data_dir: word("storage", "data_dir").map(PathBuf::from),
            p2p,
            key: secret.and_then(public_key),
            protocol: word("network", "protocol_config").map(PathBuf::from),
        })
    }

    /// Reads the block time of a private chain whose node runs in `directory`.
    pub(super) fn block_time(&self, directory: &Path) -> Option<Duration> {
        let text =
            file::read(directory.join(self.protocol.as_ref()?), file::TEXT_BYTES_MAX).ok()?;
        let document: serde_json::Value = serde_json::from_slice(&text).ok()?;
        document["ProtocolConfiguration"]["MillisecondsPerBlock"]
            .as_u64()
            .map(Duration::from_millis)
    }
}

fn public_key(secret: &str) -> Option<String> {
    let secret = Zeroizing::new(HEXLOWER_PERMISSIVE.decode(secret.trim().as_bytes()).ok()?);
    let key = SigningKey::from_slice(&secret).ok()?;
    Some(HEXLOWER.encode(key.verifying_key().to_sec1_point(true).as_bytes()))
}

/// The place of a neo-rs node's saved context.
#[derive(Debug, Clone)]
pub(super) struct SavedContext {
    config: Option<PathBuf>,
    directory: PathBuf,
    /// `--storage-path`, which replaces the configured data directory.
    storage: Option<PathBuf>,
}

impl SavedContext {
    /// Finds the place from the start command. `config` replaces the file that the command names.
    pub(super) fn of(process: &ProcessConfig, config: Option<PathBuf>) -> Self {
        let (command, directory) =
            (&process.command, process.directory.clone().unwrap_or_default());
        let named = value(command, "config").or_else(|| value(command, "c"));
        Self {
            config: config.or_else(|| Some(directory.join(named?))),
            storage: value(command, "storage-path").map(PathBuf::from),
            directory,
        }
    }

    /// Returns the directory of the node's data. This call blocks.
    pub(super) fn data_directory(&self) -> Result<PathBuf, String> {
        // Without its file, a restarted neo-rs would join MainNet.
        let config = self.config.as_deref().map(NeoRsConfig::read).transpose()?;
        let data = self.storage.clone().or_else(|| config?.data_dir).ok_or(
            "neo-rs's data directory is unknown; set its storage.data_dir and adapter.neo.config_file",
        )?;
        Ok(self.directory.join(data))
    }

    /// Returns the context's file. This call blocks.
    pub(super) fn path(&self) -> Result<PathBuf, String> {
        Ok(self.data_directory()?.join(CONTEXT))
    }

    /// Returns whether the validator has committed to the block after `height`. This call blocks.
    ///
    /// Only a context of a recent block shows that the node saves it. A validator may skip a few
    /// blocks, which arrive before it has committed.
    pub(super) fn has_committed(&self, height: u64, validators: usize) -> Result<bool, String> {
        let path = self.path()?;
        let failed = |why: String| {
            format!(
                "neo-rs's saved context {} {why}; check its storage.data_dir, or restart this \
                 validator by hand",
                path.display()
            )
        };
        let saved = first_word(&path).map_err(|why| failed(format!("cannot be read: {why}")))?;
        match height.saturating_add(1).checked_sub(u64::from(saved)) {
            Some(0) => Ok(true),
            Some(age) if age <= 2 * validators as u64 => Ok(false),
            Some(_) | None => {
                Err(failed(format!("is of block {saved}, and the chain at {height}")))
            }
        }
    }
}

fn first_word(path: &Path) -> io::Result<u32> {
    // Opening a named pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut word = [0; 4];
    File::open(path)?.read_exact(&mut word)?;
    Ok(u32::from_le_bytes(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_gives_the_public_key_and_an_error_never_the_secret_one() {
        let secret = format!("{:064x}", 1);
        let text = format!("[p2p]\nport = 7\n[dbft]\nprivate_key_hex = \"{secret}\"\n");
        let config = NeoRsConfig::parse(&text).unwrap();
        // The base point of secp256r1.
        let key = "036b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296";
        assert_eq!((config.key.as_deref(), config.p2p.as_deref()), (Some(key), Some(":7")));
        let broken = NeoRsConfig::parse(&text.replace("\"\n", "\" x\n"));
        assert_eq!(broken.unwrap_err(), "line 4 is not valid TOML");
    }
}
