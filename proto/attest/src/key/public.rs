//! Public keys: the only code that loads one or verifies a signature.

use std::cmp::Ordering;
use std::fmt;
use std::sync::OnceLock;

use ed25519_dalek::{Signature, SigningKey, VerifyingKey};

use super::KeyError;
use crate::encoding::hex;

/// Slots of [`LOADED`]: four times the keys of the largest charter.
const SLOTS: usize = 8_192;
/// Slots that are tried for one key.
const PROBES: usize = 8;

/// Keys that passed the checks, in a hash table that never evicts. A charter is parsed several times
/// on its way into the log, and 1,000 torsion checks each time would delay Raft's heartbeats. The
/// table changes no result: a key that finds no slot is checked every time.
static LOADED: [OnceLock<Box<PublicKey>>; SLOTS] = [const { OnceLock::new() }; SLOTS];

/// A validated Ed25519 public key.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey(VerifyingKey);

impl PublicKey {
    /// Loads a key, once per process and key: the torsion check costs a scalar multiplication.
    ///
    /// # Errors
    /// Not a point on the curve, weak, not canonical, or not free of torsion.
    pub fn load(bytes: &[u8; 32]) -> Result<Self, KeyError> {
        let first = usize::from(u16::from_le_bytes([bytes[0], bytes[1]]));
        let mut slots = (first..first + PROBES).map(|at| &LOADED[at % SLOTS]);
        let slot = slots.find(|slot| slot.get().is_none_or(|key| key.as_bytes() == bytes));
        // Another thread may have filled a free slot since, with another key.
        if let Some(key) = slot.and_then(OnceLock::get).filter(|key| key.as_bytes() == bytes) {
            return Ok(Self::clone(key));
        }
        let key = Self::check(bytes)?;
        if let Some(slot) = slot {
            slot.get_or_init(|| Box::new(key.clone()));
        }
        Ok(key)
    }

    fn check(bytes: &[u8; 32]) -> Result<Self, KeyError> {
        let public = || hex(bytes);
        let key =
            VerifyingKey::from_bytes(bytes).map_err(|_| KeyError::NoPoint { public: public() })?;
        if key.is_weak() {
            return Err(KeyError::Weak { public: public() });
        }
        let point = key.to_edwards();
        if point.compress().as_bytes() != bytes {
            return Err(KeyError::NotCanonical { public: public() });
        }
        if !point.is_torsion_free() {
            return Err(KeyError::Torsion { public: public() });
        }
        Ok(Self(key))
    }

    /// Returns the public half of a private key, which needs no check: a clamped scalar times the
    /// base point is canonical, strong and free of torsion.
    pub(super) fn of_secret(secret: &SigningKey) -> Self {
        Self(secret.verifying_key())
    }

    /// Returns the 32 bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }

    /// Returns whether this key signed exactly `message`, by the strict rules.
    #[must_use]
    pub fn has_signed(&self, message: &[u8], signature: &[u8; 64]) -> bool {
        self.0.verify_strict(message, &Signature::from_bytes(signature)).is_ok()
    }
}

impl PartialOrd for PublicKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PublicKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", hex(self.as_bytes()))
    }
}
