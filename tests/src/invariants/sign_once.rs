//! **sign-once**: no coordinator signs two roots at one size, and no validator two verdicts on one proposal.

use std::collections::BTreeMap;

use super::{Event, Guarantee};

#[derive(Debug, Default)]
pub(super) struct SignOnce {
    heads: BTreeMap<(u64, u64), String>,
    answers: BTreeMap<(String, String), String>,
}

impl Guarantee for SignOnce {
    fn name(&self) -> &'static str {
        "sign-once"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Signed { coordinator, size, root } => {
                let before =
                    self.heads.entry((*coordinator, *size)).or_insert_with(|| root.clone());
                if before == root {
                    return Ok(());
                }
                Err(format!("coordinator {coordinator} signed two roots at size {size}"))
            }
            Event::Answered { validator, question, text } => {
                let key = ((*validator).to_owned(), question.clone());
                let before = self.answers.entry(key).or_insert_with(|| (*text).to_owned());
                if before == text {
                    return Ok(());
                }
                Err(format!("{validator} signed two answers to {question}"))
            }
            _ => Ok(()),
        }
    }
}
