//! Fetches and verifies agents' signed observations.

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::closing::is_genuine;
use quorate_attest::id::ClusterId;
use quorate_attest::signed::Signed;
use quorate_proto::pb::v1::Consistency;

use crate::failure::Failure;
use crate::session::Session;

/// Returns the newest observation of each agent of `cluster`, verified but of any age.
pub async fn observations(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterId,
) -> Result<Vec<Observe>, Failure> {
    // Unchanged observations are not replicated, so only a stale read returns them.
    let notes = session.facts(cluster.as_str(), Consistency::Stale.into()).await?.notes;
    Ok(verified(charter, cluster, &notes))
}

fn verified(charter: &Charter, cluster: &ClusterId, notes: &[Vec<u8>]) -> Vec<Observe> {
    let parsed = notes.iter().filter_map(|note| Signed::<Observe>::parse(note).ok());
    parsed.filter(|signed| is_genuine(signed, charter, cluster)).map(|it| it.statement).collect()
}

#[cfg(test)]
mod tests {
    use quorate_attest::closing::is_fresh;
    use quorate_attest::id::KeyName;
    use quorate_attest::key::{NoteSigner, SecretKey};
    use quorate_attest::log_time::Span;
    use quorate_attest::number::Sequence;
    use zeroize::Zeroizing;

    use super::super::tests::{charter, now};
    use super::*;

    #[test]
    fn forged_or_stale_facts_from_a_coordinator_are_ignored() {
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
        let counts = |note: Vec<u8>| {
            let all = verified(&charter, &cluster, &[note]);
            all.iter().filter(|observe| is_fresh(observe, &charter, now())).count()
        };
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
