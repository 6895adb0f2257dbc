//! The permission to start as a single-node cluster ("alone"), which the agent that executes a
//! declaration passes to its member's gate (*one-survivor*).
//!
//! ```text
//! idle ── the executor has fsynced `started` ──► armed ── an adapter offers ──► offered
//!   ▲                                              ▲                               │ a gate takes it:
//!   │                                              └─ dropped, or its time is over ┤ journalled, then
//!   └──────────── the execution is over ◄── taken ◄────────────────────────────────┘ answered
//! ```
//!
//! An armed permission can also be forgone; the member then starts normally.
//!
//! The permission is in memory only. A crash loses it, and the journal's `started` prevents a
//! second one. Only the executor arms it, so an adapter cannot permit a start by itself.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_attest::number::FencingToken;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;

/// The declaration that an agent is executing, after its confirmed claim and durable `started`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carried {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The token of the decision.
    pub token: FencingToken,
    /// Its certificate, which the gate verifies again by itself.
    pub certificate: Vec<u8>,
}

/// The reason why no permission can be offered. The member must not start alone.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum NotOffered {
    #[error("decision {token} is not a declaration that this agent executes for its own member")]
    NotCarried {
        /// The token that was named.
        token: FencingToken,
    },
    /// One permission is offered or was taken under this decision.
    #[error("the permission of decision {token} to start alone was already given")]
    Given { token: FencingToken },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Armed(Arc<Carried>),
    Offered(Arc<Carried>, Instant),
    Taken(Arc<Carried>),
    Forgone(Arc<Carried>),
}

impl State {
    fn carried(&self) -> Option<&Arc<Carried>> {
        match self {
            Self::Idle => None,
            Self::Armed(carried)
            | Self::Offered(carried, _)
            | Self::Taken(carried)
            | Self::Forgone(carried) => Some(carried),
        }
    }
}

/// The state of the single-node start permission, as the member's gate sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PermitState {
    /// No declaration is running, or its permission was taken or forgone, so a start is an ordinary one.
    Nothing,
    /// A declaration is being executed and has not offered its permission: nothing may start.
    Reserved(Arc<Carried>),
    /// The permission may be taken.
    Offered(Arc<Carried>),
}

/// The one permission of an agent. Cheap to clone: executor, adapters and gatekeeper share it.
#[derive(Debug, Clone, Default)]
pub struct Permits(Arc<watch::Sender<State>>);

impl Permits {
    /// Allows adapters to offer one permission under this decision, while the guard lives.
    ///
    /// Only the executor calls it, after it has fsynced `started`.
    pub fn arm(&self, carried: Carried) -> Armed {
        let _before = self.0.send_replace(State::Armed(Arc::new(carried)));
        Armed(self.clone())
    }

    /// Offers the permission to start alone, to whichever gate of this member asks within `within`.
    /// It is taken once; dropping the [`Permission`] withdraws it.
    ///
    /// # Errors
    /// [`NotOffered`] unless the executor is executing this decision, or if it was given before.
    pub fn offer(&self, token: FencingToken, within: Duration) -> Result<Permission, NotOffered> {
        let until = Instant::now() + within;
        self.leave_armed(token, |carried| State::Offered(carried, until))?;
        Ok(Permission { permits: self.clone(), token })
    }

    /// Gives up the permission before it is offered. The member can no longer start alone under
    /// this decision, and may start normally while the execution continues.
    ///
    /// # Errors
    /// [`NotOffered`] as for [`Self::offer`].
    pub(crate) fn forgo(&self, token: FencingToken) -> Result<(), NotOffered> {
        self.leave_armed(token, State::Forgone)
    }

    fn leave_armed(
        &self,
        token: FencingToken,
        next: impl FnOnce(Arc<Carried>) -> State,
    ) -> Result<(), NotOffered> {
        let mut left = Err(NotOffered::NotCarried { token });
        self.0.send_if_modified(|state| {
            let Some(carried) = state.carried().filter(|carried| carried.token == token) else {
                return false;
            };
            if !matches!(state, State::Armed(_)) {
                left = Err(NotOffered::Given { token });
                return false;
            }
            *state = next(Arc::clone(carried));
            left = Ok(());
            true
        });
        left
    }

    /// Returns the certificate of the declaration that is being executed. It permits nothing by itself.
    #[must_use]
    pub fn certificate(&self) -> Option<Vec<u8>> {
        self.0.borrow().carried().map(|carried| carried.certificate.clone())
    }

    /// Returns the current state.
    pub(crate) fn pending(&self) -> PermitState {
        match &*self.0.borrow() {
            State::Idle | State::Taken(_) | State::Forgone(_) => PermitState::Nothing,
            State::Offered(carried, until) if Instant::now() < *until => {
                PermitState::Offered(Arc::clone(carried))
            }
            State::Armed(carried) | State::Offered(carried, _) => {
                PermitState::Reserved(Arc::clone(carried))
            }
        }
    }

    /// Takes the permission of `token`. The caller must journal it before responding. It is gone even if the caller
    /// fails.
    pub fn take(&self, token: FencingToken) -> Option<Arc<Carried>> {
        let mut taken = None;
        self.0.send_if_modified(|state| {
            let State::Offered(carried, until) = state else { return false };
            if carried.token != token || Instant::now() >= *until {
                return false;
            }
            let carried = Arc::clone(carried);
            *state = State::Taken(Arc::clone(&carried));
            taken = Some(carried);
            true
        });
        taken
    }
}

/// An adapter's handle to [`Permits`]: it can offer or forgo the permission, but not arm or take it.
#[derive(Debug, Clone)]
pub(crate) struct PermitOffers(Permits);

impl PermitOffers {
    pub(crate) fn new(permits: Permits) -> Self {
        Self(permits)
    }

    /// See [`Permits::offer`].
    pub(crate) fn offer(
        &self,
        token: FencingToken,
        within: Duration,
    ) -> Result<Permission, NotOffered> {
        self.0.offer(token, within)
    }

    /// See [`Permits::forgo`].
    pub(crate) fn forgo(&self, token: FencingToken) -> Result<(), NotOffered> {
        self.0.forgo(token)
    }

    /// Returns whether a gate has taken the permission of the declaration that is being executed.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(*self.0.0.borrow(), State::Taken(_))
    }

    /// Returns whether that permission was given up.
    pub(crate) fn is_forgone(&self) -> bool {
        matches!(*self.0.0.borrow(), State::Forgone(_))
    }
}

/// A guard that keeps the permission armed until the execution ends.
#[derive(Debug)]
#[must_use = "dropping it disarms the permission"]
pub struct Armed(Permits);

impl Drop for Armed {
    fn drop(&mut self) {
        let _before = self.0.0.send_replace(State::Idle);
    }
}

/// An offered permission. Dropping it withdraws it, unless a gate has taken it.
#[derive(Debug)]
#[must_use = "dropping it withdraws the permission"]
pub struct Permission {
    permits: Permits,
    token: FencingToken,
}

impl Permission {
    /// Returns whether a gate has taken it, in which case the member may have started alone. True
    /// from before the gate is answered. False is final once the permission is dropped or expired.
    #[must_use]
    pub fn was_taken(&self) -> bool {
        match &*self.permits.0.borrow() {
            State::Taken(carried) => carried.token == self.token,
            State::Idle | State::Armed(_) | State::Offered(..) | State::Forgone(_) => false,
        }
    }

    /// Withdraws it, and returns whether it had been taken. The result is final.
    #[must_use]
    pub fn withdraw(self) -> bool {
        self.retract();
        self.was_taken()
    }

    fn retract(&self) {
        self.permits.0.send_if_modified(|state| {
            let State::Offered(carried, _) = state else { return false };
            if carried.token != self.token {
                return false;
            }
            *state = State::Armed(Arc::clone(carried));
            true
        });
    }
}

impl Drop for Permission {
    fn drop(&mut self) {
        self.retract();
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::number::{DecisionNumber, Incarnation};

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn token(number: u64) -> FencingToken {
        let number = DecisionNumber::new(number).unwrap();
        FencingToken { incarnation: Incarnation::MIN, number }
    }

    fn carried(number: u64) -> Carried {
        let cluster = "demo".parse().unwrap();
        Carried { cluster, token: token(number), certificate: vec![1] }
    }

    #[test]
    fn no_permit_is_offered_unless_its_decision_is_executing() {
        let permits = Permits::default();
        let refused = permits.offer(token(1), LONG).unwrap_err();
        assert_eq!(refused, NotOffered::NotCarried { token: token(1) });
        let armed = permits.arm(carried(1));
        assert!(permits.offer(token(2), LONG).is_err());
        assert_eq!(permits.pending(), PermitState::Reserved(Arc::new(carried(1))));
        drop(armed);
        assert!(permits.offer(token(1), LONG).is_err());
        assert_eq!(permits.pending(), PermitState::Nothing);
    }

    #[test]
    fn a_permit_is_taken_once_and_never_offered_again() {
        let permits = Permits::default();
        let _armed = permits.arm(carried(1));
        let permission = permits.offer(token(1), LONG).unwrap();
        assert_eq!(
            permits.offer(token(1), LONG).unwrap_err(),
            NotOffered::Given { token: token(1) }
        );
        assert!(permits.take(token(2)).is_none() && !permission.was_taken());
        assert!(permits.take(token(1)).is_some());
        assert!(permits.take(token(1)).is_none());
        assert!(permission.withdraw(), "what was taken stays taken");
        assert!(permits.offer(token(1), LONG).is_err());
    }

    #[test]
    fn a_withdrawn_permit_cannot_be_taken_but_may_be_offered_again() {
        let permits = Permits::default();
        let _armed = permits.arm(carried(1));
        let permission = permits.offer(token(1), LONG).unwrap();
        assert!(!permission.withdraw());
        assert!(permits.take(token(1)).is_none());
        let again = permits.offer(token(1), LONG).unwrap();
        assert!(permits.take(token(1)).is_some() && again.was_taken());
    }

    #[test]
    fn a_forgone_permit_reserves_nothing_and_is_never_offered_again() {
        let permits = Permits::default();
        assert!(permits.forgo(token(1)).is_err(), "nothing is carried out");
        let _armed = permits.arm(carried(1));
        assert_eq!(permits.pending(), PermitState::Reserved(Arc::new(carried(1))));
        assert_eq!(
            permits.forgo(token(2)).unwrap_err(),
            NotOffered::NotCarried { token: token(2) }
        );
        permits.forgo(token(1)).unwrap();
        assert_eq!(permits.pending(), PermitState::Nothing);
        assert!(permits.take(token(1)).is_none());
        assert_eq!(
            permits.offer(token(1), LONG).unwrap_err(),
            NotOffered::Given { token: token(1) }
        );
    }

    #[test]
    fn an_offered_permit_expires() {
        let permits = Permits::default();
        let _armed = permits.arm(carried(1));
        let permission = permits.offer(token(1), Duration::ZERO).unwrap();
        assert!(permits.take(token(1)).is_none() && !permission.was_taken());
        assert_eq!(permits.pending(), PermitState::Reserved(Arc::new(carried(1))));
    }
}
