//! The settlement: lines by which a charter gives the log what a restore lost (rules version 3).
//!
//! ```text
//! rule * settlement <the charter's epoch>
//! rule * settle-0001 decided,shop,4;
//! rule * settle-0002 life:shop/n2,1.31,readmitted,1.5,host2,/var/lib/etcd;
//! ```
//!
//! The `settle-` values, joined in order, are records that end in `;`. A comma separates words, and
//! `%25`, `%2c` and `%3b` stand for `%`, `,` and `;`. Lines that a later charter carries over name
//! an earlier epoch, and have no effect.

use std::collections::BTreeMap;

use super::parties::RIGHTS_PREFIX;
use super::{AgentLine, Charter, ClusterLine, MemberLine, OperatorLine, RuleLine, Version};
use crate::id::ClusterId;
use crate::key::VerifierKey;
use crate::memory::{Entry, Subject, Topic};
use crate::operator_statement::Scope;
use crate::text::{Statement as _, TextError, decimal};

const HEADER: &str = "settlement";
const PART: &str = "settle-";
/// The longest value of a `rule` line.
const PART_BYTES: usize = 200;
/// The `rule` lines that belong to a member or a key.
const ROSTER_RULES: [&str; 6] =
    ["member-", "probe-", "rotated-", "retired-", super::HOST_RULE_PREFIX, RIGHTS_PREFIX];
const ESCAPES: [(&str, &str); 3] = [("%", "%25"), (",", "%2c"), (";", "%3b")];

/// The registers that operators set after a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settlement {
    /// Each cluster's newest decision at the time of the draft, or 0. After a further decision, the
    /// cluster's entries have no effect: the operators have not seen that state.
    pub decided: BTreeMap<ClusterId, u64>,
    /// The new contents.
    pub entries: BTreeMap<Subject, Entry>,
}

impl Settlement {
    fn parts(&self) -> Vec<String> {
        let decided = self.decided.iter().map(|(name, number)| format!("decided {name} {number}"));
        let records = decided.chain(self.entries.iter().map(|(subject, it)| it.line(subject)));
        let split = |record: String| {
            let escaped = ESCAPES.iter().fold(record, |text, (from, to)| text.replace(from, to));
            let record: Vec<char> = escaped.replace(' ', ",").chars().chain([';']).collect();
            record.chunks(PART_BYTES).map(String::from_iter).collect::<Vec<_>>()
        };
        records.flat_map(split).collect()
    }

    fn parse(joined: &str) -> Option<Self> {
        let mut settlement = Self::default();
        for record in joined.strip_suffix(';')?.split(';') {
            let escapes = ESCAPES.iter().rev();
            let line =
                escapes.fold(record.replace(',', " "), |it, (to, from)| it.replace(from, to));
            if let Some(rest) = line.strip_prefix("decided ") {
                let (cluster, number) = rest.split_once(' ')?;
                settlement.decided.insert(cluster.parse().ok()?, decimal(number)?);
            } else {
                let (subject, entry) = Entry::parse(&line).ok()?;
                settlement.entries.insert(subject, entry);
            }
        }
        Some(settlement)
    }
}

impl Charter {
    /// Returns the settlement that takes effect with this charter.
    pub fn settlement(&self) -> Option<Settlement> {
        self.settlement_header()?;
        let parts = self.rule.iter().filter(|line| is_part(line));
        Settlement::parse(&parts.map(|line| line.value.as_str()).collect::<String>())
    }

    /// Returns the `settlement` line if the lines that it announces cannot be read.
    pub fn invalid_settlement(&self) -> Option<&RuleLine> {
        self.settlement_header().filter(|_| self.settlement().is_none())
    }

    /// Removes the lines of a settlement.
    pub fn drop_settlement(&mut self) {
        self.rule.retain(|line| !is_part(line) && !is_header(line));
    }

    /// Returns this draft with `settlement`: its lines, its keys and members, and rules version 3
    /// unless the draft has a higher one.
    ///
    /// # Errors
    /// The result is no valid charter.
    pub fn settle(&self, settlement: &Settlement) -> Result<Self, TextError> {
        let mut charter = self.clone();
        charter.drop_settlement();
        charter.set_version(self.version().max(Version::V3));
        for (subject, entry) in &settlement.entries {
            charter.set_register(subject, entry.value.as_deref());
        }
        charter.drop_lines_of_unlisted_clusters();
        if charter.is_v4() {
            charter.drop_unused_party_rules();
        }
        let parts = settlement.parts();
        let header = (!parts.is_empty()).then(|| format!("* {HEADER} {}", self.epoch));
        let parts = parts.iter().zip(1_u32..).map(|(part, at)| format!("* {PART}{at:04} {part}"));
        charter.rule.extend(header.into_iter().chain(parts).filter_map(|it| RuleLine::read(&it)));
        Self::parse(&charter.text())
    }

    /// Returns the values of the registers that are lines of this charter.
    pub fn registers(&self) -> BTreeMap<Subject, String> {
        let mut all = BTreeMap::new();
        all.extend(self.operator.iter().map(|line| (of_operator(line), line.to_string())));
        all.extend(self.cluster.iter().map(|line| (of_cluster(line), line.to_string())));
        all.extend(self.member.iter().map(|line| (of_member(line), line.to_string())));
        all.extend(self.agent.iter().map(|line| (of_agent(line), line.to_string())));
        let rules = self.rule.iter().filter(|line| is_of_roster(line));
        all.extend(rules.map(|line| (of_rule(line), line.to_string())));
        all
    }

    /// Replaces the line of a register. A value that is not a line of that register changes nothing.
    fn set_register(&mut self, subject: &Subject, value: Option<&str>) {
        let rule = |text: &str| RuleLine::read(text).filter(is_of_roster);
        match subject.topic() {
            Topic::Operator => {
                put(&mut self.operator, of_operator, subject, value.map(OperatorLine::read));
            }
            Topic::Cluster => {
                put(&mut self.cluster, of_cluster, subject, value.map(ClusterLine::read));
            }
            Topic::Member => put(&mut self.member, of_member, subject, value.map(MemberLine::read)),
            Topic::Agent => put(&mut self.agent, of_agent, subject, value.map(AgentLine::read)),
            Topic::Rule if ROSTER_RULES.iter().any(|it| subject.name().starts_with(it)) => {
                put(&mut self.rule, of_rule, subject, value.map(rule));
            }
            Topic::Rule
            | Topic::Life
            | Topic::Survivor
            | Topic::Gate
            | Topic::Promotion
            | Topic::Disk
            | Topic::Absence
            | Topic::Ban => {}
        }
    }

    fn drop_lines_of_unlisted_clusters(&mut self) {
        let is_listed = |scope: &Scope| match scope {
            Scope::All => true,
            Scope::Cluster(name) => self.cluster.iter().any(|line| line.name == *name),
        };
        self.class.retain(|line| is_listed(&line.scope));
        self.budget.retain(|line| is_listed(&line.scope));
        self.rule.retain(|line| is_listed(&line.scope));
    }

    fn settlement_header(&self) -> Option<&RuleLine> {
        let line = self.rule.iter().find(|line| is_header(line))?;
        let is_own = decimal(line.value.as_str()) == Some(self.epoch.get());
        (is_own && self.is_v3()).then_some(line)
    }
}

/// Replaces the line of `subject` by `new`, or removes it. `Some(None)` is an unreadable line.
#[expect(clippy::option_option, reason = "a value may be absent, or present and unreadable")]
fn put<L>(lines: &mut Vec<L>, of: fn(&L) -> Subject, subject: &Subject, new: Option<Option<L>>) {
    if new.as_ref().is_none_or(|line| line.as_ref().is_some_and(|line| of(line) == *subject)) {
        lines.retain(|line| of(line) != *subject);
        lines.extend(new.flatten());
    }
}

fn id_of(key: &VerifierKey) -> &str {
    key.name().as_str().rsplit('/').next().unwrap_or_default()
}

fn of_operator(line: &OperatorLine) -> Subject {
    Subject::new(Topic::Operator, id_of(&line.key))
}

fn of_cluster(line: &ClusterLine) -> Subject {
    Subject::new(Topic::Cluster, &line.name)
}

fn of_member(line: &MemberLine) -> Subject {
    Subject::of(Topic::Member, &line.cluster, &line.member)
}

fn of_agent(line: &AgentLine) -> Subject {
    Subject::new(Topic::Agent, id_of(&line.key))
}

fn of_rule(line: &RuleLine) -> Subject {
    Subject::new(Topic::Rule, format_args!("{}/{}", line.scope, line.rule))
}

fn is_of_roster(line: &RuleLine) -> bool {
    ROSTER_RULES.iter().any(|prefix| line.rule.as_str().starts_with(prefix))
}

fn is_header(line: &RuleLine) -> bool {
    line.scope == Scope::All && line.rule.as_str() == HEADER
}

fn is_part(line: &RuleLine) -> bool {
    line.scope == Scope::All && line.rule.as_str().starts_with(PART)
}
