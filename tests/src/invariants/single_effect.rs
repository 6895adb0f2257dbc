//! **single-effect**: one remediation of a cluster at a time, from `started` to its terminal record.
//!
//! A `run` may end without the hosts that have not started. In turn, a host starts only after the success of all
//! before it.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use super::text::{Leaf, Part};
use super::{Action, Event, Guarantee};

/// The longest time that an agent waits for the coordinators before an undo. An action that starts after their response
/// can overlap with the undo.
pub(super) const ASKED_WITHIN_MS: u64 = 3_500;

/// Whose report a decision still waits for.
#[derive(Debug, Default)]
struct Slot {
    number: u64,
    proposal: String,
    awaited: BTreeSet<String>,
    /// Whether a planned rollback is yet to be ordered, so that harm does not end the decision.
    rollback_to_come: bool,
    before: Option<Box<Slot>>,
}

#[derive(Debug, Default)]
pub(super) struct SingleEffect {
    slots: BTreeMap<String, Slot>,
    /// Each agent's running action.
    under_way: BTreeMap<String, Action>,
    /// The agents that have started each proposal.
    started: BTreeMap<String, BTreeSet<String>>,
    /// The hosts of each run in turn that have yet to succeed, in their order.
    turns: BTreeMap<String, Vec<String>>,
    /// The proposals that a cancellation has ended.
    cancelled: BTreeSet<String>,
    /// The members that enforce bans without voting. Each one's agent has the same label.
    enforcers: BTreeSet<String>,
    has_parties: bool,
}

impl Guarantee for SingleEffect {
    fn name(&self) -> &'static str {
        "single-effect"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Leaf(leaf) => self.leaf(leaf),
            Event::Started(action) => {
                self.started
                    .entry(action.proposal.clone())
                    .or_default()
                    .insert(action.agent.clone());
                self.may_start(action)?;
                let before = self.under_way.insert(action.agent.clone(), (*action).clone());
                match self.under_way.values().find(|other| other.number != action.number) {
                    Some(other) => Err(format!(
                        "{} starts {} while {} carries out {}",
                        action.agent, action.number, other.agent, other.number
                    )),
                    None if before.is_some_and(|before| before.number != action.number) => {
                        Err(format!("{} starts two decisions", action.agent))
                    }
                    None => Ok(()),
                }
            }
            // An executor's part of a ban may be over while another one is still at its own.
            Event::Undone(action) | Event::Reapplied(action) => {
                let is_heard = |other: &&Action| {
                    other.proposal != action.proposal
                        && other.at_ms + ASKED_WITHIN_MS < action.at_ms
                };
                match self.under_way.values().find(is_heard) {
                    Some(other) => Err(format!(
                        "{} acts on {} outside the slot while {} carries out {}",
                        action.agent, action.number, other.agent, other.number
                    )),
                    None => Ok(()),
                }
            }
            Event::Ended(action) => {
                self.under_way.remove(&action.agent);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl SingleEffect {
    fn may_start(&self, Action { agent, number, proposal, .. }: &Action) -> Result<(), String> {
        if self.cancelled.contains(proposal) {
            return Err(format!("{agent} starts {number} after its cancellation"));
        }
        match self.turns.get(proposal).and_then(|turns| turns.first()) {
            Some(next) if next != agent => {
                Err(format!("{agent} starts {number} before {next} has succeeded"))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn leaf(&mut self, leaf: &Leaf) -> Result<(), String> {
        let cluster = leaf.word("cluster").to_owned();
        match leaf.kind() {
            "charter" => {
                self.enforcers = enforcers(&leaf.parts[0]);
                self.has_parties = leaf.parts[0].has_parties();
                Ok(())
            }
            "decision" => self.decided(cluster, leaf),
            "outcome" => {
                self.reported(&cluster, leaf);
                Ok(())
            }
            "void" if leaf.cancelled().is_some() => self.cancelled(&cluster, leaf),
            "void" => {
                self.refused(&cluster, leaf);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn decided(&mut self, cluster: String, leaf: &Leaf) -> Result<(), String> {
        let (number, continues) = (leaf.number("number"), leaf.number("continues"));
        let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
        let id = proposal.digest();
        let running = self.slots.remove(&cluster);
        if proposal.word("kind") == "abandon" {
            // Two operators attest that the action has stopped, under all of its numbers.
            let chain = successors(running.as_ref(), |slot| {
                slot.before.as_deref().filter(|before| before.proposal == slot.proposal)
            });
            let given_up: BTreeSet<u64> = chain.map(|slot| slot.number).collect();
            self.under_way.retain(|_, action| !given_up.contains(&action.number));
            return Ok(());
        }
        let holds = running.as_ref().filter(|slot| !slot.awaited.is_empty());
        if let Some(slot) = holds
            && (slot.number != continues || slot.proposal != id)
        {
            return Err(format!(
                "decision {number} while {} still waits for {:?}",
                slot.number, slot.awaited
            ));
        }
        self.turns.entry(id.clone()).or_insert_with(|| turns(proposal));
        let has_rollback = proposal.words("param").any(|param| param.starts_with("rollback "));
        // An enforcer may apply and lift bans outside the slot, so a continuation need not wait for it.
        let may_spare =
            continues != 0 && matches!(proposal.word("kind"), "ban-peer" | "unban-peer");
        let is_awaited = |agent: &&str| {
            !may_spare || !self.enforcers.contains(agent.rsplit('/').next().unwrap_or_default())
        };
        // Among parties, a report of harm may be the end of an action that several of them execute: the
        // rollback needs f + 1 of them.
        let is_shared =
            proposal.word("kind") == "ban-peer" || proposal.words("executor").count() > 1;
        let may_stay = self.has_parties && is_shared;
        let slot = Slot {
            number,
            proposal: id,
            awaited: proposal.words("executor").filter(is_awaited).map(str::to_owned).collect(),
            rollback_to_come: has_rollback && continues == 0 && !may_stay,
            before: running.map(Box::new),
        };
        self.slots.insert(cluster, slot);
        Ok(())
    }

    fn reported(&mut self, cluster: &str, leaf: &Leaf) {
        let Some(slot) = self.slots.get_mut(cluster) else { return };
        let is_harm = leaf.part("report").is_some_and(|report| report.word("effect") == "harmful");
        if slot.number == leaf.number("number") && !(is_harm && slot.rollback_to_come) {
            let agent = leaf.word("agent");
            slot.awaited.remove(agent);
            // Its terminal record was written before: it had nothing more to measure.
            let label = agent.rsplit('/').next().unwrap_or_default();
            if let Some(turns) = self.turns.get_mut(&slot.proposal).filter(|_| is_success(leaf)) {
                turns.retain(|host| host != label);
            }
            self.under_way.retain(|of, action| of != label || action.number != slot.number);
        }
    }

    /// Checks that a cancellation frees the slot only of an action that was never started. The rest of a
    /// run may be cancelled after other hosts have reported.
    fn cancelled(&mut self, cluster: &str, leaf: &Leaf) -> Result<(), String> {
        let number = leaf.cancelled().unwrap_or_default();
        let has_started = |slot: &Slot| {
            let is_left = |host: &String| {
                !leaf.word("detail").ends_with(" rest-unclaimed")
                    || slot.awaited.iter().any(|agent| agent.ends_with(&format!("/{host}")))
            };
            self.started.get(&slot.proposal).is_some_and(|hosts| hosts.iter().any(is_left))
        };
        self.cancelled.extend(leaf.proposal());
        match self.slots.remove(cluster) {
            Some(slot) if slot.number != number => {
                Err(format!("decision {number} is cancelled, {} holds the slot", slot.number))
            }
            Some(slot) if has_started(&slot) => {
                Err(format!("decision {number} is cancelled after its action has started"))
            }
            Some(_) => Ok(()),
            None => Err(format!("decision {number} is cancelled, the slot is free")),
        }
    }

    /// A decision that the coordinators refused to sign leaves the slot as it was before.
    fn refused(&mut self, cluster: &str, leaf: &Leaf) {
        let Some(number) = leaf.word("detail").strip_prefix("refused ") else { return };
        let Some(slot) = self.slots.remove(cluster) else { return };
        if slot.number.to_string() != number {
            self.slots.insert(cluster.to_owned(), slot);
        } else if let Some(before) = slot.before {
            self.slots.insert(cluster.to_owned(), *before);
        }
    }
}

/// Reads the lines `param turn <position> <host>`.
fn turns(proposal: &Part) -> Vec<String> {
    let turn = |param: &str| {
        let (position, host) = param.strip_prefix("turn ")?.split_once(' ')?;
        Some((position.parse::<u64>().ok()?, host.to_owned()))
    };
    BTreeMap::from_iter(proposal.words("param").filter_map(turn)).into_values().collect()
}

fn is_success(outcome: &Leaf) -> bool {
    let said = |key| outcome.part("report").map_or("", |report| report.word(key));
    matches!((said("answer"), said("effect")), (_, "effective") | ("applied", "unmeasured"))
}

/// `rule <cluster> role-<member> enforcer`.
fn enforcers(charter: &Part) -> BTreeSet<String> {
    let member =
        |rule: &str| Some(rule.split_once(" role-")?.1.strip_suffix(" enforcer")?.to_owned());
    charter.words("rule").filter_map(member).collect()
}
