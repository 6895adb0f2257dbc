//! **consent**: f parties decide nothing and end nothing, and a host executes only what its owner allows.
//!
//! It counts parties by the charter's text and by the signatures that it verifies itself.

use std::collections::{BTreeMap, BTreeSet};

use super::authority::class;
use super::text::{Key, Leaf, Part};
use super::{Action, Event, Guarantee, Setting};

#[derive(Debug, Default)]
pub(super) struct Consent {
    /// The first charter, by which each host knows its owner's operators.
    founding: Part,
    charter: Part,
    byzantine: BTreeSet<String>,
    /// Each honest party's setting for restarts and runs.
    restarts: BTreeMap<String, Setting>,
    /// The members whose agents the log convicts of equivocation.
    offenders: BTreeSet<String>,
    decisions: BTreeMap<u64, Leaf>,
    /// The parties that have reported harm, by decision.
    harmed: BTreeMap<u64, BTreeSet<String>>,
}

impl Guarantee for Consent {
    fn name(&self) -> &'static str {
        "consent"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::ByzantineParty(name) => drop(self.byzantine.insert((*name).to_owned())),
            Event::HonestParty { name, restarts } => {
                self.restarts.insert((*name).to_owned(), *restarts);
            }
            Event::Leaf(leaf) if leaf.index == 0 => {
                (self.founding, self.charter) = (leaf.parts[0].clone(), leaf.parts[0].clone());
            }
            Event::Leaf(leaf) if self.charter.has_parties() => return self.leaf(leaf),
            Event::Started(action) | Event::Reapplied(action) if self.founding.has_parties() => {
                return self.executed(action);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Consent {
    fn leaf(&mut self, leaf: &Leaf) -> Result<(), String> {
        if matches!(leaf.kind(), "act" | "charter" | "override" | "pause") {
            self.check_rights(&leaf.parts[0])?;
        }
        match leaf.kind() {
            "charter" => {
                let signed = self.needs(self.quorum(), &leaf.parts[0], "an amendment");
                let signed = signed.and_then(|()| self.check_new_keys(&leaf.parts[0]));
                self.charter = leaf.parts[0].clone();
                signed
            }
            "decision" => {
                self.decisions.insert(leaf.number("number"), leaf.clone());
                self.decided(leaf).and_then(|()| self.check_rollback(leaf))
            }
            "outcome" if leaf.part("report").is_some_and(|it| it.word("effect") == "harmful") => {
                let party = self.party_of(leaf.word("agent")).map(str::to_owned);
                self.harmed.entry(leaf.number("number")).or_default().extend(party);
                Ok(())
            }
            "evidence" => {
                let key = leaf.word("key");
                let line = self.charter.words("agent").find(|line| line.ends_with(key));
                self.offenders.extend(line.map(|line| column(line, 1).to_owned()));
                Ok(())
            }
            "override" if leaf.word("rule") == "start-permit" => {
                self.needs(self.quorum(), &leaf.parts[0], "a permit")
            }
            "act" if leaf.word("act") == "enrol" => self.enrolled(&leaf.parts[0]),
            "void" if leaf.word("cause") == "vetoed" => {
                let veto = leaf.part("veto").ok_or("a veto without its note")?;
                let proposal = leaf.part("proposal").ok_or("a veto without its proposal")?;
                let by = self.parties_of(veto);
                let binds_others = !self.owner(proposal).is_some_and(|owner| by.contains(owner));
                if binds_others { self.needs(self.faults() + 1, veto, "a veto") } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    fn decided(&self, leaf: &Leaf) -> Result<(), String> {
        let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
        let votes = leaf.part("vote").ok_or("a decision without votes")?;
        let (kind, target) = (proposal.word("kind"), proposal.word("target"));
        let what = format!("decision {} ({kind} {target})", leaf.number("number"));
        let is_own = class(kind) == "local"
            && self.owner(proposal).is_some_and(|owner| self.parties_of(votes).contains(owner));
        self.needs(if is_own { self.faults() + 1 } else { self.quorum() }, votes, &what)?;
        let people = self.parties_among(self.charter.words("operator"), votes).len();
        if kind == "run" && people < self.quorum() {
            return Err(format!("{what} has the people of {people} of {} parties", self.quorum()));
        }
        if kind == "ban-peer" && !self.is_offender(target) && self.byzantine.len() <= self.faults()
        {
            return Err(format!("{what} has no evidence"));
        }
        Ok(())
    }

    /// Checks that a party has signed each amendment that gives it an operator's or an agent's key.
    fn check_new_keys(&self, next: &Part) -> Result<(), String> {
        let is_new = |key: &str, line: &&str| self.charter.words(key).all(|known| known != *line);
        let operators = next.words("operator").filter(|line| is_new("operator", line));
        let agents = next.words("agent").filter(|line| is_new("agent", line));
        let agents = agents.filter_map(|line| party_of_member(next, column(line, 1)));
        let signed = self.parties_of(next);
        for party in operators.map(|line| column(line, 0)).chain(agents) {
            let exists = self.charter.words("operator").any(|line| column(line, 0) == party);
            if exists && !signed.contains(party) {
                return Err(format!("an amendment gives {party} a key without its signature"));
            }
        }
        Ok(())
    }

    /// Checks that f parties roll no ban back. Only a rollback continues a decision that can still start.
    fn check_rollback(&self, leaf: &Leaf) -> Result<(), String> {
        let number = leaf.number("continues");
        let Some(before) = self.decisions.get(&number) else { return Ok(()) };
        let is_ban = leaf.part("proposal").is_some_and(|it| it.word("kind") == "ban-peer");
        let have = self.harmed.get(&number).map_or(0, BTreeSet::len);
        if is_ban && leaf.number("time") <= before.number("expires") && have <= self.faults() {
            return Err(format!("ban {number} is rolled back on the word of {have} parties"));
        }
        Ok(())
    }

    /// Checks that no key with the line `rule * rights-<operator> vote` has signed `note`.
    fn check_rights(&self, note: &Part) -> Result<(), String> {
        let limited = self.charter.words("rule").filter_map(|it| it.strip_prefix("* rights-"));
        for operator in limited.map(|rule| column(rule, 0)) {
            let lines = self.charter.words("operator");
            let own = lines.filter(|line| line.contains(&format!("/operator/{operator}+")));
            let keys: Vec<Key> = own.filter_map(|line| Key::read(column(line, 1))).collect();
            if !note.signers(&keys).is_empty() {
                return Err(format!("{operator} may only vote, and has signed a {}", note.kind()));
            }
        }
        Ok(())
    }

    /// Checks that only its own party, or a quorum, replaces an agent's journal.
    fn enrolled(&self, act: &Part) -> Result<(), String> {
        let agent = act.word("subject").split('+').next().unwrap_or_default();
        if self.party_of(agent).is_some_and(|party| self.parties_of(act).contains(party)) {
            return Ok(());
        }
        self.needs(self.quorum(), act, "the enrolment of another party's agent")
    }

    fn executed(&self, action: &Action) -> Result<(), String> {
        // The label of an agent is the name of its member.
        let Some(party) = party_of_member(&self.founding, &action.agent) else { return Ok(()) };
        let (Some(restarts), Some(leaf)) =
            (self.restarts.get(party), self.decisions.get(&action.number))
        else {
            return Ok(());
        };
        let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
        let votes = leaf.part("vote").ok_or("a decision without votes")?;
        let operators = self.founding.words("operator").filter(|line| column(line, 0) == party);
        let operators: Vec<Key> = operators.filter_map(|line| Key::read(column(line, 1))).collect();
        let has_operator = !votes.signers(&operators).is_empty();
        let (kind, target) = (proposal.word("kind"), proposal.word("target"));
        let is_allowed = match (kind, restarts) {
            ("restart" | "run", Setting::Allow) => true,
            ("restart" | "run", Setting::Refuse) => false,
            ("ban-peer", _) => has_operator || self.is_offender(target),
            _ => has_operator,
        };
        if is_allowed {
            return Ok(());
        }
        Err(format!("{} executes {kind} {target} against its owner's settings", action.agent))
    }

    fn is_offender(&self, target: &str) -> bool {
        target.strip_prefix("member:").is_some_and(|member| self.offenders.contains(member))
    }

    fn count(&self) -> usize {
        party_count(&self.charter)
    }

    fn faults(&self) -> usize {
        party_faults(&self.charter)
    }

    fn quorum(&self) -> usize {
        (self.count() + self.faults()) / 2 + 1
    }

    fn needs(&self, need: usize, note: &Part, what: &str) -> Result<(), String> {
        let have = self.parties_of(note).len();
        if have >= need { Ok(()) } else { Err(format!("{what} has {have} of {need} parties")) }
    }

    /// Returns the parties that have validly signed `note`.
    fn parties_of(&self, note: &Part) -> BTreeSet<&str> {
        self.parties_among(self.charter.words("operator").chain(self.charter.words("agent")), note)
    }

    /// Returns the parties that have signed `note` with a key of these charter `lines`.
    fn parties_among<'a>(
        &self,
        lines: impl Iterator<Item = &'a str>,
        note: &Part,
    ) -> BTreeSet<&str> {
        let keys: Vec<Key> = lines.filter_map(|line| Key::read(line.rsplit(' ').next()?)).collect();
        note.signers(&keys).into_iter().filter_map(|name| self.party_of(name)).collect()
    }

    fn party_of(&self, name: &str) -> Option<&str> {
        let is_named = |line: &&str| line.contains(&format!(" {name}+"));
        if let Some(operator) = self.charter.words("operator").find(is_named) {
            return Some(column(operator, 0));
        }
        party_of_member(&self.charter, column(self.charter.words("agent").find(is_named)?, 1))
    }

    /// Returns the target's party, if it owns every executor too.
    fn owner(&self, proposal: &Part) -> Option<&str> {
        let member = proposal.word("target").strip_prefix("member:")?;
        let party = party_of_member(&self.charter, member)?;
        proposal.words("executor").all(|name| self.party_of(name) == Some(party)).then_some(party)
    }
}

fn party_count(charter: &Part) -> usize {
    charter.words("operator").map(|line| column(line, 0)).collect::<BTreeSet<_>>().len()
}

/// Returns f for a charter with parties.
pub(super) fn party_faults(charter: &Part) -> usize {
    (party_count(charter) - 1) / 3
}

/// Reads the line `member <cluster> <member> <party>`.
pub(super) fn party_of_member<'a>(charter: &'a Part, member: &str) -> Option<&'a str> {
    charter.words("member").find(|line| column(line, 1) == member).map(|line| column(line, 2))
}

fn column(line: &str, at: usize) -> &str {
    line.split(' ').nth(at).unwrap_or_default()
}
