//! The problems of a reading on which programs act.
//!
//! A signed note has only a text for its problem. These begin with fixed sentences, which stored notes
//! hold too.

/// A problem that a signed reading states. `Display` writes its sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{}", self.sentence())]
pub enum ReadingProblem {
    /// The member has stopped, and its disk is not read yet. A reader that may write awaits a request.
    Pending,
    /// The member has stopped, and reading the disk failed. The cause follows.
    Unreadable,
    /// The member has stopped, and its disk is empty although it held data.
    DataGone,
    /// The member runs, and waits to be added to its cluster. The next step follows.
    NotAdded,
    /// The member runs, but its start has discarded its data. The part and the next step follow.
    Emptied,
}

impl ReadingProblem {
    /// Returns the problem that `text` states, or `None` for any other text.
    pub fn decode(text: &str) -> Option<Self> {
        let all = [Self::Pending, Self::Unreadable, Self::DataGone, Self::NotAdded, Self::Emptied];
        all.into_iter().find(|problem| match problem {
            Self::Unreadable | Self::NotAdded | Self::Emptied => {
                text.starts_with(problem.sentence())
            }
            Self::Pending | Self::DataGone => text == problem.sentence(),
        })
    }

    const fn sentence(self) -> &'static str {
        match self {
            Self::Pending => "it is stopped, and its disk is being read",
            Self::Unreadable => "it is stopped, and its disk cannot be read",
            Self::DataGone => "its data is gone; check that its volume is mounted",
            Self::NotAdded => "it has not been added",
            Self::Emptied => "a restart has emptied",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReadingProblem::{self, DataGone, Emptied, NotAdded, Pending, Unreadable};

    #[test]
    fn the_sentences_of_stored_notes_are_decoded() {
        for (problem, text, has_details) in [
            (Pending, "it is stopped, and its disk is being read", false),
            (Unreadable, "it is stopped, and its disk cannot be read", true),
            (DataGone, "its data is gone; check that its volume is mounted", false),
            (NotAdded, "it has not been added", true),
            (Emptied, "a restart has emptied", true),
        ] {
            assert_eq!(
                (problem.to_string(), ReadingProblem::decode(text)),
                (text.into(), Some(problem))
            );
            let detailed = ReadingProblem::decode(&format!("{text}: more"));
            assert_eq!(detailed, has_details.then_some(problem));
        }
        assert_eq!(ReadingProblem::decode("it is stopped"), None);
    }
}
