//! How far the part of a loss that cannot be counted may reach.

use std::str::FromStr;

use crate::charter::Charter;
use crate::log_time::{LogTime, Span};
use crate::loss::{AcceptedLoss, Loss, UNRELATED};
use crate::mutant;
use crate::proposal::Param;
use crate::text::UnknownWord;

/// The parameter that states the accepted [`Extent`] in the voted text.
pub const EXTENT_PARAM: &str = "loss-extent";
/// The name of the preflight check whose fact is the measured [`Extent`].
pub const EXTENT_CHECK: &str = "loss-extent";
/// The name of the preflight check that fails if the text does not accept the measured [`Extent`].
pub const ACCEPTED_EXTENT_CHECK: &str = "accepted-extent";

/// Coordinators hear an agent at different times, so a later preflight may find an earlier moment.
const MARGIN: Span = Span::from_secs(15);

/// The writes that the unknown part of a [`Loss`] may include.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Extent {
    /// `since:<time>`: the writes since this moment. The count covers all earlier ones.
    #[display("since:{_0}")]
    Since(LogTime),
    /// `unbounded`: writes of any age.
    #[display("unbounded")]
    Unbounded,
    /// `unrelated`: everything, because the kept and the discarded data have no history in common.
    #[display("{UNRELATED}")]
    Unrelated,
}

impl Extent {
    /// Returns the extent that a text with these parameters accepts. Only an [`AcceptedLoss::Any`]
    /// accepts unrelated data, and an unreadable or repeated parameter accepts no past moment.
    pub fn accepted(params: &[Param]) -> Self {
        let is_any = AcceptedLoss::among(params) == AcceptedLoss::Any;
        let widest = if is_any { Self::Unrelated } else { Self::Unbounded };
        let mut stated = params.iter().filter(|param| param.key.as_str() == EXTENT_PARAM);
        let Some(param) = stated.next() else { return widest };
        let is_single = param.extra.is_none() && stated.next().is_none();
        match param.value.as_str().parse().ok().filter(|_| is_single) {
            Some(Self::Unrelated) => widest,
            Some(extent) => extent,
            None => Self::Since(LogTime::MAX),
        }
    }

    /// Returns the parameter that names this measured extent in a text which accepts `accepted`.
    /// Before rules version 4 there is none, because an executor might ignore it.
    pub fn param(self, charter: &Charter, accepted: AcceptedLoss) -> Option<Param> {
        let is_open = matches!(accepted, AcceptedLoss::UpTo(limit) if limit.has_unknown);
        let (stated, applies) = match self {
            Self::Since(moment) => (Self::Since(moment.saturating_sub(MARGIN)), is_open),
            Self::Unbounded => (self, is_open),
            Self::Unrelated => (self, accepted == AcceptedLoss::Any),
        };
        format!("{EXTENT_PARAM} {stated}").parse().ok().filter(|_| applies && charter.is_v4())
    }

    /// Returns the smallest extent that includes both.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Unrelated, _) | (_, Self::Unrelated) => Self::Unrelated,
            (Self::Unbounded, _) | (_, Self::Unbounded) => Self::Unbounded,
            (Self::Since(one), Self::Since(other)) => Self::Since(one.min(other)),
        }
    }

    /// Returns whether `other` stays within it.
    pub fn covers(self, other: Self) -> bool {
        self.or(other) == self || mutant::is("any-extent-accepted")
    }

    /// Explains why a text with these parameters does not accept this extent, with the next step.
    pub fn refusal(self, params: &[Param]) -> Option<String> {
        let accepted = Self::accepted(params);
        let step = match self {
            Self::Unrelated => " with --accept-loss unrelated",
            Self::Since(_) | Self::Unbounded => "",
        };
        (!accepted.covers(self)).then(|| {
            format!(
                "the data loss would be {}, which the proposal does not accept; propose it again{step}",
                self.describe(Loss::UNKNOWN)
            )
        })
    }

    /// Describes `loss`, whose unknown part has this extent, in a few words.
    pub fn describe(self, loss: Loss) -> String {
        match (self, loss.known) {
            (Self::Unrelated, _) => format!("{self} (no history in common)"),
            _ if !loss.has_unknown => loss.to_string(),
            (Self::Unbounded, _) => format!("{loss} ({self})"),
            (Self::Since(moment), 0) => format!("{loss} (the writes since {})", moment.utc()),
            (Self::Since(moment), known) => {
                format!("{loss} ({known}, and the writes since {})", moment.utc())
            }
        }
    }
}

impl FromStr for Extent {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        let extent = match word {
            "unbounded" => Some(Self::Unbounded),
            UNRELATED => Some(Self::Unrelated),
            _ => word.strip_prefix("since:").and_then(|time| time.parse().ok()).map(Self::Since),
        };
        extent.ok_or_else(|| UnknownWord::new("extent", word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_accepts_unrelated_data_only_without_a_limit_and_no_earlier_moment_than_its_own() {
        for (text, found, is_accepted) in [
            ("work-ms 1", "unbounded", true),
            ("work-ms 1", "unrelated", false),
            ("accept-loss 900+unknown", "unrelated", false),
            ("accept-loss unknown,loss-extent unrelated", "unrelated", false),
            ("accept-loss unrelated", "unrelated", false),
            ("accept-loss any", "unrelated", true),
            ("accept-loss any,loss-extent unrelated", "unrelated", true),
            ("loss-extent since:1790000000000", "since:1790000000000", true),
            ("loss-extent since:1790000000001", "since:1790000000000", false),
            ("loss-extent since:1790000000000", "unbounded", false),
            ("loss-extent yesterday", "since:1790000000000", false),
        ] {
            let params: Vec<Param> = text.split(',').map(|it| it.parse().unwrap()).collect();
            let extent: Extent = found.parse().unwrap();
            assert_eq!(extent.to_string(), found);
            assert_eq!(extent.refusal(&params).is_none(), is_accepted, "{text}: {found}");
        }
    }
}
