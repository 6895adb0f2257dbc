//! OpenSSH public keys. A key file that holds one stands for a private key in `ssh-agent`.

use std::path::Path;

use base64ct::{Base64, Encoding as _};
use quorate_attest::id::KeyName;
use quorate_attest::key::{KeyType, PublicKey, VerifierKey};
use quorate_platform::{file, key_file};
use zeroize::Zeroizing;

use super::{create, mismatch, read_edited, read_vkey};
use crate::failure::Failure;

/// The first word of a public key line.
const ALGORITHM: &str = "ssh-ed25519";
/// The wire form of a key up to its 32 bytes (RFC 8709, section 4).
const BLOB_PREFIX: &[u8] = b"\0\0\0\x0bssh-ed25519\0\0\0\x20";

/// Returns the wire form of `key`.
pub(crate) fn blob(key: &PublicKey) -> Vec<u8> {
    [BLOB_PREFIX, key.as_bytes()].concat()
}

/// Writes the public key in `source` to `path`, and its verifier key to `path.vkey`.
///
/// # Errors
/// `source` is not one OpenSSH Ed25519 public key, either file exists, or a write failed.
pub fn import(source: &Path, name: KeyName, path: &Path) -> Result<VerifierKey, Failure> {
    let public = parse(&Zeroizing::new(read_edited(source)?), source)?;
    let vkey_path = key_file::vkey_path(path);
    if vkey_path.exists() {
        return Err(Failure::exists(&vkey_path, "already exists and is not overwritten"));
    }
    let line = format!("{ALGORITHM} {} {name}\n", Base64::encode_string(&blob(&public)));
    let vkey = VerifierKey::new(name, KeyType::Note, public);
    create(path, line.as_bytes())?;
    create(&vkey_path, format!("{vkey}\n").as_bytes())?;
    Ok(vkey)
}

/// Returns the verifier key beside `path` if `path` holds a public key, and otherwise `None`.
///
/// # Errors
/// The public key is malformed, or the verifier key is missing or belongs to another key.
pub fn read(path: &Path) -> Result<Option<VerifierKey>, Failure> {
    // The loader of private keys reports a file that cannot be read.
    let text = path.is_file().then(|| file::read_edited(path, key_file::SECRET_BYTES_MAX).ok());
    let text = Zeroizing::new(text.flatten().unwrap_or_default());
    if !text.trim_start().starts_with(ALGORITHM) {
        return Ok(None);
    }
    let public = parse(&text, path)?;
    let vkey = read_vkey(&key_file::vkey_path(path))
        .map_err(|failure| failure.help("`quorate key generate --ssh-key` creates both files"))?;
    if *vkey.public() == public { Ok(Some(vkey)) } else { Err(mismatch(path)) }
}

/// Parses one line of a `.pub` file or of `ssh-add -L`. Errors do not quote it.
fn parse(text: &str, path: &Path) -> Result<PublicKey, Failure> {
    let refused = |why: &str| {
        Failure::file(path, why).help("name the .pub file of a key from `ssh-keygen -t ed25519`")
    };
    if text.contains("PRIVATE KEY") {
        return Err(refused("is a private key"));
    }
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let (Some(line), None) = (lines.next(), lines.next()) else {
        return Err(refused("does not hold exactly one public key"));
    };
    let mut words = line.split_whitespace();
    if words.next() != Some(ALGORITHM) {
        return Err(refused(
            "is not an ssh-ed25519 key; RSA, ECDSA and FIDO keys cannot sign here",
        ));
    }
    let blob = words.next().and_then(|word| Base64::decode_vec(word).ok()).unwrap_or_default();
    let bytes = blob.strip_prefix(BLOB_PREFIX).and_then(|rest| <&[u8; 32]>::try_from(rest).ok());
    let bytes = bytes.ok_or_else(|| refused("the public key is damaged"))?;
    PublicKey::load(bytes).map_err(|error| refused(&error.to_string()))
}
