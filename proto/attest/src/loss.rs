//! The data that an action would lose, and the loss that a proposal accepts.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::proposal::{Param, Proposal};
use crate::text::{UnknownWord, decimal};

/// The parameter that states the [`AcceptedLoss`] in the voted text.
pub const ACCEPT_LOSS_PARAM: &str = "accept-loss";
/// The parameter that says how much of the data an action copies before it overwrites any.
pub const COPY_PARAM: &str = "copy";
/// The word for the loss of data that has no history in common with the data that is kept.
pub(crate) const UNRELATED: &str = "unrelated";

/// Returns whether these parameters accept that data is overwritten or deleted without a copy.
pub fn forgoes_copy(params: &[Param]) -> bool {
    let stated = params.iter().filter(|param| param.key.as_str() == COPY_PARAM);
    stated.map(|param| (param.value.as_str(), param.extra.is_none())).eq([("none", true)])
}

/// A loss in the guarded system's own unit, revisions or blocks: `40`, `unknown` or `40+unknown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// The distance from the position that is kept to the highest known one.
    pub known: u64,
    /// Whether a position is missing, so that any amount may be lost besides.
    pub has_unknown: bool,
}

impl Loss {
    /// Every position is known, and none is above the one that is kept.
    pub const NONE: Self = Self { known: 0, has_unknown: false };
    /// No loss is known, and none can be excluded.
    pub const UNKNOWN: Self = Self { known: 0, has_unknown: true };

    /// Computes the loss of keeping position `kept` and discarding the `others`.
    pub fn between(kept: Option<u64>, others: impl IntoIterator<Item = Option<u64>>) -> Self {
        let Some(kept) = kept else { return Self::UNKNOWN };
        others.into_iter().fold(Self::NONE, |loss, other| match other {
            Some(other) => Self { known: loss.known.max(other.saturating_sub(kept)), ..loss },
            None => Self { has_unknown: true, ..loss },
        })
    }

    /// Returns the smallest loss that includes both.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        let has_unknown = self.has_unknown || other.has_unknown;
        Self { known: self.known.max(other.known), has_unknown }
    }
}

impl Display for Loss {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match (self.known, self.has_unknown) {
            (known, false) => write!(formatter, "{known}"),
            (0, true) => formatter.write_str("unknown"),
            (known, true) => write!(formatter, "{known}+unknown"),
        }
    }
}

impl FromStr for Loss {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        if word == "unknown" {
            return Ok(Self::UNKNOWN);
        }
        let number = word.strip_suffix("+unknown");
        let digits = number.unwrap_or(word);
        // `decimal` stops at 2^63 - 1, and a height may be any u64.
        let known = decimal(digits).or_else(|| digits.parse().ok().filter(|n| *n > u64::MAX / 2));
        known
            .map(|known| Self { known, has_unknown: number.is_some() })
            .ok_or_else(|| UnknownWord::new("loss", word))
    }
}

/// The loss that the voters of a proposal accept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum AcceptedLoss {
    /// At most this loss.
    #[display("{_0}")]
    UpTo(Loss),
    /// `any`: no limit.
    #[display("any")]
    Any,
}

impl AcceptedLoss {
    /// Reads what the text of a proposal says. Without the parameter it accepts nothing, except that a
    /// declaration gives up the unknown tail of the members that it names. An unreadable or repeated
    /// parameter accepts nothing.
    ///
    /// A charter may allow more, so a measured loss is judged by
    /// [`Charter::accepted_loss`](crate::charter::Charter::accepted_loss).
    pub fn of(proposal: &Proposal) -> Self {
        Self::among(&proposal.param)
    }

    /// Reads it from the parameters of a proposal, like [`Self::of`].
    pub fn among(params: &[Param]) -> Self {
        let mut stated = params.iter().filter(|param| param.key.as_str() == ACCEPT_LOSS_PARAM);
        let Some(param) = stated.next() else {
            let declares = params.iter().any(|param| param.key.as_str() == "survivor");
            return Self::UpTo(if declares { Loss::UNKNOWN } else { Loss::NONE });
        };
        let is_single = param.extra.is_none() && stated.next().is_none();
        param.value.as_str().parse().ok().filter(|_| is_single).unwrap_or(Self::UpTo(Loss::NONE))
    }

    /// Parses the value of `--accept-loss`. Unrelated data may replace everything, so `unrelated`
    /// sets no limit. A voted text spells that `any`, under every rules version.
    pub fn parse_option(word: &str) -> Result<Self, &'static str> {
        if word == UNRELATED {
            return Ok(Self::Any);
        }
        word.parse().map_err(|_| "expected a number, unknown, NUMBER+unknown, unrelated or any")
    }

    /// Returns whether `loss` stays within it.
    pub fn covers(self, loss: Loss) -> bool {
        match self {
            Self::UpTo(limit) => limit.or(loss) == limit,
            Self::Any => true,
        }
    }
}

impl FromStr for AcceptedLoss {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        if word == "any" { Ok(Self::Any) } else { word.parse().map(Self::UpTo) }
    }
}
