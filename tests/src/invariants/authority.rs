//! **authority**: every effect has enough validators' signatures on one proposal, and k cosignatures on the log.

use std::collections::{BTreeMap, BTreeSet};

use super::bans::Bans;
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
    bans: Bans,
    /// The proposal of the newest decision.
    newest: Part,
}

impl Guarantee for Authority {
    fn name(&self) -> &'static str {
        "authority"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        if let Event::Leaf(leaf) = event {
            self.bans.note(leaf);
        }
        match event {
            Event::Reapplied(action) => self.bans.check(action),
            Event::Leaf(leaf) if leaf.kind() == "charter" => {
                self.charter = leaf.parts[0].clone();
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
                let returning = self.newest.returning().unwrap_or_default();
                let lifts = is_effective || self.newest.is_first_start();
                self.tombstones.retain(|member, _| !(lifts && returning.contains(member)));
                Ok(())
            }
            Event::Acknowledged(Act::Vote { proposal, .. }) => {
                self.voted.insert(proposal.to_string());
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
        let kind = proposal.word("kind");
        let ((observers, targets), operators) = (self.observers(proposal), self.operators());
        let is_v2 = self.charter.is_version_2();
        let approving = votes.signers(&operators).len();
        let mut voices = votes.signers(&observers).len() + approving;
        let mut policy = self.policy(class(kind), leaf.word("cluster"));
        if is_v2 && !observers.is_empty() {
            voices += votes.signers(&targets).len();
        } else if is_v2 && kind != "abandon" {
            policy = Policy { numerator: 1, denominator: 2, min: policy.min.max(2), ..policy };
        }
        self.newest = proposal.clone();
        let keeps_all =
            proposal.params("dead").next().is_none() && proposal.params("accept-loss").eq(["0"]);
        if proposal.returning().is_some() && keeps_all {
            policy.operators = 1;
        }
        let electorate = match class(kind) {
            _ if observers.is_empty() => operators.len(),
            "irreversible" => observers.len() + operators.len(),
            _ => observers.len(),
        };
        let need = policy.min.max(electorate * policy.numerator / policy.denominator + 1);
        if self.overridden_late.contains(&proposal.digest()) {
            return Err(format!("decision {number} counts votes from before its override"));
        }
        let is_undo = matches!(kind, "unban-peer" | "unisolate-member");
        let alone = if is_undo { operators.len() / 2 + 1 } else { operators.len() };
        let win_alone = self.charter.is_version_3()
            && matches!(class(kind), "local" | "cluster")
            && approving >= policy.min.max(2).max(alone);
        if (voices < need && !win_alone) || approving < policy.operators {
            return Err(format!(
                "decision {number} ({kind}) has {voices} of {need} approvals, {approving} of {} operators",
                policy.operators
            ));
        }
        if is_v2 && approving == 0 && super::budget::is_planned(proposal) {
            return Err(format!(
                "decision {number} is a planned restart that no operator approved"
            ));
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

    fn operators(&self) -> Vec<Key> {
        let lines = self.charter.words("operator").filter_map(|line| line.split(' ').nth(1));
        lines.filter_map(Key::read).collect()
    }

    /// Returns the observers that count in n, and those of the targets. Failure domains do not occur
    /// here.
    fn observers(&self, proposal: &Part) -> (Vec<Key>, Vec<Key>) {
        let kind = proposal.word("kind");
        let (mut counted, mut targets) = (Vec::new(), Vec::new());
        let target = proposal.word("target").strip_prefix("member:").unwrap_or_default();
        let is_listed = |set, member| {
            self.charter.is_version_2() && proposal.params(set).any(|listed| listed == member)
        };
        for line in self.charter.words("agent").filter(|_| !UNPROBED.contains(&kind)) {
            let words: Vec<&str> = line.split(' ').collect();
            let [cluster, member, "observer", vkey] = words[..] else { continue };
            let is_dead = self.tombstones.contains_key(member) || is_listed("dead", member);
            if cluster != proposal.word("cluster") || is_dead {
                continue;
            }
            let own = (class(kind) != "local" && member == target) || is_listed("fenced", member);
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
const UNPROBED: [&str; 6] =
    ["halt", "resume", "readmit", "revoke-key", "activate-region", "promote-replay"];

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
