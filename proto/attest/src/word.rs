//! Enums whose values are fixed words of the grammar.

use thiserror::Error;

use crate::redact;

/// Implements `Display` and `FromStr` for an enum of fixed words.
macro_rules! words {
    ($name:ident { $($variant:ident => $word:literal),+ $(,)? }) => {
        impl $name {
            /// Every value, in the order of the grammar.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the word of the grammar.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        impl std::str::FromStr for $name {
            type Err = $crate::word::UnknownWord;

            fn from_str(word: &str) -> Result<Self, Self::Err> {
                match word {
                    $($word => Ok(Self::$variant),)+
                    other => Err($crate::word::UnknownWord {
                        kind: stringify!($name),
                        word: other.chars().take(64).collect(),
                    }),
                }
            }
        }
    };
}
pub(crate) use words;

/// A word that is not allowed in this position.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{:?} is not a valid {kind}", redact::value(word))]
pub struct UnknownWord {
    /// The expected type.
    pub kind: &'static str,
    /// The word, cut to 64 characters.
    pub word: String,
}
