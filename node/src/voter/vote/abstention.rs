//! The fact `abstains <proposal> <reason>`, by which an observer tells operators why it does not vote.

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::id::ProposalId;

/// The longest word of a fact.
const WORD_MAX: usize = 200;
/// Stands for a blank, which a word cannot hold.
const BLANK: char = '~';
/// Ends a reason that was too long.
const SHORTENED: &str = "...~(see~the~agent's~log)";

/// The encoding of an observer's reason for not voting. No rule reads it.
#[derive(Debug, Clone, Copy)]
pub struct Abstention;

impl Abstention {
    /// Returns the fact that gives `why` for `proposal`; none for an empty reason.
    #[must_use]
    pub fn fact(proposal: ProposalId, why: &str) -> Option<Fact> {
        FactKind::Abstains.fact(format!("{proposal} {}", word(why)))
    }

    /// Returns the fact `unable vote <reason>`: this agent cannot record any vote.
    pub(crate) fn unable(why: &str) -> Option<Fact> {
        FactKind::Unable.fact(format!("vote {}", word(why)))
    }

    /// Returns the reason in a fact's values, if the fact is about `proposal`.
    #[must_use]
    pub fn reason(values: &[String], proposal: &str) -> Option<String> {
        let [about, word] = values else { return None };
        let letter = |it: char| if it.is_ascii_graphic() && it != BLANK { it } else { ' ' };
        (about == proposal).then(|| word.chars().map(letter).collect())
    }
}

/// Encodes a reason as one word of a fact.
fn word(why: &str) -> String {
    let letter = |letter: char| if letter.is_ascii_graphic() { letter } else { BLANK };
    let mut word: String = why.chars().map(letter).collect();
    if word.len() > WORD_MAX {
        word.truncate(WORD_MAX - SHORTENED.len());
        word.push_str(SHORTENED);
    }
    word
}
