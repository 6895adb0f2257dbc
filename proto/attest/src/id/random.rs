//! Identifiers of sixteen random bytes. The caller supplies the randomness.

use std::fmt;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};

use super::IdError;
use crate::encoding::{from_hex, write_hex};

macro_rules! random_type {
    ($(#[$doc:meta])* $name:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
        pub struct $name([u8; 16]);

        impl $name {
            /// Wraps random bytes.
            #[must_use]
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// Returns the 16 bytes.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_hex(f, &self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            fn from_str(text: &str) -> Result<Self, IdError> {
                from_hex(text).map(Self).ok_or(IdError::BadHex {
                    what: $what,
                    prefix: "",
                    digits: 32,
                })
            }
        }
    };
}

random_type! {
    /// A random value that distinguishes otherwise equal statements.
    Nonce, "nonce"
}
random_type! {
    /// The id of an agent's journal, chosen at enrolment and renewed only by an operator's `enrol`
    /// act, so that a cloned or restored disk cannot claim (*no-double-execution*).
    JournalInstance, "journal instance"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sixteen_bytes_are_thirty_two_lower_case_digits() {
        let text = "000102030405060708090a0b0c0d0e0f";
        assert_eq!(text.parse::<Nonce>().unwrap().to_string(), text);
        for bad in ["", &text[..30], &text.to_uppercase(), &format!("{text}00")] {
            assert!(bad.parse::<JournalInstance>().is_err(), "{bad:?}");
        }
    }
}
