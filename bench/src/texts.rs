//! The smallest signed write: an operator's statement that makes one leaf and changes nothing.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use quorate_attest::id::{Digest, KeyName, Nonce};
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_platform::key_file;

use crate::deployment::Deployment;
use crate::world::{NETWORK, World, now};

/// A text that is no longer valid needs not be remembered.
const VALID_FOR: Span = Span::from_secs(30);

/// One operator's texts, each another one.
pub struct Texts {
    signer: NoteSigner,
    /// Automation runs, and shall run.
    template: Pause,
    /// Another operator's nonces are other ones.
    whose: [u8; 8],
    made: AtomicU64,
}

impl Texts {
    /// Texts of operator `id` under the charter of `world`.
    pub fn of(deployment: &Deployment, world: &World, id: &str) -> Result<Self> {
        let name: KeyName = format!("{NETWORK}/operator/{id}").parse()?;
        let digest = Digest::of(name.as_str().as_bytes());
        let secret = key_file::load(&deployment.operator(id).join("key.pem"))?;
        let (charter, now) = (&world.charter.statement, now()?);
        let template = Pause {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            cluster: Scope::All,
            automation: Automation::Running,
            until: None,
            reason: "one more leaf for the benchmark".parse()?,
            expires: now,
            nonce: Nonce::from_bytes([0; 16]),
        };
        let mut whose = [0; 8];
        whose.copy_from_slice(&digest.as_bytes()[..8]);
        // Those of an earlier use of the same key are other ones.
        let made = AtomicU64::new(now.get() << 20);
        Ok(Self { signer: NoteSigner::new(name, secret), template, whose, made })
    }

    /// The next one, signed.
    pub fn next(&self) -> Result<Vec<u8>> {
        let mut nonce = [0; 16];
        nonce[..8].copy_from_slice(&self.whose);
        nonce[8..].copy_from_slice(&self.made.fetch_add(1, Ordering::Relaxed).to_be_bytes());
        let expires = now()?.saturating_add(VALID_FOR);
        let text = Pause { expires, nonce: Nonce::from_bytes(nonce), ..self.template.clone() };
        Ok(self.signer.signed(text).to_bytes())
    }
}
