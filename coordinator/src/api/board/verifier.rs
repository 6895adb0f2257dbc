//! Verifies the log on the operator's host, and compares each shown decision with it.
//!
//! Only `quorate board` has a verifier. A coordinator's own pages would prove nothing about it.

use std::{sync::Arc, time::Duration};

use quorate_attest::{charter::Charter, head::CosignedHead, merkle::leaf_hash};
use quorate_client::{Error, ErrorKind, verifier::VerifiedLog};
use quorate_platform::task;
use quorate_proto::{client::Client, pb::v1 as pb};
use tokio::sync::{Mutex, watch};

/// How long a page waits for new entries to be verified. A long log takes more, and a later update
/// of the page shows the result.
const WAIT: Duration = Duration::from_millis(500);

/// The result of this host's verification of one decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Finding {
    /// The board has no verifier.
    Unverified,
    /// No certified head covers the decision yet.
    Uncertified,
    /// The verification has not reached the decision, for this reason if it is held up.
    Checking(Option<String>),
    Verified,
    /// The verified log cancels or refuses the decision.
    Voided,
    Invalid(String),
}

/// The log as far as it leads back to the pinned charter.
pub(super) struct Verifier {
    /// The id of that charter.
    pub(super) pin: String,
    client: Client,
    state: watch::Sender<State>,
    /// Held while entries are fetched and validated.
    busy: Arc<Mutex<()>>,
}

struct State {
    log: VerifiedLog,
    /// The reason why the newest head was not adopted.
    failure: Option<Failure>,
}

enum Failure {
    Invalid(String),
    Unavailable(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        if error.kind() == ErrorKind::Unverified {
            Self::Invalid(error.to_string())
        } else {
            Self::Unavailable(error.to_string())
        }
    }
}

impl Verifier {
    pub(super) fn new(pinned: Charter, client: Client) -> Self {
        let pin = pinned.id().to_string();
        let state = watch::Sender::new(State { log: VerifiedLog::new(pinned), failure: None });
        Self { pin, client, state, busy: Arc::default() }
    }

    /// Starts to verify the log up to `head`, and waits a moment for that.
    pub(super) async fn follow(self: &Arc<Self>, head: &pb::Head) {
        if let Ok(busy) = Arc::clone(&self.busy).try_lock_owned() {
            let (verifier, note) = (Arc::clone(self), head.note.clone());
            task::spawn(async move {
                let extended = verifier.extend(&note).await;
                verifier.state.send_modify(|state| state.note(extended));
                drop(busy);
            });
        }
        tokio::time::timeout(WAIT, self.busy.lock()).await.ok();
    }

    /// Returns whether the verified log has grown.
    async fn extend(&self, note: &[u8]) -> Result<bool, Failure> {
        let head = CosignedHead::parse(note)
            .map_err(|why| Failure::Invalid(format!("the log's head is invalid: {why}")))?;
        if self.state.borrow().log.is_forked_by(&head) {
            return Err(Failure::Invalid(
                "it has another root than before, at the same size".into(),
            ));
        }
        let begun = self.state.borrow().log.extension(head);
        let Some(extension) = begun else { return Ok(false) };
        let extension = extension.fetch(&self.client).await?;
        let now = quorate_client::verifier::now()?;
        let mut committed = Ok(());
        self.state.send_modify(|state| committed = state.log.commit(extension, now));
        committed?;
        Ok(true)
    }

    /// Returns the reason why the log that the coordinator serves does not verify.
    pub(super) fn invalid(&self) -> Option<String> {
        match &self.state.borrow().failure {
            Some(Failure::Invalid(why)) => Some(why.clone()),
            Some(Failure::Unavailable(_)) | None => None,
        }
    }

    /// Compares a certified decision, as a coordinator reports it, with the verified log.
    pub(super) fn check(&self, shown: &pb::Decision) -> Finding {
        self.state.borrow().check(shown)
    }
}

impl State {
    /// Records an attempt to extend the log. Only a longer log that verifies ends an alarm, so that a
    /// coordinator cannot erase one by showing an older head, or by falling silent.
    fn note(&mut self, extended: Result<bool, Failure>) {
        let is_alarmed = matches!(self.failure, Some(Failure::Invalid(_)));
        if !is_alarmed || matches!(extended, Ok(true) | Err(Failure::Invalid(_))) {
            self.failure = extended.err();
        }
    }

    fn check(&self, shown: &pb::Decision) -> Finding {
        let Some(signed) = self.log.decision(&shown.cluster, shown.number) else {
            return match &self.failure {
                Some(Failure::Invalid(why)) => Finding::Invalid(why.clone()),
                _ if shown.leaf_index < self.log.size() => {
                    Finding::Invalid("the verified log does not contain it".to_owned())
                }
                Some(Failure::Unavailable(why)) => Finding::Checking(Some(why.clone())),
                None => Finding::Checking(None),
            };
        };
        let facts = [
            ("entry", signed.index.to_string(), &shown.leaf_index.to_string()),
            ("token", signed.token.to_string(), &shown.token),
            ("kind", signed.kind.to_string(), &shown.kind),
            ("target", signed.target.to_string(), &shown.target),
        ];
        if let Some((name, signed, _)) = facts.iter().find(|(_, signed, shown)| signed != *shown) {
            return Finding::Invalid(format!("the signed {name} is {signed}"));
        }
        // A page that shows the votes or the reason takes them from the leaf.
        if !shown.leaf.is_empty() && leaf_hash(&shown.leaf) != signed.hash {
            return Finding::Invalid("the verified log has another text".to_owned());
        }
        if signed.is_void { Finding::Voided } else { Finding::Verified }
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::remediation::Kind;
    use quorate_world::World;

    use super::*;

    #[test]
    fn only_a_decision_that_is_shown_as_it_was_signed_is_verified() {
        let mut world = World::new();
        let mut log = VerifiedLog::new(world.history.charter().clone());
        let proposal = world.proposal(Kind::Restart, "member:n1", &["n1"], &[]);
        world.decide(&proposal, None);
        let head = CosignedHead::parse(&world.head(2, world.now)).unwrap();
        let mut extension = log.extension(head).unwrap();
        world.leaves.iter().for_each(|leaf| extension.push(leaf).unwrap());
        log.commit(extension, world.now).unwrap();
        let mut state = State { log, failure: None };

        let shown = pb::Decision {
            leaf_index: 1,
            cluster: proposal.cluster.to_string(),
            number: 1,
            token: "1.1".to_owned(),
            kind: "restart".to_owned(),
            target: "member:n1".to_owned(),
            leaf: world.leaves[1].clone(),
            ..Default::default()
        };
        assert_eq!(state.check(&shown), Finding::Verified);
        let forgeries: [fn(&mut pb::Decision); 7] = [
            |it| it.leaf_index = 0,
            |it| it.cluster.push('x'),
            |it| it.number = 2,
            |it| it.token = "2.1".to_owned(),
            |it| it.kind = "halt".to_owned(),
            |it| it.target = "member:n2".to_owned(),
            |it| it.leaf[40] ^= 1,
        ];
        for forge in forgeries {
            let mut forged = shown.clone();
            forge(&mut forged);
            assert!(matches!(state.check(&forged), Finding::Invalid(_)), "{forged:?}");
        }

        let later = pb::Decision { leaf_index: 3, number: 2, ..shown.clone() };
        assert_eq!(state.check(&later), Finding::Checking(None));
        let mut forked = CosignedHead::parse(&world.head(2, world.now)).unwrap();
        assert!(!state.log.is_forked_by(&forked));
        forked.checkpoint.root = leaf_hash(b"another log");
        assert!(state.log.is_forked_by(&forked));
        state.note(Err(Failure::Invalid("a fork".to_owned())));
        state.note(Ok(false));
        state.note(Err(Failure::Unavailable("no answer".to_owned())));
        assert_eq!(state.check(&later), Finding::Invalid("a fork".to_owned()));
        assert_eq!(state.check(&shown), Finding::Verified);
    }
}
