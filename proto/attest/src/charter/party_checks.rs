//! Validates the lines about parties and rights, and warns of weak arrangements.

use super::parties::{AUTHORITY_PREFIX, ON, PARTIES_RULE, RIGHTS_PREFIX, VOTE_ONLY, rights_rule};
use super::{Charter, CharterError, RuleLine};
use crate::operator_statement::Scope;

fn invalid(key: &'static str, found: impl ToString, why: &'static str) -> Result<(), CharterError> {
    Err(CharterError::Parties { key, found: found.to_string(), why })
}

impl Charter {
    /// Refuses a line about parties or rights that would have no effect, and anything without an owner.
    pub(super) fn check_parties(&self) -> Result<(), CharterError> {
        if !self.is_v4() {
            return Ok(());
        }
        self.rule.iter().try_for_each(|line| self.check_party_rule(line))?;
        if !self.has_parties() {
            return Ok(());
        }
        self.check_owners()?;
        self.check_authorities()
    }

    fn check_party_rule(&self, line: &RuleLine) -> Result<(), CharterError> {
        let (rule, value) = (line.rule.as_str(), line.value.as_str());
        let is_global = line.scope == Scope::All;
        if rule == PARTIES_RULE && !(is_global && value == ON) {
            return invalid("rule", line, "write `rule * parties on`, or remove the line");
        }
        if !rule.starts_with(RIGHTS_PREFIX) {
            return Ok(());
        }
        if !(is_global && value == VOTE_ONLY) {
            return invalid(
                "rule",
                line,
                "write `rule * rights-OPERATOR vote`, or remove the line",
            );
        }
        if !self.operator.iter().any(|operator| rights_rule(operator) == rule) {
            return invalid("rule", line, "it names no operator; correct the name or remove it");
        }
        Ok(())
    }

    fn check_owners(&self) -> Result<(), CharterError> {
        if let Some(line) = self.operator.iter().find(|line| line.domain.is_none()) {
            let why = "with parties, every operator has one; write its name in place of `-`";
            return invalid("operator", line.key.name(), why);
        }
        let parties = self.parties();
        let led = self.parties_of(self.full_operators());
        if let Some(party) = parties.difference(&led).next() {
            let why = "this party's keys may only vote; add an operator with full rights to it";
            return invalid("operator", party, why);
        }
        if parties.len() < 2 {
            let why = "the operators name only one party; add others, or remove the line";
            return invalid("rule", "* parties on", why);
        }
        let mut members = self.member.iter();
        if let Some(line) = members.find(|it| !it.domain.iter().any(|it| parties.contains(it))) {
            let why = "with parties, a member's line ends with a party that has an operator";
            return invalid("member", line, why);
        }
        let is_owned =
            |id: &u64| self.party_of_coordinator(*id).is_some_and(|it| parties.contains(&it));
        match self.node_ids().find(|id| !is_owned(id)) {
            Some(id) => invalid(
                "coordinator",
                id,
                "with parties, every coordinator has a line `rule * party-ID PARTY` that names a \
                 party with an operator",
            ),
            None => Ok(()),
        }
    }

    /// Once one authority is pinned only pinned ones count, so a party without a pin would be locked out.
    fn check_authorities(&self) -> Result<(), CharterError> {
        if !self.rule.iter().any(|line| line.rule.as_str().starts_with(AUTHORITY_PREFIX)) {
            return Ok(());
        }
        match self.parties().into_iter().find(|party| self.authority_of(party).is_none()) {
            Some(party) => invalid(
                "rule",
                format_args!("* {AUTHORITY_PREFIX}{party}"),
                "this line is missing or has no digest; pin the TLS authority of every party, or \
                 of none",
            ),
            None => Ok(()),
        }
    }

    /// Lists the ways in which the parties tolerate less than they may expect.
    pub fn party_warnings(&self) -> Vec<String> {
        if !self.is_v4() {
            let is_ignored = |line: &&RuleLine| {
                line.rule.as_str() == PARTIES_RULE || line.rule.as_str().starts_with(RIGHTS_PREFIX)
            };
            let warning = |line| {
                format!(
                    "`rule {line}` has no effect before rules version 4; raise the version with \
                     `quorate upgrade`"
                )
            };
            return self.rule.iter().filter(is_ignored).map(warning).collect();
        }
        let (parties, mut warnings) = (self.parties(), Vec::new());
        if self.has_parties() && self.party_faults() == 0 {
            warnings.push(format!(
                "{} parties tolerate no dishonest party: any one of them can veto or pause; four \
                 tolerate one",
                parties.len()
            ));
        }
        // One coordinator each is the least that a party can own, which the warning above covers.
        let allowed = self.faults.max(u32::from(self.party_faults() == 0)) as usize;
        for party in &parties {
            let is_own = |id: &u64| self.party_of_coordinator(*id).as_ref() == Some(party);
            let owned = self.node_ids().filter(is_own).count();
            if owned > allowed {
                warnings.push(format!(
                    "party {party} owns {owned} of {} coordinators, but the log tolerates only {} \
                     dishonest ones; give each party one of at least four coordinators, and set \
                     `faults`",
                    self.coordinators(),
                    self.faults
                ));
            }
        }
        warnings
    }
}
