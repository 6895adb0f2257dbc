//! Signing as an operator. A key signs only typed statements, and votes only through its durable
//! guard.

pub mod guard;
mod ssh_agent;

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::{IdError, KeyName, Nonce, Sentence};
use quorate_attest::key::{KeyType, NoteSigner, SigningKey, VerifierKey};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;

use self::ssh_agent::AgentKey;
use crate::failure::Failure;
use crate::files;
use crate::session::Context;

/// A note-signing key and its path.
///
/// If the key is in `ssh-agent`, a signature can fail after the signer was opened.
pub struct Signer {
    key: Box<dyn SigningKey>,
    path: PathBuf,
    is_in_agent: bool,
}

impl Signer {
    /// Loads a key, and its name from the `.vkey` file beside it. A file from
    /// [`files::ssh_key::import`] selects a key in `ssh-agent`.
    ///
    /// # Errors
    /// The file is not private or not a key, it is a cosigning key, or the agent lacks the key.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        if let Some(vkey) = files::ssh_key::read(path)? {
            let key = Box::new(AgentKey::open(&vkey)?);
            return Ok(Self { key, path: path.to_owned(), is_in_agent: true });
        }
        let (secret, vkey) = files::read_key(path)?;
        if vkey.key_type() != KeyType::Note {
            return Err(Failure::usage(format!(
                "{}: is a cosigning key, which signs only log heads; use an operator's key",
                path.display()
            )));
        }
        let key = Box::new(NoteSigner::new(vkey.name().clone(), secret));
        Ok(Self { key, path: path.to_owned(), is_in_agent: false })
    }

    /// Loads the given key, or else `key.pem` of the caller's identity.
    ///
    /// # Errors
    /// Neither is available; or as [`Signer::open`].
    pub fn of(key: Option<&Path>, context: &Context) -> Result<Self, Failure> {
        match (key, &context.identity) {
            (Some(path), _) => Self::open(path),
            (None, Some(folder)) => Self::open(&folder.join("key.pem")),
            (None, None) => Err(Failure::usage("no signing key is configured")
                .help("--key FILE, or --identity DIR with key.pem")),
        }
    }

    /// Returns the key's name.
    pub fn name(&self) -> &KeyName {
        self.vkey().name()
    }

    /// Returns the key that verifies its signatures.
    pub fn vkey(&self) -> &VerifierKey {
        self.key.vkey()
    }

    /// Returns the key's path. Its guard is stored beside it.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the key itself, for a guard.
    pub fn inner(&self) -> &dyn SigningKey {
        &*self.key
    }

    /// Signs a statement other than a vote.
    ///
    /// # Errors
    /// The key is in `ssh-agent`, which refuses or does not answer.
    pub fn sign<S: Statement>(&self, statement: S) -> Result<Signed<S>, Failure> {
        Ok(Signed::by(self.inner(), statement)?)
    }
}

/// Generates a nonce.
pub fn nonce() -> Result<Nonce, Failure> {
    let mut bytes = [0; 16];
    files::random(&mut bytes)?;
    Ok(Nonce::from_bytes(bytes))
}

/// Encodes a person's reason for signing under `charter`.
///
/// # Errors
/// It is blank, or longer than the charter's version allows.
pub fn sentence(flag: &str, text: &str, charter: &Charter) -> Result<Sentence, Failure> {
    let reason = reason(flag, text)?;
    if charter.check_reason(&reason).is_ok() {
        return Ok(reason);
    }
    let help = "shorten it, or run `quorate upgrade` first";
    Err(too_long(flag, reason.as_str().len(), charter.reason_bytes_max()).help(help))
}

/// Encodes a person's reason where no charter is at hand.
///
/// # Errors
/// It is blank, or longer than any version allows.
pub fn reason(flag: &str, text: &str) -> Result<Sentence, Failure> {
    Sentence::from_text(text).map_err(|error| {
        if let IdError::TooLong { len, max, .. } = error {
            return too_long(flag, len, max).help("shorten it; any 1,000 characters fit");
        }
        Failure::usage(format!("{flag}: {error}")).with("field", flag)
    })
}

fn too_long(flag: &str, length: usize, max: usize) -> Failure {
    let message = format!(
        "{flag}: the text has {length} bytes as it is signed, and the limit is {max}; a line break \
         or a character outside ASCII takes up to 10 bytes"
    );
    Failure::usage(message).with("field", flag)
}
