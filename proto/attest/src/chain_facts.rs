//! The facts by which a chain's agents report voting power and their nodes' peer minimum (rules version 3).
//!
//! ```text
//! fact power <member> <power>                  it participates, as far as this agent's node shows
//! fact power-idle <member> <power>             it does not
//! fact power-outside <participating> <largest> the validators that the charter does not list
//! fact power-total <power>                     all validators
//! fact peer-minimum <setting> <peers>
//! fact peer-needed <member:id|peer:ip|*> <peers left without it>
//! ```
//!
//! Every change of a fact is replicated, so none holds a height, a time or the number of peers of a node
//! that has enough of them. Malformed facts count as missing.

use core::net::IpAddr;
use std::collections::BTreeMap;

use crate::agent_statement::{Fact, FactKind, Observe};
use crate::id::MemberId;

/// Stands for every peer in a `peer-needed` fact.
const ANY_PEER: &str = "*";
/// The most `peer-needed` facts. A node that needs more peers reports that it needs every one.
const NEEDED_MAX: usize = 64;
/// The longest name of a setting, in bytes.
const SETTING_MAX: usize = 64;

/// A chain's validator set, as one node gives it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VotingPower {
    /// Each member's power, and whether it participates.
    members: BTreeMap<MemberId, (u64, bool)>,
    total: u64,
    /// The participating power outside the charter.
    outside: u64,
    /// The most that one validator contributes to it.
    largest_outside: u64,
}

impl VotingPower {
    /// Starts an empty set. `members` are the cluster's members whose validator keys the agent knows;
    /// one that is never [added](Self::add) has no power.
    pub fn new(members: impl IntoIterator<Item = MemberId>) -> Self {
        let members = members.into_iter().map(|member| (member, (0, true))).collect();
        Self { members, ..Self::default() }
    }

    /// Adds a validator. It is outside the charter unless `member` was given to [`Self::new`].
    pub fn add(&mut self, member: Option<&MemberId>, power: u64, participates: bool) {
        self.total = self.total.saturating_add(power);
        match member.and_then(|member| self.members.get_mut(member)) {
            Some(known) => *known = (known.0.saturating_add(power), known.1 && participates),
            None if participates => {
                self.outside = self.outside.saturating_add(power);
                self.largest_outside = self.largest_outside.max(power);
            }
            None => {}
        }
    }

    /// Returns the facts to sign.
    pub fn facts(&self) -> Vec<Fact> {
        let members = self.members.iter().map(|(member, (power, participates))| {
            let kind = if *participates { FactKind::Power } else { FactKind::PowerIdle };
            kind.fact(format!("{member} {power}"))
        });
        let outside =
            FactKind::PowerOutside.fact(format!("{} {}", self.outside, self.largest_outside));
        sorted(members.chain([outside, FactKind::PowerTotal.fact(self.total)]))
    }

    /// Reads the facts of an observation. Returns `None` if there are none, or they contradict each other.
    pub fn of(observe: &Observe) -> Option<Self> {
        let total: u64 = only(observe, FactKind::PowerTotal)?.value.as_str().parse().ok()?;
        let fact = only(observe, FactKind::PowerOutside)?;
        let outside: u64 = fact.value.as_str().parse().ok()?;
        let largest_outside: u64 = fact.extra.as_ref()?.as_str().parse().ok()?;
        let (mut members, mut sum) = (BTreeMap::new(), outside);
        for (key, participates) in [(FactKind::Power, true), (FactKind::PowerIdle, false)] {
            for fact in observe.facts(key) {
                let member: MemberId = fact.value.as_str().parse().ok()?;
                let power: u64 = fact.extra.as_ref()?.as_str().parse().ok()?;
                sum = sum.checked_add(power)?;
                if members.insert(member, (power, participates)).is_some() {
                    return None;
                }
            }
        }
        let adds_up = total > 0 && sum <= total && largest_outside <= outside;
        adds_up.then_some(Self { members, total, outside, largest_outside })
    }

    /// Returns the power of all validators.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Returns a member's power, or `None` if the agent cannot tell which validator it is.
    pub fn of_member(&self, member: &MemberId) -> Option<u64> {
        self.members.get(member).map(|(power, _)| *power)
    }

    /// Returns whether the node shows that a member does not participate.
    pub fn is_idle(&self, member: &MemberId) -> bool {
        self.members.get(member).is_some_and(|(_, participates)| !participates)
    }

    /// Returns the participating power outside the charter.
    pub const fn outside(&self) -> u64 {
        self.outside
    }

    /// Returns the power of the largest participating validator outside the charter.
    pub const fn largest_outside(&self) -> u64 {
        self.largest_outside
    }
}

/// The number of peers without which a restarted node stays out of consensus, and the peers that it
/// cannot spare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerMinimum {
    setting: String,
    minimum: usize,
    /// The number of peers that a ban of each would leave, where that is below the minimum.
    needed: BTreeMap<String, usize>,
}

impl PeerMinimum {
    /// Describes a node whose `setting` asks for `minimum` peers. `peers` has one entry for each
    /// connection that the node counts: its address, and the member at that address.
    ///
    /// Returns `None` unless `setting` has 1 to 64 letters, digits, dots, hyphens or underscores.
    pub fn new(
        setting: &str,
        minimum: usize,
        peers: &[(IpAddr, Option<MemberId>)],
    ) -> Option<Self> {
        let mut left: BTreeMap<String, usize> = BTreeMap::new();
        for (address, member) in peers {
            for name in member.iter().map(member_name).chain([address_name(*address)]) {
                *left.entry(name).or_insert(peers.len()) -= 1;
            }
        }
        left.retain(|_, count| *count < minimum);
        if peers.len() < minimum || left.len() > NEEDED_MAX {
            let fewest = left.values().copied().min().unwrap_or(0);
            left = BTreeMap::from([(ANY_PEER.to_owned(), fewest)]);
        }
        is_setting(setting).then(|| Self { setting: setting.to_owned(), minimum, needed: left })
    }

    /// Returns the facts to sign.
    pub fn facts(&self) -> Vec<Fact> {
        let needed = |(name, left)| FactKind::PeerNeeded.fact(format!("{name} {left}"));
        let minimum = FactKind::PeerMinimum.fact(format!("{} {}", self.setting, self.minimum));
        sorted(self.needed.iter().map(needed).chain([minimum]))
    }

    /// Reads the facts of an observation.
    pub fn of(observe: &Observe) -> Option<Self> {
        let number = |fact: &Fact| fact.extra.as_ref()?.as_str().parse::<usize>().ok();
        let fact =
            only(observe, FactKind::PeerMinimum).filter(|fact| is_setting(fact.value.as_str()))?;
        let needed = observe
            .facts(FactKind::PeerNeeded)
            .map(|fact| Some((fact.value.to_string(), number(fact)?)))
            .collect::<Option<BTreeMap<_, _>>>()?;
        Some(Self { setting: fact.value.to_string(), minimum: number(fact)?, needed })
    }

    /// Returns the name of the setting in the node's configuration.
    pub fn setting(&self) -> &str {
        &self.setting
    }

    /// Returns the setting's value.
    pub const fn minimum(&self) -> usize {
        self.minimum
    }

    /// Returns the peers that a ban of `member` would leave, if they are too few.
    pub fn short_without_member(&self, member: &MemberId) -> Option<usize> {
        self.short_without(&member_name(member))
    }

    /// Returns the peers that a ban of `address` would leave, if they are too few.
    pub fn short_without_address(&self, address: IpAddr) -> Option<usize> {
        self.short_without(&address_name(address))
    }

    /// Returns the fewest peers that any one ban could leave, if they are too few.
    pub fn short_without_any(&self) -> Option<usize> {
        self.needed.values().copied().min()
    }

    fn short_without(&self, name: &str) -> Option<usize> {
        self.needed.get(name).or_else(|| self.needed.get(ANY_PEER)).copied()
    }
}

fn member_name(member: &MemberId) -> String {
    format!("member:{member}")
}

fn address_name(address: IpAddr) -> String {
    format!("peer:{}", address.to_canonical())
}

/// Refusals quote the name, so it must not be able to pass for advice.
fn is_setting(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (1..=SETTING_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

/// Sorts facts whose words are all valid by construction.
fn sorted(facts: impl Iterator<Item = Option<Fact>>) -> Vec<Fact> {
    let mut facts: Vec<Fact> = facts.flatten().collect();
    facts.sort_unstable();
    facts
}

/// Returns the fact with this key, if there is exactly one.
fn only(observe: &Observe, key: FactKind) -> Option<&Fact> {
    let mut facts = observe.facts(key);
    facts.next().filter(|_| facts.next().is_none())
}
