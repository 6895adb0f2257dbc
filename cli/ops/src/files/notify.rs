//! A coordinator's secrets for notifications: the webhook key and Alertmanager's token.

use std::path::{Path, PathBuf};

use quorate_attest::hex;
use quorate_coordinator::notify::{ALERTMANAGER_TOKEN_FILE, SIGNING_KEY_FILE};
use quorate_platform::key_file;
use zeroize::Zeroizing;

use crate::failure::Failure;

/// A new key and token.
pub struct Secrets {
    key: Zeroizing<String>,
    token: Zeroizing<String>,
}

impl Secrets {
    /// Generates both.
    pub fn generate() -> Result<Self, Failure> {
        let mut bytes = Zeroizing::new([0; 32]);
        super::random(&mut *bytes)?;
        let token = Zeroizing::new(hex(&*bytes) + "\n");
        Ok(Self { key: super::new_secret()?.to_pem(), token })
    }

    /// Writes those that a coordinator's `folder` lacks, and returns their paths.
    pub fn write(&self, folder: &Path) -> Result<Vec<PathBuf>, Failure> {
        let mut written = Vec::new();
        for (name, text) in [(SIGNING_KEY_FILE, &self.key), (ALERTMANAGER_TOKEN_FILE, &self.token)]
        {
            let path = folder.join(name);
            if !path.exists() {
                key_file::create_secret(&path, text.as_bytes())?;
                written.push(path);
            }
        }
        Ok(written)
    }
}
