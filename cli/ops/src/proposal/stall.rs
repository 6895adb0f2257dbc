//! A stall of consensus as the agents report it, from which a view change is proposed.

use std::collections::BTreeMap;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::Charter;
use quorate_proto::pb::v1::{Fact, Proposal};

/// The parameter that binds a view change to one stall.
pub const HEIGHT_PARAM: &str = "height";

/// The candidates and parameters of a view change. Both are empty if no agent sees a stall.
#[derive(Debug, Default)]
pub struct Stall {
    /// The targets, best first.
    pub candidates: Vec<String>,
    /// The parameters that the best candidate's reporter gives.
    pub params: BTreeMap<String, String>,
}

impl Stall {
    /// Reads the fresh `facts`. Only a validator's own agent knows that it can restart it, so the
    /// candidates that their own agents name come first.
    #[must_use]
    pub fn of(facts: &[Fact], charter: &Charter) -> Self {
        let pairs = |key: FactKind| {
            let facts = facts.iter().filter(move |fact| fact.fresh && fact.key == key);
            facts.filter_map(|fact| Some((&fact.agent, fact.values.first()?, fact.values.get(1)?)))
        };
        let is_own = |agent: &str, target: &str| {
            let line = agent.parse().ok().and_then(|name| charter.agent(&name));
            line.is_some_and(|line| target.strip_prefix("member:") == Some(line.member.as_str()))
        };
        let mut named: Vec<(bool, usize, &String, &String)> = pairs(FactKind::Candidate)
            .filter_map(|(agent, target, rank)| {
                Some((!is_own(agent, target), rank.parse().ok()?, target, agent))
            })
            .collect();
        // An agent may lie, so those that give the most common parameters are believed.
        let mut given: BTreeMap<&String, BTreeMap<String, String>> = BTreeMap::new();
        for (agent, key, value) in pairs(FactKind::Stall) {
            given.entry(agent).or_default().insert(key.clone(), value.clone());
        }
        let support =
            |agent: &String| given.values().filter(|it| Some(*it) == given.get(agent)).count();
        let most = named.iter().map(|(.., agent)| support(agent)).max();
        named.retain(|(.., agent)| Some(support(agent)) == most);
        named.sort_unstable();
        let params = named.first().and_then(|(.., agent)| given.get(agent));
        let params = params.cloned().unwrap_or_default();
        let mut candidates = Vec::new();
        for (_, _, target, _) in named {
            if !candidates.contains(target) {
                candidates.push(target.clone());
            }
        }
        Self { candidates, params }
    }

    /// Returns the height at which the chain stands.
    #[must_use]
    pub fn height(&self) -> Option<u64> {
        self.params.get(HEIGHT_PARAM)?.parse().ok()
    }
}

/// Returns the height that a proposal names.
#[must_use]
pub fn height_of(proposal: &Proposal) -> Option<u64> {
    let param = proposal.params.iter().find(|param| param.key == HEIGHT_PARAM)?;
    param.values.first()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use quorate_attest::leaf::Leaf;

    use super::*;

    #[test]
    fn a_candidate_that_its_own_agent_names_comes_first_and_old_facts_do_not_count() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let charter = signed.statement;
        let target = |at: usize| format!("member:{}", charter.agent[at].member);
        let fact = |by: usize, key: FactKind, values: [&str; 2], fresh| Fact {
            agent: charter.agent[by].key.name().to_string(),
            key: key.to_string(),
            values: values.map(str::to_owned).to_vec(),
            fresh,
            ..Fact::default()
        };
        let facts = [
            fact(0, FactKind::Candidate, [&target(0), "0"], false),
            fact(0, FactKind::Stall, [HEIGHT_PARAM, "7"], false),
            fact(1, FactKind::Candidate, [&target(2), "0"], true),
            fact(1, FactKind::Candidate, [&target(1), "1"], true),
            fact(1, FactKind::Stall, [HEIGHT_PARAM, "41"], true),
        ];
        let stall = Stall::of(&facts, &charter);
        assert_eq!((stall.height(), stall.candidates), (Some(41), vec![target(1), target(2)]));
        assert_eq!(Stall::of(&facts[..2], &charter).height(), None);

        let lie = [
            fact(0, FactKind::Candidate, [&target(0), "0"], true),
            fact(0, FactKind::Stall, [HEIGHT_PARAM, "9999"], true),
            fact(2, FactKind::Candidate, [&target(2), "0"], true),
            fact(2, FactKind::Stall, [HEIGHT_PARAM, "41"], true),
        ];
        let stall = Stall::of(&[&facts[..], &lie].concat(), &charter);
        assert_eq!((stall.height(), stall.candidates), (Some(41), vec![target(2), target(1)]));
    }
}
