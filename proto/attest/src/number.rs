//! Numeric types: epochs, incarnations, decision numbers and log positions.
//!
//! All are **u63**, at most 2^63 - 1, so that signed and unsigned 64-bit readers agree. Those that
//! count from one reject zero, the value of an unset field. Their text form is decimal, without
//! sign, space or leading zero.

use std::io::{Error, ErrorKind};
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};
use thiserror::Error as ThisError;

/// The largest number any text or state may hold.
pub const U63_MAX: u64 = (1 << 63) - 1;

/// An invalid number.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum NumberError {
    /// Zero, where counting starts at one: an unset field.
    #[error("{what} is 0, but must be at least 1")]
    Zero { what: &'static str },
    /// Below the type's minimum, most likely seconds given as milliseconds.
    #[error("{what} is {value}, below the minimum {floor}")]
    TooSmall { what: &'static str, value: u64, floor: u64 },
    #[error("{what} is {value}, above 2^63 - 1")]
    TooLarge { what: &'static str, value: u64 },
    #[error(
        "{what} is not a canonical decimal number up to 2^63 - 1: {:?}",
        crate::redact::value(text)
    )]
    NotCanonical {
        what: &'static str,
        /// The input, cut at 32 characters.
        text: String,
    },
}

/// Reads the one decimal spelling of a u63.
pub(crate) fn parse_u63(what: &'static str, text: &str) -> Result<u64, NumberError> {
    let canonical = text.bytes().all(|byte| byte.is_ascii_digit())
        && (text == "0" || !text.starts_with('0'))
        && text.len() <= 19;
    let value = if canonical { text.parse::<u64>().ok() } else { None };
    value
        .filter(|value| *value <= U63_MAX)
        .ok_or_else(|| NumberError::NotCanonical { what, text: text.chars().take(32).collect() })
}

/// Checks the bounds of a u63 type.
pub(crate) fn check_u63(what: &'static str, value: u64, floor: u64) -> Result<(), NumberError> {
    if value == 0 && floor == 1 {
        return Err(NumberError::Zero { what });
    }
    if value < floor {
        return Err(NumberError::TooSmall { what, value, floor });
    }
    if value > U63_MAX {
        return Err(NumberError::TooLarge { what, value });
    }
    Ok(())
}

/// Defines a u63 newtype with a smallest value, its text form and its borsh form.
macro_rules! u63_type {
    ($(#[$doc:meta])* $name:ident, $what:literal, $least:expr) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize)]
        pub struct $name(u64);

        impl $name {
            /// The smallest value of this type.
            pub const MIN: Self = Self($least);
            /// The largest value of this type, 2^63 - 1.
            pub const MAX: Self = Self($crate::number::U63_MAX);

            /// Checks the bounds of the type.
            ///
            /// # Errors
            /// Below [`Self::MIN`] or above [`Self::MAX`].
            pub fn new(value: u64) -> Result<Self, NumberError> {
                $crate::number::check_u63($what, value, $least)?;
                Ok(Self(value))
            }

            /// Returns the plain number.
            #[must_use]
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.0, f)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{}({})", stringify!($name), self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = NumberError;

            fn from_str(text: &str) -> Result<Self, NumberError> {
                Self::new($crate::number::parse_u63($what, text)?)
            }
        }

        impl TryFrom<u64> for $name {
            type Error = NumberError;

            fn try_from(value: u64) -> Result<Self, NumberError> {
                Self::new(value)
            }
        }

        impl borsh::BorshDeserialize for $name {
            fn deserialize_reader<R: std::io::Read>(reader: &mut R) -> std::io::Result<Self> {
                let value = u64::deserialize_reader(reader)?;
                Self::new(value)
                    .map_err(|refused| std::io::Error::new(std::io::ErrorKind::InvalidData, refused))
            }
        }
    };
}
pub(crate) use u63_type;

/// Adds the successor to a counter.
macro_rules! counts {
    ($($name:ident),+) => {$(
        impl $name {
            /// Returns the number after this one; `None` at 2^63 - 1, which no honest history
            /// reaches.
            #[must_use]
            pub fn next(self) -> Option<Self> {
                Self::new(self.0.checked_add(1)?).ok()
            }
        }
    )+};
}

u63_type! {
    /// Version of the charter, from 1; an amendment adds one. Never a Raft term.
    Epoch, "epoch", 1
}
u63_type! {
    /// The log's incarnation, from 1; `recover` raises it. It is the `counter` of an origin.
    Incarnation, "incarnation", 1
}
u63_type! {
    /// Number of a decision within one guarded cluster, from 1, through epochs and incarnations.
    DecisionNumber, "decision number", 1
}
u63_type! {
    /// Position of a leaf in the decision log, from 0.
    LeafIndex, "leaf index", 0
}
u63_type! {
    /// Number of leaves of a decision log.
    TreeSize, "tree size", 0
}
u63_type! {
    /// Position in an agent's own sequence of observations or journal entries, from 0.
    Sequence, "sequence", 0
}
counts!(Epoch, Incarnation, DecisionNumber, LeafIndex, TreeSize, Sequence);

impl LeafIndex {
    /// Returns whether a log of `size` leaves has this one.
    #[must_use]
    pub fn is_below(self, size: TreeSize) -> bool {
        self.0 < size.0
    }
}

impl TreeSize {
    /// Returns the index that the next leaf gets.
    #[must_use]
    pub const fn next_index(self) -> LeafIndex {
        LeafIndex(self.0)
    }

    /// Returns the index of the last leaf, or `None` for the empty log.
    #[must_use]
    pub fn last_index(self) -> Option<LeafIndex> {
        self.0.checked_sub(1).map(LeafIndex)
    }
}

/// A token that strictly increases over a cluster's decisions, for targets to compare.
///
/// It is ordered by incarnation first, so every decision of a recovered log is above those of the
/// lost one (*token-monotone*). Written `counter.number`, such as `1.7`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
    derive_more::Display,
)]
#[display("{incarnation}.{number}")]
pub struct FencingToken {
    /// The log's incarnation.
    pub incarnation: Incarnation,
    /// The decision within its cluster.
    pub number: DecisionNumber,
}

impl FromStr for FencingToken {
    type Err = NumberError;

    fn from_str(text: &str) -> Result<Self, NumberError> {
        let (incarnation, number) = text.split_once('.').ok_or_else(|| {
            let text = text.chars().take(32).collect();
            NumberError::NotCanonical { what: "fencing token", text }
        })?;
        Ok(Self { incarnation: incarnation.parse()?, number: number.parse()? })
    }
}

/// Wraps a validation error as borsh's error for invalid data.
pub(crate) fn invalid_data<E: Into<Box<dyn std::error::Error + Send + Sync>>>(refused: E) -> Error {
    Error::new(ErrorKind::InvalidData, refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_one_spelling_and_a_bound() {
        assert_eq!("7".parse::<Epoch>().unwrap().get(), 7);
        assert_eq!("9223372036854775807".parse::<TreeSize>(), Ok(TreeSize::MAX));
        for text in ["", "+7", "-7", " 7", "7 ", "07", "00", "0x7", "٣", "9223372036854775808"] {
            assert!(text.parse::<TreeSize>().is_err(), "{text:?}");
        }
        assert_eq!("0".parse::<Epoch>(), Err(NumberError::Zero { what: "epoch" }));
        assert_eq!("0".parse::<LeafIndex>(), Ok(LeafIndex::MIN));
        assert!(matches!(DecisionNumber::new(1 << 63), Err(NumberError::TooLarge { .. })));
        assert_eq!(Sequence::MAX.next(), None);
    }

    #[test]
    fn a_token_of_a_later_incarnation_is_above_all_earlier_ones() {
        let token = |text: &str| text.parse::<FencingToken>().unwrap();
        assert!(token("1.7") < token("1.8"));
        assert!(token("1.900") < token("2.1"));
        assert_eq!(token("12.34").to_string(), "12.34");
        for text in ["1", "1.", ".1", "1.0", "0.1", "01.1", "1.1.1", "1,1"] {
            assert!(text.parse::<FencingToken>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn stored_bytes_are_validated_like_text() {
        let bytes = borsh::to_vec(&Epoch::new(3).unwrap()).unwrap();
        assert_eq!(borsh::from_slice::<Epoch>(&bytes).unwrap().get(), 3);
        assert!(borsh::from_slice::<Epoch>(&0_u64.to_le_bytes()).is_err());
        assert!(borsh::from_slice::<TreeSize>(&u64::MAX.to_le_bytes()).is_err());
    }
}
