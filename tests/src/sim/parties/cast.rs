//! The parties of one run: their keys, their charter, and which of them are Byzantine.
//!
//! Party `p` is called `p<p>`. It owns coordinator `p`, the operator `o<p>`, and the member `n<p>` with
//! its agent.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::id::Domain;
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_node::consent::{Consent, Rule};

use crate::invariants::{Event, Setting};
use crate::seed::Seed;
use crate::sim::genesis::{self, Genesis, set_rule};

/// A Byzantine party has so many operators, that its keys outnumber a quorum and their open proposals
/// could fill the cluster.
const BYZANTINE_OPERATORS: u64 = 8;
/// The time in which a decision must start. It is short, so that a refused one soon frees the slot.
const START_WITHIN: Span = Span::from_secs(4);

/// The parties.
#[derive(Debug, Clone)]
pub struct Cast {
    /// The Byzantine parties.
    pub byzantine: BTreeSet<u64>,
    /// The honest parties, each with its host's setting for restarts and runs.
    pub honest: BTreeMap<u64, Setting>,
}

impl Cast {
    /// Chooses f of `count` parties as Byzantine. In half of the runs they own the first leader.
    #[must_use]
    pub fn draw(count: u64, chance: &mut Seed) -> Self {
        let mut byzantine = BTreeSet::from_iter((chance.below(2) == 0).then_some(1));
        while (byzantine.len() as u64) < (count - 1) / 3 {
            byzantine.insert(2 + chance.below(count - 1));
        }
        // Any three hosts in a row have all three settings.
        let settings = [Setting::Allow, Setting::OwnOperator, Setting::Refuse].into_iter().cycle();
        let settings = settings.skip(usize::try_from(chance.below(3)).expect("few"));
        let honest = (1..=count).filter(|party| !byzantine.contains(party)).zip(settings).collect();
        Self { byzantine, honest }
    }

    /// Returns all parties, ascending.
    pub fn all(&self) -> impl Iterator<Item = u64> + use<> {
        1..=(self.byzantine.len() + self.honest.len()) as u64
    }

    /// Returns the Byzantine party whose agent equivocates first.
    #[must_use]
    pub fn accused(&self) -> u64 {
        *self.byzantine.first().expect("a Byzantine party")
    }

    /// Returns the labels of a party's operators.
    #[must_use]
    pub fn operators(&self, party: u64) -> Vec<String> {
        let count = if self.byzantine.contains(&party) { BYZANTINE_OPERATORS } else { 1 };
        let further = (2..=count).map(|number| format!("{}-{number}", operator(party)));
        let voter = self.byzantine.contains(&party).then(|| voter(party));
        [operator(party)].into_iter().chain(further).chain(voter).collect()
    }

    /// Shows the checkers who is honest, and what each honest host allows.
    pub fn introduce(&self, mut see: impl FnMut(&Event<'_>)) {
        for party in &self.byzantine {
            see(&Event::ByzantineParty(name(*party).as_str()));
        }
        for (party, restarts) in &self.honest {
            see(&Event::HonestParty { name: name(*party).as_str(), restarts: *restarts });
        }
    }

    /// Returns the settings on the host of an honest party.
    #[must_use]
    pub fn consent(&self, genesis: &Genesis, party: u64) -> Consent {
        let consent = Consent::of_operators([genesis.signers[&operator(party)].vkey().clone()]);
        let rule = match self.honest[&party] {
            Setting::Allow => Rule::Allow,
            Setting::OwnOperator => return consent,
            Setting::Refuse => Rule::Refuse,
        };
        consent.with_rule(Kind::Restart, rule).with_rule(Kind::Run, rule)
    }

    /// Founds the deployment. Its second charter expels `expelled`, and only honest parties sign that.
    #[must_use]
    pub fn found(&self, expelled: &BTreeSet<u64>) -> Genesis {
        let operators = self.all().flat_map(|party| self.operators(party));
        let operators = operators.map(|label| ("operator", label));
        let agents = self.all().map(|party| ("agent", agent(party)));
        let signer = |(role, label): (&str, String)| (label.clone(), genesis::signer(role, &label));
        let signers: BTreeMap<_, _> = operators.chain(agents).map(signer).collect();
        let count = self.all().count() as u64;
        let mut charter = genesis::charter(count, faults(count), &signers);
        self.assign(&mut charter);
        let signed = |charter: Charter, parties: Vec<u64>| {
            let charter = Charter::parse(&charter.text()).expect("a valid charter");
            let lines = parties.iter().map(|party| signers[&operator(*party)].sign(&charter));
            let lines = lines.collect();
            Signed::new(charter, lines)
        };
        let first = signed(charter, self.all().collect());
        let second = without(&first.statement, expelled);
        let second = signed(second, self.honest.keys().copied().collect());
        Genesis::of_charters(first, Some(second), signers)
    }

    fn assign(&self, charter: &mut Charter) {
        charter.set_parties();
        set_rule(charter, "quorum", "bft");
        for line in charter.class.iter_mut().filter(|line| line.class != Class::Charter) {
            line.policy.start = START_WITHIN;
        }
        for party in self.all() {
            charter.set_party_of_coordinator(party, &name(party));
            let operators = self.operators(party);
            let is_own = |key: &VerifierKey| operators.iter().any(|own| own == label_of(key));
            for line in charter.operator.iter_mut().filter(|line| is_own(&line.key)) {
                line.domain = Some(name(party));
            }
            for line in charter.member.iter_mut().filter(|it| it.member.as_str() == agent(party)) {
                line.domain = Some(name(party));
            }
            let voter = charter.operator.iter().find(|line| label_of(&line.key) == voter(party));
            if let Some(voter) = voter.cloned() {
                charter.set_only_votes(&voter).expect("a short name");
            }
        }
    }
}

/// Returns the label of a party's agent, which is also the name of its member.
#[must_use]
pub fn agent(party: u64) -> String {
    format!("n{party}")
}

/// Returns the label of a party's first operator.
#[must_use]
pub fn operator(party: u64) -> String {
    format!("o{party}")
}

/// Returns the label of a Byzantine party's operator that may only vote.
#[must_use]
pub fn voter(party: u64) -> String {
    format!("v{party}")
}

/// Returns a party's name in the charter.
#[must_use]
pub fn name(party: u64) -> Domain {
    format!("p{party}").parse().expect("a name")
}

fn label_of(key: &VerifierKey) -> &str {
    key.name().as_str().rsplit('/').next().unwrap_or_default()
}

fn faults(coordinators: u64) -> u32 {
    u32::try_from((coordinators - 1) / 3).expect("few coordinators")
}

/// Returns the charter after `before`, without anything that the `expelled` parties own.
fn without(before: &Charter, expelled: &BTreeSet<u64>) -> Charter {
    let gone: Vec<Option<Domain>> = expelled.iter().map(|party| Some(name(*party))).collect();
    let stays = |key: &VerifierKey| !gone.contains(&before.party_of(key.name()));
    let epoch = before.epoch.next().expect("a second epoch");
    let mut next = Charter { epoch, previous: Some(before.id()), ..before.clone() };
    next.coordinator.retain(stays);
    next.operator.retain(|line| stays(&line.key));
    next.agent.retain(|line| stays(&line.key));
    next.member.retain(|line| !gone.contains(&line.domain));
    next.faults = faults(next.coordinators().into());
    next.threshold = (next.coordinators() + next.faults) / 2 + 1;
    next.drop_unused_party_rules();
    next
}
