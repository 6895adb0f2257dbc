//! Enums whose values are fixed words.

use std::str::FromStr;

use thiserror::Error;

use crate::id::Word;
use crate::redact;

/// Defines an enum of fixed words, so that each word stands once, beside its variant.
///
/// The enum has `ALL`, `as_str`, `Display` and `FromStr`, and derives `Debug`, `Clone`, `Copy`,
/// `PartialEq` and `Eq`. The words are written out, because renaming a variant must not change
/// a signed text.
#[macro_export]
macro_rules! words {
    ($(#[$($attribute:tt)*])* $visibility:vis enum $name:ident {
        $($(#[$($doc:tt)*])* $variant:ident $(= $number:literal)? => $word:literal,)+
    }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $(#[$($attribute)*])*
        $visibility enum $name {
            $($(#[$($doc)*])* $variant $(= $number)?,)+
        }

        impl $name {
            /// Every value, in the order of the definition.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the word.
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
            type Err = $crate::UnknownWord;

            fn from_str(word: &str) -> Result<Self, $crate::UnknownWord> {
                match word {
                    $($word => Ok(Self::$variant),)+
                    other => Err($crate::UnknownWord::new(stringify!($name), other)),
                }
            }
        }
    };
}

/// A word that is not allowed in this position.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{:?} is not a valid {kind}", redact::value(word))]
pub struct UnknownWord {
    /// The expected type.
    pub kind: &'static str,
    /// The word, cut to 64 characters.
    pub word: String,
}

impl UnknownWord {
    /// Returns the error for a `word` that is no `kind`.
    pub fn new(kind: &'static str, word: &str) -> Self {
        Self { kind, word: word.chars().take(64).collect() }
    }
}

/// Reads a key that is followed by one or two words, as facts and params are written.
pub(crate) fn key_and_words<K: FromStr>(line: &str) -> Option<(K, Word, Option<Word>)> {
    let mut words = line.split(' ');
    let (key, value) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let extra = words.next().map(str::parse).transpose().ok()?;
    words.next().is_none().then_some((key, value, extra))
}
