//! Pauses of automation, each held by the operators who signed it.
//!
//! A `running` statement by one operator lifts only that operator's pause. Signed by two or more,
//! it lifts every pause of its scope. No operator can therefore lift another's pause by accident,
//! and an absent operator cannot block automation forever.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::KeyName;
use crate::log_time::LogTime;
use crate::operator_statement::{Automation, Pause, Scope};
use crate::shared::Shared;

/// The number of operators needed to lift the pauses of others.
const LIFT_OTHERS: usize = 2;

/// The pauses not yet lifted: for each operator and scope, the newest.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Pauses {
    held: Shared<BTreeMap<(Scope, KeyName), Pause>>,
}

impl Pauses {
    /// Applies a statement that `signers` signed.
    pub(crate) fn take(&mut self, statement: &Pause, signers: &BTreeSet<KeyName>) {
        let scope = &statement.cluster;
        match statement.automation {
            Automation::Paused => {
                for name in signers {
                    self.held.insert((scope.clone(), name.clone()), statement.clone());
                }
            }
            // A pause of all goes on where one cluster's is lifted.
            Automation::Running => {
                let all = signers.len() >= LIFT_OTHERS;
                self.held.keep(|(of, name), _| of != scope || !(all || signers.contains(name)));
            }
        }
    }

    /// Returns the pauses in force at `at`, each once.
    pub(crate) fn in_force(&self, at: LogTime) -> impl Iterator<Item = &Pause> {
        let first = |(key, pause): &(&(Scope, KeyName), &Pause)| {
            self.held.range(..*key).all(|(_, earlier)| earlier != *pause)
        };
        self.held
            .iter()
            .filter(move |(_, pause)| is_in_force(pause, at))
            .filter(first)
            .map(|(_, pause)| pause)
    }

    /// Returns the operators who hold a pause of this scope at `at`.
    pub(crate) fn holders<'a>(
        &'a self,
        scope: &'a Scope,
        at: LogTime,
    ) -> impl Iterator<Item = &'a KeyName> {
        let held = self.held.iter().filter(move |((of, _), _)| of == scope);
        held.filter(move |(_, pause)| is_in_force(pause, at)).map(|((_, name), _)| name)
    }

    /// Returns the operators who have neither lifted nor replaced this pause.
    pub(crate) fn holders_of<'a>(&'a self, pause: &'a Pause) -> impl Iterator<Item = &'a KeyName> {
        let held = self.held.iter().filter(move |(_, of)| *of == pause);
        held.map(|((_, name), _)| name)
    }

    /// Drops expired pauses.
    pub(crate) fn forget(&mut self, now: LogTime) {
        self.held.keep(|_, pause| is_in_force(pause, now));
    }
}

fn is_in_force(pause: &Pause, at: LogTime) -> bool {
    pause.until.is_none_or(|until| at < until)
}
