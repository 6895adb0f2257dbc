//! Verification of agents' signed observations.

use quorate_attest::agent_statement::Observe;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::LogTime;
use quorate_attest::note::SignatureLine;
use quorate_attest::signed::{Signatures, Signed};

use super::Of;

/// A fact about a member, signed by an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Said {
    pub(super) agent: KeyName,
    pub(super) member: String,
    pub(super) word: String,
    pub(super) observed: LogTime,
}

/// Returns the facts from fresh observations that an agent of this cluster has signed.
pub(super) fn signed_facts(of: &Of<'_>, notes: &[Vec<u8>], now: LogTime) -> Vec<Said> {
    let is_good = |signed: &Signed<Observe>| {
        let observe = &signed.statement;
        let own = |line: &SignatureLine| {
            of.charter.agent_of_line(line).filter(|key| *key.name() == observe.agent)
        };
        let is_of_it =
            of.charter.agent(&observe.agent).is_some_and(|line| line.cluster == *of.cluster);
        is_of_it
            && observe.cluster == *of.cluster
            && observe.origin == of.charter.origin
            && observe.epoch == of.charter.epoch
            && now.since(observe.observed) <= of.charter.freshness(of.cluster)
            && observe.observed <= now.saturating_add(of.charter.skew)
            && signed.verify_strict(Signatures::Verify, own).is_ok()
    };
    let parsed = notes.iter().filter_map(|note| Signed::<Observe>::parse(note).ok());
    parsed.filter(is_good).flat_map(|signed| said(&signed.statement)).collect()
}

fn said(observe: &Observe) -> Vec<Said> {
    let of_members = observe.fact.iter().filter(|fact| fact.key.as_str() == "member");
    let said = of_members.filter_map(|fact| {
        Some(Said {
            agent: observe.agent.clone(),
            member: fact.value.to_string(),
            word: fact.extra.as_ref()?.to_string(),
            observed: observe.observed,
        })
    });
    said.collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_attest::key::{NoteSigner, SecretKey};
    use quorate_attest::log_time::Span;
    use quorate_attest::number::Sequence;
    use zeroize::Zeroizing;

    use super::super::tests::{charter, now};
    use super::*;

    #[test]
    fn a_coordinator_makes_no_fact_up_and_passes_no_old_one_on() {
        let mut charter = charter();
        let signer = |name: &KeyName, seed: u8| {
            NoteSigner::new(name.clone(), SecretKey::from_seed(Zeroizing::new([seed; 32])))
        };
        let line = charter.agent.first_mut().unwrap();
        let real = signer(line.key.name(), 1);
        line.key = real.vkey().clone();
        let (cluster, member) = (line.cluster.clone(), line.member.clone());
        let say = |by: &NoteSigner, change: &dyn Fn(&mut Observe)| {
            let mut observe = Observe {
                origin: charter.origin.clone(),
                epoch: charter.epoch,
                cluster: cluster.clone(),
                agent: real.vkey().name().clone(),
                sequence: Sequence::MIN,
                observed: now(),
                fact: vec![format!("member {member} up").parse().unwrap()],
            };
            change(&mut observe);
            by.signed(observe).to_bytes()
        };
        let dead = BTreeSet::new();
        let of = Of { charter: &charter, cluster: &cluster, dead: &dead, target: "" };
        let counts = |note: Vec<u8>| signed_facts(&of, &[note], now()).len();
        assert_eq!(counts(say(&real, &|_| ())), 1);
        let thief = signer(real.vkey().name(), 2);
        assert_eq!(counts(say(&thief, &|_| ())), 0, "another key");
        let window = charter.freshness(&cluster);
        let old = |observe: &mut Observe| {
            observe.observed = now().saturating_sub(window).saturating_sub(Span::from_millis(1));
        };
        assert_eq!(counts(say(&real, &old)), 0, "stale");
        let elsewhere = |observe: &mut Observe| observe.cluster = "elsewhere".parse().unwrap();
        assert_eq!(counts(say(&real, &elsewhere)), 0, "of another cluster");
        assert_eq!(counts(b"nothing signed".to_vec()), 0);
    }
}
