//! SHA-256 digests of statements. An id never covers signatures, because one key can produce many
//! valid signatures for one statement.

use std::fmt;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};
use sha2::{Digest as _, Sha256};

use super::IdError;
use crate::encoding::{from_hex, hex, write_hex};

const PREFIX: &str = "sha256:";

/// SHA-256, written `sha256:` and 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub struct Digest([u8; 32]);

impl Digest {
    /// Returns the digest of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Wraps a digest that was computed elsewhere.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the 32 bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        write_hex(f, &self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({})", hex(&self.0))
    }
}

impl FromStr for Digest {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        text.strip_prefix(PREFIX).and_then(from_hex).map(Self).ok_or(IdError::BadHex {
            what: "digest",
            prefix: PREFIX,
            digits: 64,
        })
    }
}

macro_rules! digest_of_a_text {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize,
            BorshDeserialize, derive_more::Display,
        )]
        pub struct $name(pub Digest);

        impl $name {
            /// Returns the id of a text: its digest, through the last line feed, without
            /// signatures.
            #[must_use]
            pub fn of_text(text: &str) -> Self {
                Self(Digest::of(text.as_bytes()))
            }

            /// Returns the digest itself.
            #[must_use]
            pub const fn digest(&self) -> Digest {
                self.0
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            fn from_str(text: &str) -> Result<Self, IdError> {
                text.parse().map(Self)
            }
        }
    };
}

digest_of_a_text! {
    /// Id of a proposal: the digest of its canonical text.
    ProposalId
}
digest_of_a_text! {
    /// Id of a charter: the digest of its canonical text.
    CharterId
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_has_one_spelling() {
        let text = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(Digest::of(b"").to_string(), text);
        assert_eq!(text.parse(), Ok(Digest::of(b"")));
        for bad in [&text[7..], &text[..70], &text.to_uppercase(), &format!("{text}0"), ""] {
            assert!(bad.parse::<Digest>().is_err(), "{bad:?}");
        }
        assert_eq!(ProposalId::of_text("").to_string(), text);
    }
}
