//! Pauses of automation, each held by the operators who signed it.
//!
//! A `running` statement by one operator lifts only that operator's pause. Signed by two or more,
//! it lifts every pause of its scope. No operator can therefore lift another's pause by accident,
//! and an absent operator cannot block automation forever.
//!
//! With parties, an operator lifts the pauses of its own party, and a quorum of parties lifts all. A
//! pause binds other parties only while f + 1 parties hold one (*consent*).

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{History, excludes};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName};
use crate::log_time::LogTime;
use crate::mutant;
use crate::operator_statement::{Automation, Pause, Scope};
use crate::proposal::Proposal;
use crate::shared::Shared;

/// The number of operators needed to lift the pauses of others.
const LIFT_OTHERS: u32 = 2;

/// The pauses not yet lifted: for each operator and scope, the newest.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Pauses {
    held: Shared<BTreeMap<(Scope, KeyName), Pause>>,
}

impl Pauses {
    /// Applies a statement that `signers` signed.
    pub(crate) fn take(
        &mut self,
        charter: &Charter,
        statement: &Pause,
        signers: &BTreeSet<KeyName>,
    ) {
        let scope = &statement.cluster;
        match statement.automation {
            Automation::Paused => {
                for name in signers {
                    self.held.insert((scope.clone(), name.clone()), statement.clone());
                }
            }
            // A pause of all goes on where one cluster's is lifted.
            Automation::Running => {
                let all = charter.has_enough_operators(signers, LIFT_OTHERS);
                let parties = charter.parties_of(signers);
                let is_own = |name: &KeyName| {
                    signers.contains(name)
                        || charter.party_of(name).is_some_and(|party| parties.contains(&party))
                };
                self.held.keep(|(of, name), _| of != scope || !(all || is_own(name)));
            }
        }
    }

    /// Ends the pauses of the keys that may not pause under the charter `next` (rules version 4).
    pub(crate) fn amend(&mut self, next: &Charter) {
        if next.is_v4() && !mutant::is("pause-outlasts-its-operator") {
            self.held.keep(|(_, name), _| next.has_full_rights(name));
        }
    }

    /// Lists the pauses that cover `cluster` at `at`, with their holders.
    fn covering(&self, cluster: &ClusterId, at: LogTime) -> Vec<(&KeyName, &Pause)> {
        let covers = |scope: &Scope| match scope {
            Scope::All => true,
            Scope::Cluster(paused) => paused == cluster,
        };
        let held = self.held.iter().filter(|((of, _), it)| covers(of) && is_in_force(it, at));
        held.map(|((_, name), pause)| (name, pause)).collect()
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

impl History {
    /// Returns the pause that stops a cluster at `at`: its own, or the one for all. With parties, there is
    /// one only while f + 1 parties hold a pause.
    pub fn paused(&self, cluster: &ClusterId, at: LogTime) -> Option<&Pause> {
        let held = self.pauses.covering(cluster, at);
        let (_, first) = *held.first()?;
        self.are_enough_to_pause(&held).then_some(first)
    }

    /// Lists the pauses that stop `proposal` at `at`, each once.
    ///
    /// With parties, those of the target's party count only if that party would also execute the action.
    pub fn pauses_of(&self, proposal: &Proposal, at: LogTime) -> Vec<&Pause> {
        let charter = self.charter();
        let (own, mut binding): (Vec<_>, Vec<_>) = self
            .pauses
            .covering(&proposal.cluster, at)
            .into_iter()
            .partition(|(name, _)| charter.has_parties() && excludes(charter, proposal, name));
        if !binding.is_empty() && !self.are_enough_to_pause(&binding) {
            binding.clear();
        }
        if !own.is_empty() && charter.owner_of_action(proposal).is_some() {
            binding.extend(own);
        }
        let mut pauses = Vec::new();
        for (_, pause) in binding {
            if !pauses.contains(&pause) {
                pauses.push(pause);
            }
        }
        pauses
    }

    fn are_enough_to_pause(&self, held: &[(&KeyName, &Pause)]) -> bool {
        let charter = self.charter();
        !charter.has_parties()
            || charter.count_operators(held.iter().map(|(name, _)| *name))
                >= charter.objectors_needed()
    }
}

fn is_in_force(pause: &Pause, at: LogTime) -> bool {
    pause.until.is_none_or(|until| at < until)
}
