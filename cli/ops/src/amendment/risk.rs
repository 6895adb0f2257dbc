//! Finds the values of a valid charter that prevent or delay a recovery.

use std::collections::BTreeSet;

use quorate_attest::charter::{
    Charter, CharterWarning, ClusterLine, Missing, ROLE_RULE_PREFIX, RuleLine,
};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::Scope;
use quorate_attest::quorum::Electorate;
use quorate_attest::remediation::{Class, Kind};
use quorate_node::playbook::{Playbook, Step};

use crate::files::playbook;

/// The consequence of a [`Risk`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RiskKind {
    /// A recovery cannot happen.
    Unreachable,
    /// A recovery takes longer than its playbook allows.
    Slow,
    /// A recovery needs every operator or every member.
    Fragile,
    /// An action needs an operator or an override.
    Restricted,
    /// A pinned playbook is not available for the comparison.
    Unchecked,
}

/// A property of a charter that prevents or delays a recovery.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Risk {
    /// The consequence.
    pub kind: RiskKind,
    /// The cause and its effect.
    pub message: String,
    /// The way to avoid it.
    pub fix: String,
}

fn risk(kind: RiskKind, message: String, fix: impl Into<String>) -> Risk {
    Risk { kind, message, fix: fix.into() }
}

/// Lists the risks of `charter`, worst first. Shipped playbooks are known by their digests;
/// `playbooks` adds others.
pub(crate) fn risks(charter: &Charter, playbooks: &[Playbook]) -> BTreeSet<Risk> {
    let mut risks: BTreeSet<Risk> = fragile(charter).collect();
    if let Err(error) = quorate_core::check_numbers(charter) {
        let message = format!("the coordinators will refuse this charter: {error}");
        risks.insert(risk(RiskKind::Unreachable, message, "draft it with `quorate charter set`"));
    }
    for line in guarded(charter) {
        risks.extend(declaration(charter, &line.name));
        risks.extend(restrictions(charter, &line.name));
    }
    risks.extend(charter.rule.iter().filter_map(|line| ignored_role(charter, line)));
    let playbooks = pinned_playbooks(charter, playbooks);
    for pinned in &charter.playbook {
        let Some(playbook) = playbooks.iter().find(|it| it.pinned_by() == *pinned) else {
            let message =
                format!("the time limits of playbook {} were not checked", pinned.playbook);
            risks.insert(risk(RiskKind::Unchecked, message, "pass its file with --playbook"));
            continue;
        };
        for line in charter.cluster.iter().filter(|line| playbook.is_for(&line.adapter)) {
            risks.extend(timing(charter, line, playbook));
        }
    }
    risks
}

/// Returns the clusters that have a system to recover, unlike hosts that only run actions.
pub(crate) fn guarded(charter: &Charter) -> impl Iterator<Item = &ClusterLine> {
    charter.cluster.iter().filter(|line| !line.guards_nothing())
}

/// Returns the risk of a line that gives a member a role and has no effect.
pub(super) fn ignored_role(charter: &Charter, line: &RuleLine) -> Option<Risk> {
    let member: MemberId = line.rule.as_str().strip_prefix(ROLE_RULE_PREFIX)?.parse().ok()?;
    let Scope::Cluster(cluster) = &line.scope else { return None };
    charter.member(cluster, &member)?;
    if charter.enforcers(cluster).contains(&member) {
        return None;
    }
    let name = format!("{cluster}/member.{member}");
    Some(risk(
        RiskKind::Restricted,
        format!(
            "{member} counts towards the quorum of {cluster}, because an enforcer needs a mute \
             agent"
        ),
        format!("set {name}.agent=mute {name}.role=enforcer, or {name}.role=unset"),
    ))
}

/// Returns those of the shipped playbooks and of `others` that `charter` pins.
pub(crate) fn pinned_playbooks(charter: &Charter, others: &[Playbook]) -> Vec<Playbook> {
    let shipped = if charter.playbook.is_empty() { Vec::new() } else { playbook::shipped() };
    let all = others.iter().cloned().chain(shipped);
    all.filter(|playbook| playbook.check_pinned(charter).is_ok()).collect()
}

/// Lists the clusters for which `charter` pins a playbook with an automatic failover, among the shipped
/// ones and `others`.
pub fn failing_over<'a>(charter: &'a Charter, others: &[Playbook]) -> Vec<&'a ClusterId> {
    let mut pinned = pinned_playbooks(charter, others);
    pinned.retain(|it| it.steps.iter().any(|step| step.automatic && step.kind == Kind::Failover));
    let lines = charter.cluster.iter();
    let lines = lines.filter(|line| pinned.iter().any(|it| it.is_for(&line.adapter)));
    lines.map(|line| &line.name).collect()
}

fn fragile(charter: &Charter) -> impl Iterator<Item = Risk> {
    charter.warnings().into_iter().map(|warning| {
        let (missing, class, blocked) = match warning {
            CharterWarning::ClassFragile { cluster, class, missing, .. } => {
                (missing, class, format!("{class} actions on {cluster}"))
            }
            CharterWarning::CharterFragile { missing } => {
                (Missing::Operator(missing), Class::Charter, "every change of the charter".into())
            }
        };
        let (role, lost) = match &missing {
            Missing::Operator(_) => ("an operator", "one operator".to_owned()),
            Missing::Member(member) => ("a member", format!("member {member}")),
        };
        risk(
            RiskKind::Fragile,
            format!("losing {lost} blocks {blocked}"),
            format!("add {role}, or lower {class}.share, .min-approvals or .min-operators"),
        )
    })
}

/// Returns how many operators must approve a declaration that leaves one survivor, whichever it
/// is; `None` if all of them are too few.
pub(crate) fn operators_to_declare(charter: &Charter, cluster: &ClusterId) -> Option<usize> {
    let members: BTreeSet<MemberId> =
        charter.members(cluster).map(|it| it.member.clone()).collect();
    // The tally depends only on whether the survivor's agent votes.
    let mut survivors: Vec<_> = charter.agents(cluster).collect();
    survivors.sort_by_key(|line| line.mode.to_string());
    survivors.dedup_by_key(|line| line.mode);
    let mut most = 0;
    for survivor in survivors {
        let mut dead = members.clone();
        dead.remove(&survivor.member);
        let electorate = Electorate::of(charter, cluster, Kind::DeclareDead, None, &dead)?;
        if electorate.has_parties() {
            // The survivor's agent votes for one party, unless operators are required.
            let by_agent = electorate.policy.operators == 0 && electorate.has(survivor.key.name());
            most = most.max(electorate.need as usize - usize::from(by_agent));
            continue;
        }
        let wins = |count: &usize| {
            let operators = electorate.operators.iter().take(*count);
            let voters = operators.chain([survivor.key.name()]).cloned().collect();
            electorate.tally(&voters, &BTreeSet::new(), &BTreeSet::new()).is_won()
        };
        most = most.max((0..=electorate.operators.len()).find(wins)?);
    }
    Some(most)
}

fn declaration(charter: &Charter, cluster: &ClusterId) -> Option<Risk> {
    let lower = "lower irreversible.min-approvals or .min-operators, or add an operator";
    if !charter.fails_closed(cluster) {
        let message = format!("{cluster} can never be declared dead, because its gates fail open");
        return Some(risk(RiskKind::Unreachable, message, format!("set {cluster}/gate=closed")));
    }
    // Validation has shown that all operators are enough.
    let operators = charter.count_operators(charter.full_operators()) as usize;
    operators_to_declare(charter, cluster).is_none_or(|needed| needed == operators).then(|| {
        let unit = charter.signer_unit();
        let message =
            format!("recovering {cluster} from one survivor needs all {operators} {unit}");
        risk(RiskKind::Fragile, message, lower)
    })
}

/// Returns the number of healthy members that the rule `min-healthy` keeps, of `members`.
pub(crate) fn min_healthy(charter: &Charter, cluster: &ClusterId, members: usize) -> Option<usize> {
    let word = charter.rule(cluster, "min-healthy")?.as_str();
    match word.strip_suffix('%') {
        Some(share) => Some(share.parse::<usize>().ok()?.saturating_mul(members).div_ceil(100)),
        None => word.parse().ok(),
    }
}

/// Returns the share of unhealthy members above which the rule `storm` stops automation.
pub(crate) fn storm_percent(charter: &Charter, cluster: &ClusterId) -> Option<usize> {
    charter.rule(cluster, "storm")?.as_str().split('/').next()?.parse().ok()
}

/// Finds rules whose values refuse a whole kind of action.
fn restrictions(charter: &Charter, cluster: &ClusterId) -> Vec<Risk> {
    let members = charter.quorum_members(cluster).count();
    let word = |rule| charter.rule(cluster, rule).map_or("", |word| word.as_str());
    let number = |rule, at| word(rule).split('/').nth(at)?.parse::<usize>().ok();
    let floor = min_healthy(charter, cluster, members);
    // A cluster of one or two has no member to spare under any setting.
    let has_spare = members > 2;
    [
        (
            has_spare && floor.is_some_and(|floor| floor >= members),
            "no healthy member can be restarted or removed without an override",
            format!("set min-healthy below {members}"),
        ),
        (
            has_spare
                && storm_percent(charter, cluster)
                    .is_some_and(|it| it.saturating_mul(members) < 100),
            "one failed member counts as a storm, so automation never restarts it",
            format!("set storm.percent to at least {}%", 100_usize.div_ceil(members.max(1))),
        ),
        (
            number("ban-cap", 0) == Some(0),
            "every ban needs an override",
            "set ban-cap to at least 1".to_owned(),
        ),
        (
            number("retry-cap", 0) == Some(0) || number("retry-cap", 1) == Some(0),
            "the retry cap allows no attempt",
            "set retry-cap.per-kind and retry-cap.per-target to at least 1".to_owned(),
        ),
    ]
    .into_iter()
    .filter(|(applies, ..)| *applies)
    .map(|(_, effect, fix)| risk(RiskKind::Restricted, format!("in {cluster}, {effect}"), fix))
    .chain((charter.freshness(cluster) < Span::from_secs(1)).then(|| {
        let message = format!(
            "in {cluster}, observations expire in under a second, before rules can use them"
        );
        risk(RiskKind::Unreachable, message, "raise freshness")
    }))
    .collect()
}

/// Returns the duration that a rule sets, or zero.
pub(super) fn span(charter: &Charter, cluster: &ClusterId, rule: &str) -> Span {
    charter.rule(cluster, rule).and_then(|word| word.as_str().parse().ok()).unwrap_or(Span::ZERO)
}

/// Returns the wait that the charter adds to a step, and the settings that cause it.
fn wait(charter: &Charter, cluster: &ClusterId, step: &Step) -> (Span, &'static str) {
    if step.kind == Kind::DeclareDead {
        return (
            charter.recovery_wait(cluster),
            "grace, irreversible.veto-window, max-age or lease",
        );
    }
    if step.class == Class::Irreversible {
        return (charter.decision_wait(cluster), "grace or irreversible.veto-window");
    }
    let veto = charter.policy(cluster, step.class).map_or(Span::ZERO, |policy| policy.veto);
    let hold = if step.automatic { span(charter, cluster, "hold") } else { Span::ZERO };
    let own = if step.class == Class::Local { "local.veto-window" } else { "cluster.veto-window" };
    if hold > veto { (hold, "hold") } else { (veto, own) }
}

/// Compares the charter's waits with a playbook's deadlines and recovery time objective.
fn timing(charter: &Charter, line: &ClusterLine, playbook: &Playbook) -> Vec<Risk> {
    let (cluster, id) = (&line.name, &playbook.id);
    let mut risks = Vec::new();
    if let Err(refused) = playbook.check(charter, cluster) {
        let message = format!("playbook {id} can never start in {cluster}: {}", refused.why);
        risks.push(risk(RiskKind::Unreachable, message, "keep more agents as observers"));
    }
    let mut waits = Vec::new();
    for (at, step) in playbook.steps.iter().enumerate() {
        let (wait, cause) = wait(charter, cluster, step);
        if step.automatic && wait >= step.deadline {
            let message = format!(
                "step {} of playbook {id} expires after {} in {cluster}, but must wait {}",
                step.name,
                step.deadline.words(),
                wait.words()
            );
            risks.push(risk(RiskKind::Unreachable, message, format!("lower {cause}")));
        }
        let gap = if at > 0 { span(charter, cluster, "gap") } else { Span::ZERO };
        waits.push((wait, cause).max((gap, "gap")));
    }
    let total = waits.iter().fold(Span::ZERO, |sum, (wait, _)| sum.saturating_add(*wait));
    let late = playbook.rto.filter(|rto| total > rto.target).zip(waits.iter().max());
    risks.extend(late.map(|(rto, (_, cause))| {
        let (limit, name) =
            if total > rto.max { (rto.max, "maximum") } else { (rto.target, "target") };
        let message = format!(
            "playbook {id} ({}) waits {} in {cluster}, longer than its recovery time {name} of {}",
            playbook.title,
            total.words(),
            limit.words()
        );
        risk(RiskKind::Slow, message, format!("lower {cause}"))
    }));
    risks
}
