//! Large charters: their limits, their parts in the log, and the cost of their warnings.

use std::collections::BTreeSet;

use quorate_attest::charter::{
    AgentLine, AgentMode, Charter, CharterError, CharterWarning, ClusterLine, Limit, MemberLine,
    Missing, OperatorLine, Version,
};
use quorate_attest::history::History;
use quorate_attest::leaf::{Assembler, CanonicalLeaf, CharterPart, Leaf, LeafError};
use quorate_attest::merkle::{Frontier, leaf_hash};
use quorate_attest::quorum::Electorate;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_attest::text::Statement as _;

use crate::fixture::{OPERATORS, charter, signed, signer};

fn of_version(version: Version) -> Charter {
    let mut charter = charter();
    if version > Version::V1 {
        charter.set_version(version);
    }
    charter
}

/// Adds a cluster with an observer beside each member. `domain` gives each member's failure domain.
fn add(charter: &mut Charter, name: &str, members: usize, domain: impl Fn(usize) -> Option<usize>) {
    let line = ClusterLine { name: name.parse().unwrap(), ..charter.cluster[0].clone() };
    for at in 0..members {
        let id = format!("m{at:03}.{name}.eu-central-1.prod.example.org");
        let (cluster, member) = (line.name.clone(), id.parse().unwrap());
        let key = signer(&format!("agent/{id}")).vkey().clone();
        let agent = AgentLine { cluster, member, mode: AgentMode::Observer, key };
        charter.member.push(MemberLine {
            cluster: agent.cluster.clone(),
            member: agent.member.clone(),
            domain: domain(at).map(|domain| format!("d{domain}").parse().unwrap()),
        });
        charter.agent.push(agent);
    }
    charter.cluster.push(line);
}

fn large() -> CanonicalLeaf {
    let mut charter = of_version(Version::V2);
    for name in ["a", "b", "c"] {
        add(&mut charter, name, 200, |_| None);
    }
    CanonicalLeaf::of(&Leaf::Charter(signed(charter, &OPERATORS))).unwrap()
}

fn assemble(entries: &[&[u8]]) -> Result<Option<CanonicalLeaf>, LeafError> {
    let mut assembler = Assembler::default();
    entries.iter().try_fold(None, |_, entry| assembler.push(entry))
}

#[test]
fn a_long_charter_is_consecutive_entries_that_each_fit_a_tile() {
    let leaf = large();
    let entries: Vec<&[u8]> = leaf.entries().collect();
    assert!(entries.len() >= 3 && entries.iter().all(|entry| entry.len() <= 48_000));
    assert_eq!(assemble(&entries), Ok(Some(leaf.clone())));
    let (history, recorded) = History::found(&leaf, Signatures::Verify).unwrap();
    let mut frontier = Frontier::new();
    let nodes: Vec<_> = entries.iter().flat_map(|it| frontier.append(leaf_hash(it))).collect();
    assert_eq!((history.size(), history.root()), (frontier.size(), frontier.root()));
    assert_eq!((recorded.index.get() + 1, recorded.nodes), (entries.len() as u64, nodes));
    assert_eq!(recorded.hash, leaf.hash());
    let stored = borsh::to_vec(&history).unwrap();
    assert_eq!(borsh::from_slice::<History>(&stored).unwrap(), history);
}

#[test]
fn only_the_canonical_parts_in_their_order_are_a_charter() {
    let leaf = large();
    let parts: Vec<&[u8]> = leaf.entries().collect();
    assert_eq!(assemble(&parts[..2]), Ok(None), "incomplete");
    assert!(assemble(&parts[1..]).is_err(), "without the first");
    assert!(assemble(&[parts[0], parts[2]]).is_err(), "with a gap");
    assert!(assemble(&[parts[0], crate::fixture::CHARTER]).is_err(), "interrupted");
    assert!(matches!(assemble(&[leaf.bytes()]), Err(LeafError::TooLong { .. })), "as one entry");
    let id = CharterPart::of(parts[1]).unwrap().charter.to_string();
    let text = std::str::from_utf8(parts[1]).unwrap();
    for changed in [
        text.replacen(&id, &charter().id().to_string(), 1),
        text.replacen("epoch 1", "epoch 2", 1),
        text.replacen(" observer ", " mute ", 1),
    ] {
        let mut parts = parts.clone();
        parts[1] = changed.as_bytes();
        assert_eq!(assemble(&parts), Err(LeafError::NotCanonical));
    }
}

#[test]
fn each_limit_holds_exactly_and_is_refused_by_its_name() {
    type ResizeFn = fn(&mut Charter, usize);
    let members: ResizeFn = |charter, count| {
        let line = charter.member[0].clone();
        for at in charter.member.len()..count {
            let cluster = format!("c{}", at / 200).parse().unwrap();
            if charter.cluster(&cluster).is_none() {
                let name = cluster.clone();
                charter.cluster.push(ClusterLine { name, ..charter.cluster[0].clone() });
            }
            let member = format!("m{at}").parse().unwrap();
            charter.member.push(MemberLine { cluster, member, ..line.clone() });
        }
    };
    let clusters: ResizeFn = |charter, count| {
        (charter.cluster.len()..count).for_each(|at| add(charter, &format!("c{at}"), 1, |_| None));
    };
    let operators: ResizeFn = |charter, count| {
        for at in charter.operator.len()..count {
            let key = signer(&format!("operator/o{at}")).vkey().clone();
            charter.operator.push(OperatorLine { domain: None, key });
        }
    };
    let rules: ResizeFn = |charter, count| {
        for at in charter.rule.len()..count {
            let mut line = charter.rule[0].clone();
            line.rule = format!("r{at}").parse().unwrap();
            charter.rule.push(line);
        }
    };
    let cases: [(Limit, Version, ResizeFn); 6] = [
        (Limit::MembersPerCluster, Version::V2, |it, count| add(it, "a", count, |_| None)),
        (Limit::Members, Version::V2, members),
        (Limit::Clusters, Version::V2, clusters),
        (Limit::Operators, Version::V2, operators),
        (Limit::Rules, Version::V2, rules),
        (Limit::Rules, Version::V1, rules),
    ];
    for (limit, version, grow) in cases {
        let parsed = |count| {
            let mut charter = of_version(version);
            grow(&mut charter, count);
            Charter::parse(&charter.text())
        };
        let max = limit.max(version).unwrap();
        parsed(max).unwrap_or_else(|error| panic!("{limit}: {error}"));
        let refused = parsed(max + 1).unwrap_err().to_string();
        assert!(refused.contains(&format!("`{limit}` is {max} ")), "{refused}");
    }
}

#[test]
fn version_1_keeps_its_bytes_and_a_cluster_that_is_too_large_may_stay_but_not_grow() {
    let with = |members| {
        let mut charter = of_version(Version::V1);
        add(&mut charter, "a", members, |_| None);
        charter
    };
    let refused = Charter::parse(&with(200).text()).unwrap_err().to_string();
    assert!(refused.contains("`charter-bytes` is 40000 ") && refused.contains("quorate upgrade"));
    assert!(with(16).excesses().is_empty());
    assert_eq!(Charter::parse(&with(20).text()).unwrap().excesses().len(), 1);
    assert!(with(20).check_growth(&with(20)).is_ok() && with(18).check_growth(&with(20)).is_ok());
    for (next, in_force) in [(17, 16), (21, 20)] {
        let refused = with(next).check_growth(&with(in_force));
        assert!(matches!(refused, Err(CharterError::Limit(it)) if it.found == next));
    }
}

/// The definition of the warnings: tallies every target without every validator.
fn exhaustive_warnings(charter: &Charter) -> (bool, BTreeSet<CharterWarning>) {
    use Kind::{Abandon, Halt, RemoveMember, Restart, Resync, RevokeKey};
    let (mut is_reachable, mut warnings) = (true, BTreeSet::new());
    for ClusterLine { name: cluster, .. } in &charter.cluster {
        let members = charter.members(cluster).map(|line| Some(&line.member));
        for target in members.chain([None]) {
            for kind in [Restart, RemoveMember, Halt, Resync, RevokeKey, Abandon] {
                let voters =
                    Electorate::of(charter, cluster, kind, target, &BTreeSet::new()).unwrap();
                is_reachable &= voters.everybody().is_won();
                let observers = charter.observers(cluster).filter(|it| Some(&it.member) != target);
                let observers =
                    observers.map(|it| (it.key.name(), Missing::Member(it.member.clone())));
                let operators =
                    voters.operators.iter().map(|it| (it, Missing::Operator(it.clone())));
                for (key, missing) in observers.chain(operators).filter(|(key, _)| voters.has(key))
                {
                    let all = voters.observers.values().flatten().chain(&voters.operators);
                    let rest = all.filter(|name| *name != key).cloned().collect();
                    if !voters.tally(&rest, &BTreeSet::new(), &BTreeSet::new()).is_won() {
                        let (cluster, class) = (cluster.clone(), kind.class());
                        warnings.insert(CharterWarning::ClassFragile {
                            cluster,
                            class,
                            kind,
                            missing,
                        });
                    }
                }
            }
        }
    }
    (is_reachable, warnings)
}

#[test]
fn grouped_warnings_match_an_exhaustive_search() {
    let layouts: [&[Option<usize>]; 6] = [
        &[None; 4],
        &[Some(0); 3],
        &[Some(0), Some(0), Some(0), Some(1), Some(1), Some(1)],
        &[Some(0), Some(0), Some(0), Some(0), Some(1), None],
        &[Some(0), Some(0), Some(1), Some(1), Some(1), None, None],
        &[Some(0), Some(0), Some(0), Some(1), Some(1), Some(1), Some(1), Some(1)],
    ];
    let mut fragile_members = 0;
    for (layout, version) in layouts.iter().flat_map(|it| [(it, Version::V1), (it, Version::V2)]) {
        for (min, is_last_mute) in (2..=8).flat_map(|min| [(min, false), (min, true)]) {
            let mut charter = of_version(version);
            add(&mut charter, "a", layout.len(), |at| layout[at]);
            if is_last_mute {
                charter.agent.last_mut().unwrap().mode = AgentMode::Mute;
            }
            let mut line =
                charter.class.iter().find(|it| it.class == Kind::Resync.class()).cloned();
            if let Some(line) = &mut line {
                line.scope =
                    quorate_attest::operator_statement::Scope::Cluster("a".parse().unwrap());
                (line.policy.min, line.policy.operators) = (min, 2);
            }
            charter.class.extend(line.clone());
            charter.class.extend(line.map(|mut line| {
                line.class = Kind::RemoveMember.class();
                line
            }));
            let (is_reachable, expected) = exhaustive_warnings(&charter);
            assert_eq!(charter.validate().is_ok(), is_reachable, "{layout:?} {version} {min}");
            assert_eq!(charter.warnings(), expected, "{layout:?} {version} {min}");
            let of_a = |it: &&CharterWarning| it.to_string().starts_with("a: without member");
            fragile_members += expected.iter().filter(of_a).count();
        }
    }
    assert!(fragile_members > 0);
}
