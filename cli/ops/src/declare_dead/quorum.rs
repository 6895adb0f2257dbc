//! Whether the coordinators have a quorum.

use std::time::Duration;

use quorate_coordinator::app::suspended::IS_SUSPENDED;
use quorate_proto::client::{Attempt, CallError};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{Consistency, GetStatusRequest, GetStatusResponse};

use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::session::Session;

/// The time that each coordinator gets to give its own view.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The operating system's words for a full disk. A failed call keeps its cause only as text.
const NO_SPACE: &str = "No space left on device";

/// The coordinators' answers.
#[derive(Debug)]
pub struct Quorum {
    /// The own views of those that answer. A suspended coordinator does not.
    pub answers: Vec<GetStatusResponse>,
    /// The refusal of a read that needs a quorum, or `None` if they have one.
    pub refusal: Option<Failure>,
}

impl Quorum {
    /// Asks each coordinator, and then all of them as a quorum. If none answers, that call gets its whole
    /// timeout.
    ///
    /// # Errors
    /// They refuse the caller, or only full disks keep them from a quorum.
    pub(crate) async fn ask(session: &Session) -> Result<Self, Failure> {
        tokio::select! {
            asked = Box::pin(Self::ask_all(session)) => asked,
            Some(lost) = Box::pin(Self::ask_survivors(session)) => Ok(lost),
        }
    }

    /// Finds a lost quorum without waiting for the lost hosts, if the roll call shows it.
    async fn ask_survivors(session: &Session) -> Option<Self> {
        let lost = session.client.lost_quorum().await?;
        let mut answers = Vec::new();
        // A suspended coordinator has no view of its own.
        let is_running = |it: &&Attempt| it.answered && !it.why.contains(IS_SUSPENDED);
        for survivor in lost.0.iter().filter(is_running) {
            answers.push(session.client.status_of(survivor.id, false).await.ok()?);
        }
        let refusal = Failure::from(CallError::Unreachable { attempts: lost });
        Some(Self { answers, refusal: Some(refusal) }).filter(Self::is_minority)
    }

    async fn ask_all(session: &Session) -> Result<Self, Failure> {
        let each = session.client.clone().with_deadline(ANSWER_WITHIN);
        let answers = each.status_everywhere().await;
        Self::check_disks(&answers)?;
        let answers = answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect();
        let mut quorum = Self { answers, refusal: None };
        // Too few coordinators elect no leader, however long the call waits.
        let is_plain = quorum.is_minority() && !quorum.answers.is_empty();
        let client = if is_plain { &each } else { &session.client };
        let request =
            GetStatusRequest { consistency: Consistency::Linearizable.into(), with_hashes: false };
        match client.get_status(request).await.map_err(Failure::from) {
            Ok(_) => {}
            Err(failure) if failure.kind == Exit::NoQuorum => quorum.refusal = Some(failure),
            Err(failure) => return Err(failure),
        }
        Ok(quorum)
    }

    /// Fails if the coordinators' own `answers` show that free space would restore their quorum.
    pub fn check_disks(
        answers: &[(u64, Result<GetStatusResponse, CallError>)],
    ) -> Result<(), Failure> {
        let full = answers
            .iter()
            .filter(|(_, it)| it.as_ref().is_err_and(|why| why.to_string().contains(NO_SPACE)));
        let full = Vec::from_iter(full.map(|(id, _)| id.to_string()));
        let working = answers.iter().filter(|(_, answer)| answer.is_ok()).count();
        if 2 * working > answers.len() || 2 * (working + full.len()) <= answers.len() {
            return Ok(());
        }
        let message = format!(
            "the coordinators have no quorum, because these have a full disk: {}",
            full.join(", ")
        );
        Err(Failure::known(ErrorCode::NoQuorum, message).help(
            "free space on their hosts, but delete no file of a coordinator or a member. Each then \
             exits, and works again once you or its service manager have started it",
        ))
    }

    /// Returns whether too few coordinators answer to elect a leader.
    pub(crate) fn is_minority(&self) -> bool {
        self.answers.iter().all(|status| 2 * self.answers.len() <= status.coordinators as usize)
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::client::{AttemptCause, Attempts};

    use super::*;

    #[test]
    fn full_disks_are_named_only_if_free_space_would_restore_the_quorum() {
        let answer = |why: &str| {
            let attempt = Attempt {
                id: 1,
                address: String::new(),
                why: why.to_owned(),
                cause: AttemptCause::Other(why.to_owned()),
                answered: true,
            };
            let error = CallError::Unreachable { attempts: Attempts(vec![attempt]) };
            (1, why.is_empty().then(GetStatusResponse::default).ok_or(error))
        };
        for (causes, is_named) in [
            ([NO_SPACE; 3], true),
            (["", NO_SPACE, "no route"], true),
            (["", "", NO_SPACE], false),
            ([NO_SPACE, "no route", "no route"], false),
        ] {
            assert_eq!(Quorum::check_disks(&causes.map(answer)).is_err(), is_named, "{causes:?}");
        }
    }
}
