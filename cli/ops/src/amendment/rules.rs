//! Tells the signers of a higher rules version what it changes.

use quorate_attest::charter::{Charter, Version};
use quorate_attest::operator_statement::Scope;
use quorate_attest::remediation::Class;

/// The changes that a signer must know. The appendix of `docs/reference/formats.md` has all of them.
const CHANGES: [(Version, &str); 7] = [
    (Version::V2, "irreversible actions need a preflight, and unclaimed decisions are cancelled"),
    (Version::V3, "a failed survivor can be replaced, and hosts that are off are not waited for"),
    (Version::V4, "crashed members start by themselves on intact data"),
    (
        Version::V5,
        "a cluster or irreversible decision needs either its class's threshold of agents, or more \
         than half of the operators' keys and at least two",
    ),
    (
        Version::V5,
        "a loss or an irreversible decision needs more than half of the operators with full rights",
    ),
    (Version::V5, "a proposal ends once half of the operators have rejected it"),
    (Version::V5, "a class's share applies to agents only"),
];

/// The share that `init` writes for each class whose tally version 5 changes.
const SHARES: [(Class, u64, u64); 2] = [(Class::Cluster, 2, 3), (Class::Irreversible, 1, 2)];

/// Describes the rules that `new` has and `old` lacks.
pub(crate) fn changes(old: &Charter, new: &Charter) -> Vec<String> {
    let gained = CHANGES.iter().filter(|(it, _)| old.version() < *it && *it <= new.version());
    gained.map(|(version, change)| format!("version {version}: {change}")).collect()
}

/// Warns that a higher version is final, and of each strict share that no longer binds the operators.
pub(crate) fn warnings(old: &Charter, new: &Charter) -> Vec<String> {
    if new.version() <= old.version() {
        return Vec::new();
    }
    let mut all = vec![format!(
        "rules version {} cannot be undone, and older programs cannot follow it",
        new.version()
    )];
    for line in new.class.iter().filter(|_| new.is_v5() && !old.is_v5()) {
        let (class, above, below) = (line.class, line.policy.numerator, line.policy.denominator);
        let is_stricter = |&(of, usual_above, usual_below): &(Class, u64, u64)| {
            of == class && u64::from(above) * usual_below > usual_above * u64::from(below)
        };
        let name = match &line.scope {
            Scope::All => class.to_string(),
            Scope::Cluster(cluster) => format!("{cluster}/{class}"),
        };
        let min = line.policy.min;
        if class == Class::Irreversible && min as usize > new.operator.len() / 2 + 1 {
            all.push(format!(
                "{name}.min-approvals={min} now asks for {min} operators in a declaration, because \
                 the survivor's agent no longer adds to their votes; lower it if fewer may be at hand"
            ));
        }
        if SHARES.iter().any(is_stricter) {
            all.push(format!(
                "{name}.share={above}/{below} is stricter than the default, but now applies to \
                 agents only; to require more than a majority of the operators, set \
                 {name}.min-operators"
            ));
        }
    }
    all
}
