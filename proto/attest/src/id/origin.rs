//! The origin, which names one incarnation of one log.

use std::fmt;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};

use super::{IdError, KeyName, NetworkName};
use crate::encoding::{from_hex, write_hex};
use crate::number::Incarnation;

/// `<network>/<incarnation>-<32 hex>`: the first line of a checkpoint, and part of every statement.
///
/// The random part distinguishes logs with the same name. An origin cannot be mistaken for a
/// statement's first line, which ends in `/v1`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub struct Origin {
    /// The deployment.
    pub network: NetworkName,
    /// The incarnation of its log.
    pub incarnation: Incarnation,
    /// Random bytes, chosen when the incarnation began.
    pub salt: [u8; 16],
}

impl Origin {
    /// Returns whether this is `other`, or a later incarnation of its network.
    #[must_use]
    pub fn continues(&self, other: &Self) -> bool {
        self == other || self.network == other.network && self.incarnation > other.incarnation
    }

    /// Returns the number for an incarnation that continues this one, above the `known` ones too:
    /// a restored log has not seen those, and their tokens must not be used again.
    #[must_use]
    pub fn incarnation_above(
        &self,
        known: impl IntoIterator<Item = Incarnation>,
    ) -> Option<Incarnation> {
        let known = known.into_iter().filter(|_| !crate::mutant::is("incarnation-plus-one"));
        known.fold(self.incarnation, Incarnation::max).next()
    }

    /// Returns the name that a `log` key of this origin must have.
    #[must_use]
    pub fn key_name(&self) -> KeyName {
        // Bounded by the type: at most 120 + 1 + 19 + 1 + 32 bytes of the same alphabet.
        KeyName::new(self.to_string()).expect("an origin is a key name")
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}-", self.network, self.incarnation)?;
        write_hex(f, &self.salt)
    }
}

impl FromStr for Origin {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let shape = || IdError::OriginShape { text: text.chars().take(256).collect() };
        let (network, life) = text.rsplit_once('/').ok_or_else(shape)?;
        let (counter, salt) = life.split_once('-').ok_or_else(shape)?;
        Ok(Self {
            network: network.parse()?,
            incarnation: counter.parse().map_err(IdError::OriginCounter)?,
            salt: from_hex(salt).ok_or_else(shape)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_network_counter_and_salt() {
        let text = "quorate.example/testnet/1-0f0e0d0c0b0a09080706050403020100";
        let origin: Origin = text.parse().unwrap();
        assert_eq!(origin.network.as_str(), "quorate.example/testnet");
        assert_eq!(origin.incarnation.get(), 1);
        assert_eq!(origin.to_string(), text);
        assert_eq!(origin.key_name().as_str(), text);
    }

    #[test]
    fn other_shapes_are_refused() {
        for text in [
            "",
            "an origin may have spaces",
            "1-0f0e0d0c0b0a09080706050403020100",
            "/1-0f0e0d0c0b0a09080706050403020100",
            "a/0-0f0e0d0c0b0a09080706050403020100",
            "a/01-0f0e0d0c0b0a09080706050403020100",
            "a/1-0F0E0D0C0B0A09080706050403020100",
            "a/1-0f0e0d0c0b0a090807060504030201",
            "a/1-0f0e0d0c0b0a09080706050403020100 ",
            "quorate-vote/v1",
        ] {
            assert!(text.parse::<Origin>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_longest_origin_is_still_a_key_name() {
        let origin = Origin {
            network: NetworkName::new("a".repeat(120)).unwrap(),
            incarnation: Incarnation::MAX,
            salt: [0xff; 16],
        };
        assert_eq!(origin.key_name().as_str().len(), 173);
    }
}
