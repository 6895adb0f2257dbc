//! **authority**: every effect has enough validators' signatures on one proposal, and k cosignatures on the log.
//!
//! Without parties, these are enough:
//!
//! * A decision of the class `cluster` or above has the class's threshold of agents, or more than half of the
//!   operators' keys and at least two. A mixture that is smaller than both is not enough.
//! * A loss or an irreversible decision has more than half of the operators with full rights. One is enough for a start
//!   that gives nothing up.
//! * A return has the signature of its member's agent, and none has started since an effective declaration that lists it.
//! * A proposal that half of the operators have rejected is not decided afterwards.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::vote::VoteChoice;

use super::restrictions::Restrictions;
use super::text::{Key, Leaf, Part};
use super::{Event, Guarantee};
use crate::history::Act;

#[derive(Debug, Default)]
pub(super) struct Authority {
    charter: Part,
    decisions: Vec<(u64, u64)>,
    /// The tombstoned members, each with its declaration's number.
    tombstones: BTreeMap<String, u64>,
    /// Proposals with an acknowledged vote.
    voted: BTreeSet<String>,
    /// Those of them that got an override afterwards.
    overridden_late: BTreeSet<String>,
    /// The voters whose rejection of a proposal was acknowledged.
    rejecting: BTreeMap<String, BTreeSet<String>>,
    restrictions: Restrictions,
    /// The proposal of the newest decision.
    newest: Part,
    /// The members that may return by the vote on an effective declaration.
    returns: BTreeSet<String>,
}

impl Guarantee for Authority {
    fn name(&self) -> &'static str {
        "authority"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        if let Event::Leaf(leaf) = event {
            self.restrictions.note(leaf);
        }
        match event {
            Event::Reapplied(action) => self.restrictions.check(action),
            Event::Leaf(leaf) if leaf.kind() == "charter" => {
                self.charter = leaf.parts[0].clone();
                self.returns.clear();
                Ok(())
            }
            Event::Leaf(leaf) if leaf.kind() == "decision" => self.decided(leaf),
            Event::Leaf(leaf) if leaf.kind() == "void" => {
                // A refused declaration could not start, so its tombstones are lifted.
                let refused = leaf.word("detail").strip_prefix("refused ");
                let refused = refused.and_then(|number| number.parse::<u64>().ok());
                self.tombstones.retain(|_, by| Some(*by) != refused);
                Ok(())
            }
            Event::Leaf(leaf) if leaf.kind() == "outcome" => {
                let is_effective =
                    leaf.part("report").is_some_and(|it| it.word("effect") == "effective");
                for member in self.newest.params("member").filter(|_| !leaf.is_decline()) {
                    self.returns.remove(member);
                }
                let voted = self.newest.params("return").filter(|_| is_effective);
                self.returns.extend(voted.map(str::to_owned));
                let returning = self.newest.returning().unwrap_or_default();
                let lifts = is_effective || self.newest.is_first_start();
                self.tombstones.retain(|member, _| !(lifts && returning.contains(member)));
                Ok(())
            }
            Event::Acknowledged(Act::Vote { proposal, voter, verdict }) => {
                self.voted.insert(proposal.to_string());
                if *verdict == VoteChoice::Reject {
                    self.rejecting
                        .entry(proposal.to_string())
                        .or_default()
                        .insert(voter.to_string());
                }
                Ok(())
            }
            Event::Leaf(leaf) if leaf.kind() == "override" => {
                self.overridden_late.extend(self.voted.get(leaf.word("scope")).cloned());
                Ok(())
            }
            Event::CharterTrusted { signatures, operators } if signatures * 2 <= *operators => {
                Err(format!("a charter is trusted with {signatures} of {operators} signatures"))
            }
            Event::Started(action) => {
                let found = self.decisions.iter().find(|(number, _)| *number == action.number);
                let Some((_, index)) = found else {
                    return Err(format!("{} was never decided", action.number));
                };
                let heads = action.signed.values().filter(|size| **size > *index).count() as u64;
                let need = self.charter.number("threshold");
                if heads >= need {
                    return Ok(());
                }
                Err(format!("{} starts with {heads} of {need} cosignatures", action.number))
            }
            _ => Ok(()),
        }
    }
}

/// A class's policy: the share of voices, the minimum of approvals and the minimum of operators.
struct Policy {
    numerator: usize,
    denominator: usize,
    min: usize,
    operators: usize,
}

impl Authority {
    fn decided(&mut self, leaf: &Leaf) -> Result<(), String> {
        let number = leaf.number("number");
        self.decisions.push((number, leaf.index));
        let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
        let votes = leaf.part("vote").ok_or("a decision without votes")?;
        if votes.word("proposal") != proposal.digest() || votes.word("verdict") != "approve" {
            return Err(format!("decision {number} carries votes on another text"));
        }
        if self.charter.has_parties() {
            // The checker of *consent* counts them.
            return Ok(());
        }
        self.newest = proposal.clone();
        if proposal.params("returns-by").next().is_some() {
            let is_covered = leaf.number("continues") != 0 || self.covers_return(proposal, votes);
            return is_covered
                .ok_or_else(|| format!("decision {number} is a return without a vote"));
        }
        if proposal.params("survivor").next().is_some() {
            self.returns.clear();
        }
        let counted = self.count(proposal, votes).and_then(|()| self.is_not_rejected(proposal));
        counted.map_err(|why| format!("decision {number} ({}) {why}", proposal.word("kind")))?;
        if self.overridden_late.contains(&proposal.digest()) {
            return Err(format!("decision {number} counts votes from before its override"));
        }
        let gone = proposal.words("param").filter_map(|param| {
            let (key, value) = param.split_once(' ')?;
            let member = value.split(' ').next()?;
            ["dead", "fenced"].contains(&key).then(|| (member.to_owned(), number))
        });
        // A member that only a cancelled declaration listed may be the next survivor.
        for survivor in proposal.words("param").filter_map(|it| it.strip_prefix("survivor ")) {
            self.tombstones.remove(survivor);
        }
        for (member, number) in gone {
            // A later declaration names the earlier dead again: should it be refused, they stay dead.
            self.tombstones.entry(member).or_insert(number);
        }
        Ok(())
    }

    /// Returns whether the member of `proposal` may return, and its agent has signed.
    fn covers_return(&self, proposal: &Part, votes: &Part) -> bool {
        let member = proposal.params("member").next().unwrap_or_default();
        let own = format!("{} {member} observer ", proposal.word("cluster"));
        let keys = self.charter.words("agent").filter_map(|it| Key::read(it.strip_prefix(&own)?));
        let is_signed = !votes.signers(&Vec::from_iter(keys)).is_empty();
        self.returns.contains(member) && is_signed
    }

    /// Checks that `votes` are enough for `proposal`.
    fn count(&self, proposal: &Part, votes: &Part) -> Result<(), String> {
        let class = class(proposal.word("kind"));
        let policy = self.policy(class, proposal.word("cluster"));
        let ((observers, targets), keys) = (self.observers(proposal), self.operators());
        let full: Vec<Key> = keys.iter().filter(|key| self.has_full_rights(key)).cloned().collect();
        let (people, people_with_rights) = (votes.signers(&keys).len(), votes.signers(&full).len());
        let agents = votes.signers(&observers).len() + votes.signers(&targets).len();
        let threshold = policy.min.max(observers.len() * policy.numerator / policy.denominator + 1);
        let voices = if class == "local" { agents + people } else { agents };
        let is_measured = !observers.is_empty() && voices >= threshold;
        let by_people = people * 2 > keys.len() && people >= policy.min.max(2);
        if !is_measured && !by_people {
            return Err(format!(
                "has {agents} of {threshold} agents, and {people} of {} operators",
                keys.len()
            ));
        }
        let gives_nothing_up = proposal.returning().is_some()
            && proposal.params("dead").chain(proposal.params("former")).next().is_none()
            && proposal.params("accept-loss").eq(["0"]);
        let has_loss = proposal.params("accept-loss").any(|loss| loss != "0");
        let need = if gives_nothing_up || super::budget::is_replacement(proposal) {
            1
        } else if has_loss || class == "irreversible" {
            policy.operators.max(full.len() / 2 + 1)
        } else {
            policy.operators.max(usize::from(super::budget::is_planned(proposal)))
        };
        if people_with_rights < need {
            return Err(format!("has {people_with_rights} of {need} operators with full rights"));
        }
        Ok(())
    }

    fn is_not_rejected(&self, proposal: &Part) -> Result<(), String> {
        let Some(voters) = self.rejecting.get(&proposal.digest()) else { return Ok(()) };
        let keys = self.operators();
        let rejecting = keys.iter().filter(|key| voters.contains(&key.name)).count();
        if rejecting * 2 < keys.len() {
            return Ok(());
        }
        Err(format!("was rejected by {rejecting} of {} operators", keys.len()))
    }

    fn has_full_rights(&self, operator: &Key) -> bool {
        let id = operator.name.rsplit('/').next().unwrap_or_default();
        self.charter.words("rule").all(|rule| rule != format!("* rights-{id} vote"))
    }

    fn operators(&self) -> Vec<Key> {
        let lines = self.charter.words("operator").filter_map(|line| line.split(' ').nth(1));
        lines.filter_map(Key::read).collect()
    }

    /// Returns the observers that count in n, and those of the targets. Failure domains do not occur
    /// here.
    fn observers(&self, proposal: &Part) -> (Vec<Key>, Vec<Key>) {
        let kind = proposal.word("kind");
        let (mut counted, mut targets) = (Vec::new(), Vec::new());
        // However the target is spelled, it ends in the member's name, which is also its agent's.
        let target = proposal.word("target").rsplit([':', '/']).next().unwrap_or_default();
        // The members that a start stops come back with their data.
        let is_start = proposal.returning().is_some();
        let is_listed = |set, member| proposal.params(set).any(|listed| listed == member);
        let is_measured = !UNPROBED.contains(&kind) || super::budget::is_replacement(proposal);
        for line in self.charter.words("agent").filter(|_| is_measured) {
            let words: Vec<&str> = line.split(' ').collect();
            let [cluster, member, "observer", vkey] = words[..] else { continue };
            let is_dead = self.tombstones.contains_key(member) || is_listed("dead", member);
            if cluster != proposal.word("cluster") || is_dead {
                continue;
            }
            let own = (class(kind) != "local" && member == target)
                || (!is_start && is_listed("fenced", member));
            (if own { &mut targets } else { &mut counted }).extend(Key::read(vkey));
        }
        (counted, targets)
    }

    fn policy(&self, class: &str, cluster: &str) -> Policy {
        if class == "abandon" {
            return Policy { numerator: 0, denominator: 1, min: 2, operators: 2 };
        }
        let line = |scope: &str| {
            let start = format!("{scope} {class} ");
            self.charter
                .words("class")
                .find_map(|line| line.strip_prefix(&start).map(str::to_owned))
        };
        let line = line(cluster).or_else(|| line("*")).unwrap_or_default();
        let numbers: Vec<usize> =
            line.split([' ', '/']).map(|word| word.parse().unwrap_or(usize::MAX)).collect();
        let [numerator, denominator, min, operators, ..] = numbers[..] else {
            return Policy { numerator: 1, denominator: 1, min: usize::MAX, operators: 0 };
        };
        Policy { numerator, denominator, min, operators }
    }
}

/// The kinds that no observer can evaluate by a probe.
const UNPROBED: [&str; 7] =
    ["halt", "resume", "readmit", "revoke-key", "activate-region", "promote-replay", "run"];

pub(super) fn class(kind: &str) -> &'static str {
    match kind {
        "restart" | "restart-dependency" | "reset-peers" | "clean-disk" | "set-limits"
        | "repair-network" | "replay" | "drill" => "local",
        "declare-dead" | "readmit" | "restore-backup" | "wipe-member" | "resync"
        | "rollback-to-height" | "revoke-key" | "activate-region" | "promote-replay" => {
            "irreversible"
        }
        "abandon" => "abandon",
        _ => "cluster",
    }
}
