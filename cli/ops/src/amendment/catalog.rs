//! The names of a charter's tunable values, and the position of each in the charter's text.

use quorate_attest::charter::{
    BAN_CAP_FAULTS, Charter, ENFORCER_ROLE, FAILOVER_LOSS_RULE, ROLE_RULE_PREFIX,
};
use quorate_attest::id::{ClusterId, Digest, MemberId, Word};
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::Scope;
use quorate_attest::preflight::Loss;
use quorate_proto::names::last;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Duration,
    Count,
    Percent,
    CountOrPercent,
    /// A count, or `f` for the members that the quorum can spare.
    CountOrFaults,
    Fraction,
    Loss,
    Label,
    Member,
    /// One word, such as a URL.
    Address,
    /// The digest of an authority's key.
    KeyDigest,
    /// A label, or `none`.
    Domain,
    OneOf(&'static [&'static str]),
}

impl Syntax {
    /// Converts a value that a person typed to the charter's word.
    pub(super) fn parse(self, value: &str) -> Option<String> {
        let count = |text: &str| text.parse::<u32>().ok();
        let percent = |text: &str| count(text).filter(|percent| *percent <= 100);
        let label = || value.parse::<ClusterId>().ok().map(|label| label.to_string());
        match self {
            Self::Duration => {
                let duration = humantime::parse_duration(value).ok();
                let whole = duration.filter(|it| it.subsec_nanos() % 1_000_000 == 0)?;
                whole.as_millis().to_string().parse::<Span>().ok().map(|span| span.to_string())
            }
            Self::CountOrFaults if value == BAN_CAP_FAULTS => Some(value.to_owned()),
            Self::Count | Self::CountOrFaults => count(value).map(|count| count.to_string()),
            Self::Percent => {
                percent(value.strip_suffix('%').unwrap_or(value)).map(|it| it.to_string())
            }
            Self::CountOrPercent => match value.strip_suffix('%') {
                Some(share) => percent(share).map(|share| format!("{share}%")),
                None => Self::Count.parse(value),
            },
            Self::Fraction => {
                let (above, below) = value.split_once('/')?;
                let (above, below) = (count(above)?, count(below)?);
                (above < below).then(|| format!("{above}/{below}"))
            }
            Self::Loss => value.parse::<Loss>().ok().map(|loss| loss.to_string()),
            Self::Domain if value == "none" => Some("-".to_owned()),
            Self::Label | Self::Domain => label(),
            Self::Member => value.parse::<MemberId>().ok().map(|member| member.to_string()),
            Self::Address => value.parse::<Word>().ok().map(|word| word.to_string()),
            Self::KeyDigest => value.parse::<Digest>().ok().map(|digest| digest.to_string()),
            Self::OneOf(words) => words.contains(&value).then(|| value.to_owned()),
        }
    }

    /// Formats the charter's word. Different words never look the same, so a diff hides nothing.
    pub(super) fn show(self, word: &str) -> String {
        let shown = match self {
            Self::Duration => word.parse::<Span>().ok().map(|span| span.words().to_string()),
            Self::Percent => Some(format!("{word}%")),
            Self::Domain if word == "-" => Some("none".to_owned()),
            Self::Domain if word == "none" => None,
            Self::Count
            | Self::CountOrPercent
            | Self::CountOrFaults
            | Self::Fraction
            | Self::Loss
            | Self::Label
            | Self::Member
            | Self::Address
            | Self::KeyDigest
            | Self::Domain
            | Self::OneOf(_) => Some(word.to_owned()),
        };
        shown.unwrap_or_else(|| format!("{word:?}"))
    }

    pub(super) fn expected(self) -> String {
        match self {
            Self::Duration => "a duration with a unit, such as 500ms, 90s, 5m or 1h30m".to_owned(),
            Self::Count => "a whole number".to_owned(),
            Self::Percent => "a percentage from 0% to 100%".to_owned(),
            Self::CountOrPercent => "a whole number, or a percentage up to 100%".to_owned(),
            Self::CountOrFaults => "a whole number, or f".to_owned(),
            Self::Fraction => "a fraction below 1, such as 2/3".to_owned(),
            Self::Loss => "a number, unknown or NUMBER+unknown".to_owned(),
            Self::Label => "a name of lower-case letters, digits and hyphens".to_owned(),
            Self::Domain => "a name of lower-case letters, digits and hyphens, or none".to_owned(),
            Self::Member => "a member's name".to_owned(),
            Self::Address => {
                "a short address in ASCII without spaces, such as mailto:ops@example.org".to_owned()
            }
            Self::KeyDigest => "sha256:…, as `quorate tls create-authority` prints it".to_owned(),
            Self::OneOf(words) => words.join(" or "),
        }
    }
}

/// One value of a line: the last part of its name, its syntax and its meaning.
pub(super) type Field = (&'static str, Syntax, &'static str);

const SKEW: &[Field] = &[("", Syntax::Duration, "largest difference between two correct clocks")];
const MAX_AGE: &[Field] =
    &[("", Syntax::Duration, "oldest log head on which a member or an action may start")];
const FAULTS: &[Field] = &[("", Syntax::Count, "Byzantine coordinators tolerated")];
const VERSION: &[Field] =
    &[("", Syntax::OneOf(&["1", "2", "3", "4", "5"]), "rules version; unset: 1")];
const CLASS: &[Field] = &[
    (
        "share",
        Syntax::Fraction,
        "share of the agents, or for a charter of the operators, to exceed",
    ),
    ("min-approvals", Syntax::Count, "fewest approvals"),
    ("min-operators", Syntax::Count, "fewest operators among the approvals"),
    ("veto-window", Syntax::Duration, "wait after approval, unless all operators approved"),
    ("start-window", Syntax::Duration, "time that the executor has to start"),
];
const BUDGET: &[Field] = &[
    ("burst", Syntax::Count, "most decisions at once; unset: no limit"),
    ("period", Syntax::Duration, "time to regain one decision"),
    ("cooldown", Syntax::Duration, "wait after an action completes"),
];
const CLUSTER: &[Field] = &[
    ("adapter", Syntax::Label, "adapter that executes irreversible actions"),
    ("gate", Syntax::OneOf(&["closed", "open"]), "gates' behaviour without coordinators"),
];
const HOST: &[Field] = &[("", Syntax::Member, "member on this coordinator's host")];
const RETIRED: &[Field] = &[(
    "",
    Syntax::OneOf(&[quorate_attest::charter::RETIRED_OFF]),
    "member of a replaced host, until operators attest that it is powered off",
)];
const DOMAIN: &[Field] = &[("domain", Syntax::Domain, "failure domain; with parties, the owner")];
const MODE: &[Field] =
    &[("agent", Syntax::OneOf(&["observer", "mute"]), "whether the member's agent votes")];
const ROLE: &[Field] = &[(
    "",
    Syntax::OneOf(&[ENFORCER_ROLE]),
    "enforcer: applies bans, outside the quorum; unset: part of the quorum",
)];

const PARTIES: &[Field] =
    &[("", Syntax::OneOf(&["on"]), "each failure domain is a party with one vote")];

/// The rules `PREFIX-ID` about parties and rights, whose settings are called `SUBJECT.ID.FIELD`.
const PARTY_RULES: &[(&str, &str, &[Field])] = &[
    ("party", "coordinator", &[("party", Syntax::Label, "party that owns the coordinator")]),
    ("authority", "party", &[("authority", Syntax::KeyDigest, "key of the party's TLS authority")]),
    ("rights", "operator", &[("rights", Syntax::OneOf(&["vote"]), "vote: the key may only vote")]),
];

/// The rules that may be set for all clusters or for one.
const RULES: &[(&str, &[Field])] = &[
    (
        "grace",
        &[("", Syntax::Duration, "silence before a member may count as dead; unset: max-age")],
    ),
    ("freshness", &[("", Syntax::Duration, "how long an observation counts; unset: max-age")]),
    ("lease", &[("", Syntax::Duration, "survivor's wait for members that fence themselves")]),
    ("hold", &[("", Syntax::Duration, "delay of automatic actions")]),
    (
        FAILOVER_LOSS_RULE,
        &[("", Syntax::Loss, "data that an automatic failover may lose; unset: 0")],
    ),
    ("gap", &[("", Syntax::Duration, "least time between two decisions of a cluster")]),
    ("stuck", &[("", Syntax::Duration, "age at which a running action raises an alarm")]),
    ("min-healthy", &[("", Syntax::CountOrPercent, "fewest healthy members")]),
    (
        "ban-cap",
        &[("", Syntax::CountOrFaults, "most concurrent bans; f: what the quorum can spare")],
    ),
    ("quorum", &[("", Syntax::OneOf(&["majority", "bft", "none"]), "guarded system's quorum")]),
    (
        "retry-cap",
        &[
            ("per-kind", Syntax::Count, "most attempts of one kind on one target"),
            ("per-target", Syntax::Count, "most attempts on one target"),
            ("clear-after", Syntax::Duration, "time after a success that clears the count"),
        ],
    ),
    (
        "storm",
        &[
            ("percent", Syntax::Percent, "share of unhealthy members above which automation stops"),
            ("quiet", Syntax::Duration, "automation's wait after a storm"),
        ],
    ),
];

/// The contacts, which `incident show` and notifications name.
const CONTACTS: &[(&str, &[Field])] = &[
    ("primary", &[("", Syntax::Address, "first on-call contact")]),
    ("secondary", &[("", Syntax::Address, "second on-call contact")]),
    ("escalation", &[("", Syntax::Address, "contact when the on-call contacts need help")]),
    ("status-page", &[("", Syntax::Address, "where users are told of an incident")]),
];

/// A line with tunable values: `prefix`, the values joined by `separator`, and `suffix`.
#[derive(Debug, Clone)]
pub(super) struct Line {
    /// The first part of its values' names, with `CLUSTER/` if it is for one cluster.
    pub(super) name: String,
    pub(super) prefix: String,
    pub(super) suffix: String,
    pub(super) separator: &'static str,
    pub(super) fields: &'static [Field],
    /// Whether a charter may lack it.
    pub(super) is_optional: bool,
    /// The prefix of the line for all clusters, which applies without this one.
    pub(super) inherits: Option<String>,
}

impl Line {
    fn new(name: impl Into<String>, prefix: impl Into<String>, fields: &'static [Field]) -> Self {
        let (name, prefix, suffix) = (name.into(), prefix.into(), String::new());
        Self { name, prefix, suffix, separator: " ", fields, is_optional: false, inherits: None }
    }

    fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    fn ending(self, suffix: impl std::fmt::Display) -> Self {
        Self { suffix: format!(" {suffix}"), ..self }
    }

    /// Returns the full name of one of its values.
    pub(super) fn name_of(&self, field: &Field) -> String {
        let joins = !field.0.is_empty() && !self.name.ends_with('/');
        format!("{}{}{}", self.name, if joins { "." } else { "" }, field.0)
    }

    /// Returns its form for one cluster.
    fn narrowed(&self, cluster: &ClusterId) -> Self {
        Self {
            name: format!("{cluster}/{}", self.name),
            prefix: self.prefix.replacen('*', cluster.as_str(), 1),
            inherits: Some(self.prefix.clone()),
            ..self.clone().optional()
        }
    }
}

/// Returns the line of a setting such as `party.NAME.authority`. The charter need not have its subject
/// yet, because one amendment may add both.
pub(super) fn party_line(name: &str) -> Option<Line> {
    PARTY_RULES.iter().find_map(|(prefix, subject, fields)| {
        let id = name.strip_prefix(subject)?.strip_prefix('.')?;
        let id = id.strip_suffix(fields.first()?.0)?.strip_suffix('.')?;
        id.parse::<MemberId>().ok()?;
        Some(party_rule(prefix, subject, id, fields))
    })
}

fn party_rule(prefix: &str, subject: &str, id: &str, fields: &'static [Field]) -> Line {
    Line::new(format!("{subject}.{id}"), format!("rule * {prefix}-{id} "), fields).optional()
}

/// Lists every tunable line that `charter` has or could have.
pub(super) fn lines(charter: &Charter) -> Vec<Line> {
    let budget =
        |of| Line::new(format!("budget.{of}"), format!("budget * {of} "), BUDGET).optional();
    let classes = ["local", "cluster", "irreversible"];
    let mut scoped = Vec::new();
    for (rule, fields) in RULES {
        let line = Line::new(*rule, format!("rule * {rule} "), fields).optional();
        scoped.push(Line { separator: "/", ..line });
    }
    scoped.extend(classes.map(|class| Line::new(class, format!("class * {class} "), CLASS)));
    scoped.extend(classes.into_iter().chain(["target"]).map(budget));
    scoped.extend(CONTACTS.iter().map(|(role, fields)| {
        Line::new(format!("contact.{role}"), format!("rule * contact-{role} "), fields).optional()
    }));

    let mut all = vec![
        Line::new("version", "rule * version ", VERSION).optional(),
        Line::new("faults", "faults ", FAULTS),
        Line::new("skew", "skew ", SKEW),
        Line::new("max-age", "max-age ", MAX_AGE),
    ];
    all.extend(scoped.iter().cloned());
    all.push(budget("global"));
    // An amendment has no veto window and no start window.
    all.push(Line::new("charter", "class * charter ", &CLASS[..3]).ending("0 0"));
    for line in &charter.operator {
        let name = format!("operator.{}", last(line.key.name().as_str()));
        all.push(Line::new(name, "operator ", DOMAIN).ending(&line.key));
    }
    all.push(Line::new("parties", "rule * parties ", PARTIES).optional());
    for (prefix, subject, fields) in PARTY_RULES {
        let general = charter.rule.iter().filter(|line| line.scope == Scope::All);
        let ids =
            general.filter_map(|line| line.rule.as_str().strip_prefix(prefix)?.strip_prefix('-'));
        all.extend(ids.map(|id| party_rule(prefix, subject, id, fields)));
    }
    for cluster in charter.cluster.iter().map(|line| &line.name) {
        all.push(Line::new(format!("{cluster}/"), format!("cluster {cluster} "), CLUSTER));
        all.extend(scoped.iter().map(|line| line.narrowed(cluster)));
        all.extend(charter.node_ids().map(|id| {
            let prefix = format!("rule {cluster} host-{id} ");
            Line::new(format!("{cluster}/host-{id}"), prefix, HOST).optional()
        }));
    }
    for (cluster, key, _) in charter.retired_keys() {
        let prefix = format!("rule {cluster} retired-{key} ");
        all.push(Line::new(format!("{cluster}/retired-{key}"), prefix, RETIRED).optional());
    }
    for line in &charter.member {
        let (cluster, member) = (&line.cluster, &line.member);
        let name = format!("{cluster}/member.{member}");
        let role = format!("rule {cluster} {ROLE_RULE_PREFIX}{member} ");
        all.push(Line::new(name.clone(), format!("member {cluster} {member} "), DOMAIN));
        all.push(Line::new(format!("{name}.role"), role, ROLE).optional());
    }
    for line in &charter.agent {
        let (cluster, member) = (&line.cluster, &line.member);
        let name = format!("{cluster}/member.{member}");
        all.push(Line::new(name, format!("agent {cluster} {member} "), MODE).ending(&line.key));
    }
    all
}
