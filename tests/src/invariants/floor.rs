//! **floor**: no decision leaves fewer working members than the charter requires, or less than a majority.
//!
//! A member is out if all agents know that it is down, if a decision took it out, or if it has not worked since the
//! last action on it ended badly. Observations from before such an action do not count.

use std::collections::{BTreeMap, BTreeSet};

use super::consent::party_of_member;
use super::text::{Leaf, Part};
use super::{Event, Guarantee};

/// Kinds that take a working member away, for a moment or for longer.
const DISTURBING: [&str; 6] =
    ["restart", "clean-disk", "isolate-member", "remove-member", "wipe-member", "resync"];

/// The kinds after which an earlier time to live no longer brings their target back.
const REPLACING_AN_UNDO: [&str; 9] = [
    "isolate-member",
    "unisolate-member",
    "ban-peer",
    "unban-peer",
    "remove-member",
    "add-member",
    "readmit",
    "failover",
    "activate-region",
];

/// An action on a member, under whatever number it goes on.
#[derive(Debug, Clone, Default)]
struct MemberAction {
    member: String,
    /// For how long it takes the member out.
    takes_out_ms: Option<u64>,
    brings_back: bool,
    /// The member was out when this began, and no undo brings it back any more.
    drops_undo: bool,
    /// When it can start at the latest, under this number.
    expires: u64,
    went_badly: bool,
}

#[derive(Debug, Default)]
pub(super) struct Floor {
    charter: Part,
    /// Since when members do not work.
    down: BTreeMap<String, u64>,
    /// The subset that all agents know to be down.
    known_down: BTreeSet<String>,
    /// When members have begun to work again: for a while facts say otherwise.
    back: BTreeMap<String, u64>,
    /// The members listed as dead, which do not count towards the majority.
    dead: BTreeSet<String>,
    /// The number of voters outside the charter.
    outside: usize,
    member_actions: BTreeMap<u64, MemberAction>,
    /// Until when members may be out.
    out: BTreeMap<String, u64>,
    /// When the last action on a member ended badly.
    setbacks: BTreeMap<String, u64>,
    /// The Byzantine parties, whose agents may call their own members down at any time.
    byzantine: BTreeSet<String>,
}

impl Guarantee for Floor {
    fn name(&self) -> &'static str {
        "floor"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Leaf(leaf) => match leaf.kind() {
                "charter" => self.charter = leaf.parts[0].clone(),
                "decision" => return self.decided(leaf),
                "outcome" => {
                    let effect = leaf.part("report").map_or("", |report| report.word("effect"));
                    self.ended(leaf.number("number"), effect == "effective", leaf.number("time"));
                }
                _ => {}
            },
            Event::ByzantineParty(name) => drop(self.byzantine.insert((*name).to_owned())),
            Event::OutsideVoters(count) => self.outside = *count,
            Event::Down { now_ms, since, known } => {
                let back = self.down.keys().filter(|member| !since.contains_key(*member));
                self.back.extend(back.map(|member| (member.clone(), *now_ms)));
                self.down.clone_from(since);
                self.known_down.clone_from(known);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Floor {
    fn decided(&mut self, leaf: &Leaf) -> Result<(), String> {
        let (number, continues, time) =
            (leaf.number("number"), leaf.number("continues"), leaf.number("time"));
        let expires = leaf.number("expires");
        if continues != 0 {
            // It goes on with what was started.
            let member_action = self.member_actions.get(&continues).cloned().unwrap_or_default();
            self.member_actions.insert(number, MemberAction { expires, ..member_action });
            return Ok(());
        }
        let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
        if let Some(given_up) = proposal.word("target").strip_prefix("decision:") {
            self.ended(given_up.parse().unwrap_or_default(), false, time);
            return Ok(());
        }
        if let Some(dead) = self.alive(proposal) {
            return Err(format!("{dead} is declared dead, and worked just now"));
        }
        let kind = proposal.word("kind");
        let target = proposal.word("target");
        // A member's address is `<member>.example`.
        let banned = target.strip_prefix("peer:").and_then(|host| host.strip_suffix(".example"));
        let is_banned = kind == "ban-peer" && banned.is_some();
        let target = target.strip_prefix("member:").or(banned).unwrap_or_default().to_owned();
        // Acting on a member that is known to be down takes nothing away. One that is out for a limited time may be
        // back, or may never have left.
        let is_away = self.down.contains_key(&target)
            || party_of_member(&self.charter, &target)
                .is_some_and(|it| self.byzantine.contains(it))
            || self.back.get(&target).is_some_and(|back| time < back + self.rule("freshness"));
        let judged = if (DISTURBING.contains(&kind) || is_banned) && !is_away {
            self.enough(number, &target, time)
        } else {
            Ok(())
        };
        let lasts = proposal.words("param").find_map(|param| param.strip_prefix("ttl-ms "));
        let takes_out_ms = (kind == "isolate-member" || is_banned)
            .then(|| lasts.and_then(|ms| ms.parse().ok()))
            .flatten();
        let member_action = MemberAction {
            brings_back: kind == "unisolate-member",
            drops_undo: REPLACING_AN_UNDO.contains(&kind) && self.is_out(&target, time),
            member: target,
            takes_out_ms,
            expires,
            went_badly: false,
        };
        self.member_actions.insert(number, member_action);
        judged
    }

    /// Records a report, or that none is expected any more.
    fn ended(&mut self, number: u64, well: bool, time: u64) {
        let Some(member_action) = self.member_actions.get_mut(&number) else { return };
        member_action.went_badly |= !well;
        if member_action.went_badly {
            self.setbacks.insert(member_action.member.clone(), time);
        }
        if member_action.brings_back && !member_action.went_badly {
            self.out.remove(&member_action.member);
        } else if member_action.drops_undo {
            self.out.insert(member_action.member.clone(), u64::MAX);
        } else if let Some(lasts) = member_action.takes_out_ms {
            self.out.insert(member_action.member.clone(), member_action.expires.min(time) + lasts);
        }
    }

    fn is_out(&self, member: &str, time: u64) -> bool {
        self.out.get(member).is_some_and(|until| *until > time)
    }

    /// Whom a declaration lists as dead that has not been gone for long: not to answer is not death.
    fn alive(&mut self, declaration: &Part) -> Option<String> {
        let listed = declaration.words("param").filter_map(|param| param.strip_prefix("dead "));
        let members = listed.filter_map(|param| param.split(' ').next()).map(str::to_owned);
        let members: Vec<String> = members.collect();
        self.dead.extend(members.iter().cloned());
        // A signed stop or a fencing proof replaces the long silence.
        let is_proven = |member: &String| {
            let hows = ["stop", "proof"].map(|how| format!("dead {member} {how}:"));
            let mut params = declaration.words("param");
            self.down.contains_key(member)
                && params.any(|param| hows.iter().any(|how| param.starts_with(how)))
        };
        members.into_iter().find(|member| !self.known_down.contains(member) && !is_proven(member))
    }

    /// The charter's number for a rule in all clusters; 0 if it has none.
    fn rule(&self, name: &str) -> u64 {
        let number = |line: &str| line.strip_prefix("* ")?.strip_prefix(name)?.trim().parse().ok();
        self.charter.words("rule").find_map(number).unwrap_or_default()
    }

    fn enough(&self, number: u64, target: &str, time: u64) -> Result<(), String> {
        let lines = self.charter.words("member");
        let members: Vec<&str> = lines.filter_map(|line| line.split(' ').nth(1)).collect();
        let fell_before = |member: &str| {
            let (since, setback) = (self.down.get(member), self.setbacks.get(member));
            since.zip(setback).is_some_and(|(since, setback)| since <= setback)
        };
        let works = |member: &&&str| {
            **member != target
                && !self.known_down.contains(**member)
                && !self.is_out(member, time)
                && !fell_before(member)
        };
        let left = members.iter().filter(works).count();
        let voters = members.iter().filter(|member| !self.dead.contains(**member)).count();
        let voters = voters + self.outside;
        let is_bft = self.charter.words("rule").any(|rule| rule == "* quorum bft");
        let quorum = if is_bft { voters - voters.saturating_sub(1) / 3 } else { voters / 2 + 1 };
        let least = self.rule("min-healthy").max(quorum as u64);
        if left as u64 >= least {
            return Ok(());
        }
        Err(format!("decision {number} leaves {left} members at work, {least} are needed"))
    }
}
