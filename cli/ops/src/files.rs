//! Files of keys, notes and statements. Reads are bounded, and no file is overwritten.

pub mod notify;
pub mod playbook;
pub mod ssh_key;

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::key::{KeyType, SecretKey, VerifierKey};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_platform::file::{self, TEXT_BYTES_MAX};
use quorate_platform::key_file::{self, KeyFileError};
use zeroize::Zeroizing;

use crate::failure::{Failure, LocalReason, chain};

/// The default path of an agent's configuration, as in the shipped systemd unit.
pub const AGENT_CONFIG: &str = quorate_proto::planner::AGENT_CONFIG;
/// The default path of a coordinator's configuration.
pub const COORDINATOR_CONFIG: &str = "/etc/quorate/coordinator/coordinator.toml";

impl From<KeyFileError> for Failure {
    fn from(error: KeyFileError) -> Self {
        let exists = matches!(error, KeyFileError::Exists { .. });
        let reason = if exists { LocalReason::FileExists } else { LocalReason::FileFailed };
        Failure::local(reason, chain(&error))
    }
}

/// Generates a secret key.
pub(crate) fn new_secret() -> Result<SecretKey, Failure> {
    let mut seed = Zeroizing::new([0_u8; 32]);
    random(seed.as_mut())?;
    Ok(SecretKey::from_seed(seed))
}

/// Fills `bytes` with random data.
pub fn random(bytes: &mut [u8]) -> Result<(), Failure> {
    getrandom::fill(bytes).map_err(|error| {
        Failure::local(LocalReason::FileFailed, format!("cannot get random bytes: {error}"))
    })
}

/// Generates a key, and writes the secret to `path` and the public key to `path.vkey`.
///
/// # Errors
/// Either file exists, or a write failed.
pub fn generate_key(path: &Path, name: KeyName, key_type: KeyType) -> Result<VerifierKey, Failure> {
    let secret = new_secret()?;
    let vkey = VerifierKey::new(name, key_type, secret.public());
    key_file::create(path, &secret, &vkey)?;
    Ok(vkey)
}

/// Reads a secret key and the verifier key beside it.
///
/// # Errors
/// A file is missing, not private or not a key, or the two do not match.
pub(crate) fn read_key(path: &Path) -> Result<(SecretKey, VerifierKey), Failure> {
    let secret = key_file::load(path)?;
    let vkey = read_vkey(&key_file::vkey_path(path))?;
    if secret.public() != *vkey.public() {
        return Err(mismatch(path));
    }
    Ok((secret, vkey))
}

/// Reads the verifier key beside a key file, which holds a secret key or stands for one in
/// `ssh-agent`.
pub fn read_public(path: &Path) -> Result<VerifierKey, Failure> {
    ssh_key::read(path)?.map_or_else(|| Ok(read_key(path)?.1), Ok)
}

fn mismatch(key: &Path) -> Failure {
    let message = format!("{}: the .vkey file beside it belongs to a different key", key.display());
    Failure::local(LocalReason::FileFailed, message)
}

/// Reads a verifier key.
///
/// # Errors
/// The file is missing or holds no verifier key.
pub fn read_vkey(path: &Path) -> Result<VerifierKey, Failure> {
    String::from_utf8_lossy(&read_note(path)?)
        .trim_end()
        .parse()
        .map_err(|error| Failure::file(path, format!("not a verifier key: {error}")))
}

/// Reads a charter, a proposal or a signed note in its canonical form. See [`file::tidy_note`].
///
/// # Errors
/// It cannot be read, or is larger than a mebibyte.
pub fn read_note(path: &Path) -> Result<Vec<u8>, Failure> {
    read_bytes(path).map(file::tidy_note)
}

/// Reads a file that people edit, in any encoding that [`file::decode`] accepts.
///
/// # Errors
/// It cannot be read, is larger than a mebibyte, or has another encoding.
pub fn read_edited(path: &Path) -> Result<String, Failure> {
    let text = file::decode(&read_bytes(path)?).map_err(|error| Failure::file(path, error))?;
    Ok(file::tidy(&text))
}

/// Reads a file of bounded size; `-` is standard input.
///
/// # Errors
/// It cannot be read, or is larger than a mebibyte.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    read_at_most(path, TEXT_BYTES_MAX)
}

/// Reads like [`read_bytes`], with another limit.
///
/// # Errors
/// It cannot be read, or is larger than `max` bytes.
pub fn read_at_most(path: &Path, max: u64) -> Result<Vec<u8>, Failure> {
    let read = if path.as_os_str() == "-" {
        file::read_from(std::io::stdin().lock(), max)
    } else {
        file::read(path, max)
    };
    read.map_err(|error| Failure::file(path, error))
}

/// Durably creates a new world-readable file, for a signed statement or a certificate.
///
/// # Errors
/// It exists, or a write failed.
pub fn create(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    fill(path, 0o644, bytes)
}

/// Like [`create`], for settings. Their commands may hold a password, so only the owner can read them.
///
/// # Errors
/// It exists, or a write failed.
pub fn create_private(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    fill(path, 0o600, bytes)
}

fn fill(path: &Path, mode: u32, bytes: &[u8]) -> Result<(), Failure> {
    let opened = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let mut file = opened.map_err(|error| {
        if error.kind() != std::io::ErrorKind::AlreadyExists {
            return Failure::file(path, error);
        }
        Failure::exists(path, "already exists and is not overwritten")
    })?;
    file.write_all(bytes).and_then(|()| file.sync_all()).map_err(|error| Failure::file(path, error))
}

/// Has `write` fill the directory `unfinished`, and renames that, so that `path` appears whole or not at all.
pub(crate) fn create_directory<T>(
    path: &Path,
    unfinished: &Path,
    write: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    // An earlier attempt never reached `path`, so its files are unused and may go.
    drop(fs::remove_dir_all(unfinished));
    let written = write(unfinished).and_then(|value| {
        let moved =
            fs::rename(unfinished, path).and_then(|()| file::sync_directory(file::parent(path)));
        moved.map(|()| value).map_err(|why| Failure::file(path, why))
    });
    written.inspect_err(|_| drop(fs::remove_dir_all(unfinished)))
}

/// Reads a signed charter. Its signatures are not checked, because the caller trusts the file.
pub fn read_charter(path: &Path) -> Result<Charter, Failure> {
    let bytes = read_note(path)?;
    Signed::<Charter>::parse(&bytes).map(|signed| signed.statement).map_err(|error| {
        Failure::usage(format!("{}: is not a signed charter: {}", path.display(), chain(&error)))
    })
}

/// Reads a charter and its signatures, if any. Nothing is verified.
pub fn read_amendment(path: &Path) -> Result<Signed<Charter>, Failure> {
    let bytes = read_note(path)?;
    let wrong = |error: &dyn std::error::Error| {
        Failure::unverified(format!("{}: {}", path.display(), chain(error)))
    };
    let text = String::from_utf8_lossy(&bytes);
    if text.contains("\n\n") {
        return Signed::parse(&bytes).map_err(|error| wrong(&error));
    }
    let charter = Charter::parse(&text).map_err(|error| wrong(&error))?;
    Ok(Signed { statement: charter, lines: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_config_paths_match_the_shipped_units() {
        for (file, config) in [
            (include_str!("../../../deploy/systemd/quorate-agent.service"), AGENT_CONFIG),
            (include_str!("../../../deploy/systemd/member-gate.conf"), AGENT_CONFIG),
            (include_str!("../../../docs/how-to/arm-a-cluster.md"), AGENT_CONFIG),
            (include_str!("../../../docs/how-to/declare-a-cluster-dead.md"), AGENT_CONFIG),
            (
                include_str!("../../../deploy/systemd/quorate-coordinator.service"),
                COORDINATOR_CONFIG,
            ),
            (include_str!("../../../deploy/compose/compose.yaml"), COORDINATOR_CONFIG),
        ] {
            assert!(file.contains(config), "{config} is not in {file}");
        }
    }
}
