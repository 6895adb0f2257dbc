//! Whether the coordinators have a quorum.

use std::time::Duration;

use quorate_proto::pb::v1::{Consistency, GetStatusRequest, GetStatusResponse};

use crate::failure::{Failure, FailureKind};
use crate::session::Session;

/// The time that each coordinator gets to give its own view.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The coordinators' answers.
#[derive(Debug)]
#[non_exhaustive]
pub struct Quorum {
    /// The own views of those that answer. A suspended coordinator does not.
    pub answers: Vec<GetStatusResponse>,
    /// The refusal of a read that needs a quorum, or `None` if they have one.
    pub refusal: Option<Failure>,
}

impl Quorum {
    /// Asks each coordinator, and then all of them as a quorum. If none answers, that call gets its whole
    /// timeout unless the silence `is_expected`.
    ///
    /// # Errors
    /// They refuse the caller.
    pub async fn ask(session: &Session, is_expected: bool) -> Result<Self, Failure> {
        let each = session.client.clone().with_deadline(ANSWER_WITHIN);
        let answers = each.status_everywhere().await;
        let answers = answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect();
        let mut quorum = Self { answers, refusal: None };
        // Too few coordinators elect no leader, however long the call waits.
        let is_plain = quorum.is_minority() && (is_expected || !quorum.answers.is_empty());
        let client = if is_plain { &each } else { &session.client };
        let request =
            GetStatusRequest { consistency: Consistency::Linearizable.into(), with_hashes: false };
        match client.get_status(request).await.map_err(Failure::from) {
            Ok(_) => {}
            Err(failure) if failure.kind == FailureKind::NoQuorum => quorum.refusal = Some(failure),
            Err(failure) => return Err(failure),
        }
        Ok(quorum)
    }

    /// Returns whether too few coordinators answer to elect a leader.
    pub fn is_minority(&self) -> bool {
        self.answers.iter().all(|status| 2 * self.answers.len() <= status.coordinators as usize)
    }
}
