//! Keeps calls away from configured coordinators that the charter does not list.

use std::sync::atomic::Ordering;

use super::{Attempts, CallError, Client, Route};

impl Client {
    /// Restricts this client and its clones to the coordinators for which `is_listed` holds, until
    /// the next call of this method.
    pub fn restrict(&self, is_listed: impl Fn(u64) -> bool) {
        for node in self.nodes.iter() {
            node.excluded.store(!is_listed(node.endpoint.id), Ordering::Relaxed);
        }
    }

    /// Returns the ids of the coordinators that [`restrict`](Self::restrict) has not excluded.
    pub fn listed(&self) -> impl Iterator<Item = u64> {
        let listed = self.nodes.iter().filter(|node| !node.excluded.load(Ordering::Relaxed));
        listed.map(|node| node.endpoint.id)
    }

    /// Returns the first position from `at` on that `route` allows and that is not excluded.
    pub(super) fn next_listed(&self, at: usize, route: Route) -> Option<usize> {
        let all = self.nodes.len();
        let count = if matches!(route, Route::Only(_)) { 1 } else { all };
        let mut positions = (at..at + count).map(|at| at % all);
        positions.find(|at| !self.nodes[*at].excluded.load(Ordering::Relaxed))
    }

    /// Builds the error of a call that has no coordinator left; `at` was to be asked next.
    pub(super) fn none_listed(
        &self,
        at: usize,
        mut attempts: Attempts,
        in_doubt: Option<&str>,
    ) -> CallError {
        let why = "it is not in the charter; configure the current coordinators".to_owned();
        attempts.note(&self.nodes[at].endpoint, why, false);
        match in_doubt {
            Some(id) => CallError::OutcomeUnknown { request_id: id.to_owned(), attempts },
            None => CallError::Unreachable { attempts },
        }
    }
}
