//! The named rules. Each passes, or refuses with its facts, the next allowed time and a remedy.
//!
//! A rule has one file, and the same name in the charter, in overrides and in refusals. Rules are
//! evaluated when an approval would become a decision. A missing or stale fact refuses.
//!
//! The charter sets values with `rule <cluster|*> <name> <word>`. A rule without a parameter always
//! applies; one whose value is missing does not.
//!
//! | rule | word | refuses |
//! |--|--|--|
//! | `abandon-wait` | | an abandon while the decision can still start |
//! | `back-off` | | automation, for a while after its decisions on the target were refused repeatedly (version 5) |
//! | `backup-pinned` | | deleting what a waiting decision needs; restoring a backup that was not named |
//! | `ban-cap` | `<bans>` or `f` | more banned peers than that at once |
//! | `cluster-start` | | a second first start, or one that an agent has not approved; a start that revives the dead (version 3) |
//! | `executor-silent` | | a decision for an agent without a fresh observation |
//! | `fail-closed` | | declare-dead where the gates fail open |
//! | `former-hosts` | | a new writer while a member may still run on a replaced host (version 3) |
//! | `freshness` | `<ms>` | (how old a fact may be; the charter's max-age where missing) |
//! | `gap` | `<ms>` | two decisions of one cluster in quicker succession |
//! | `grace` | `<ms>` | (how long silence must last before it may count; max-age where missing) |
//! | `held` | | anything by an agent that keeps its member stopped |
//! | `hold` | `<ms>` | an automatic action so soon after it was proposed |
//! | `ladder` | | an attempt of a playbook out of its order, before its pause, or after escalation |
//! | `left-alone` | | automation on a target after an abandon, or while it is out of service |
//! | `min-healthy` | `<members>` or `<share>%` | taking a healthy, participating member out below that |
//! | `once-open` | | declare-dead where an earlier charter let the gates fail open |
//! | `one-survivor` | | a second survivor, unless the first is listed dead |
//! | `operators-first` | | automation, while an operator's approved proposal is about to need the slot |
//! | `partition-not-death` | | treating a member as dead that is only unreachable, or was seen alive |
//! | `pause` | | anything not yet started, while operators paused |
//! | `peer-minimum` | | a ban after which the members that keep their node's minimum of peers are no quorum (version 3) |
//! | `planned` | | a planned restart that no operator has approved |
//! | `quorum` | `majority` or `bft` | (how the guarded system forms its quorum; version 2) |
//! | `quorum-floor` | | leaving fewer participating members, or less voting power, than that quorum |
//! | `retry-cap` | `<kind>/<target>/<ms>` | more attempts than that; then the breaker is open |
//! | `settlement` | | automation, while an agent remembers what a restore lost (version 3) |
//! | `starting` | | restarting a member whose agent reports that it is still starting |
//! | `stop-proven` | | a stop or a proof of a dead or fenced member that no agent signs |
//! | `stuck` | `<ms>` | (when a held slot raises an alarm; the decision's expiry where missing) |
//! | `storm` | `<percent>/<ms>` | automation, while more are unhealthy than that, and a while after; not the start of a crashed member (version 4) |
//! | `survivor-known` | | a survivor that joined later, until an older member's agent has reported it |
//! | `veto-window` | | a decision before its class's veto span is over |
//! | `view-forward` | | forcing a view that is not ahead of every reported one |
//! | `watched` | | automation in a watched cluster; an action on a host that is not armed, or that relies on its gate (version 4) |

mod abandon_wait;
mod addresses;
mod back_off;
mod backup_pinned;
mod ban_cap;
mod cluster_start;
mod context;
mod executor_silent;
mod fail_closed;
mod floor;
mod former_hosts;
mod gap;
mod held;
mod hold;
mod ladder;
mod left_alone;
mod min_healthy;
mod observed;
mod once_open;
mod one_survivor;
mod operators_first;
mod outside_voters;
mod partition_not_death;
mod pause;
mod peer_minimum;
mod quorum_floor;
mod replacement;
mod restart;
mod settlement;
mod stop_proven;
mod storm;
mod superseded;
mod survivor_known;
mod veto_window;
mod view_forward;
mod voting_power;
mod watched;

pub(crate) use context::{Context, ProposalProgress};
pub(crate) use executor_silent::is_silent;
pub(crate) use operators_first::ends_soon;
pub(crate) use partition_not_death::{grace_ends, heard_since};
pub(crate) use storm::{is_stormy, storm_holds};
pub(crate) use superseded::{ActionPurpose, already_so, is_for_the_broken, need};
pub use survivor_known::roster_known;

use quorate_attest::charter::Charter;
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::Override;

use crate::message::rejection::{Lift, Rejection, RuleRefused};

/// A rule's name and its check.
type Rule = (&'static str, fn(&Context<'_>) -> Result<(), Denial>);

/// The result of a failed check. [`refusals`] adds the rule's name and the proposal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Denial {
    facts: Vec<(String, String)>,
    next_allowed: Option<LogTime>,
}

impl Denial {
    fn because(name: &str, value: impl ToString) -> Self {
        Self::default().and(name, value)
    }

    fn and(mut self, name: &str, value: impl ToString) -> Self {
        self.facts.push((name.to_owned(), value.to_string()));
        self
    }

    fn until(mut self, next_allowed: LogTime) -> Self {
        self.next_allowed = Some(next_allowed);
        self
    }
}

/// All rules in display order, starting with those that need an operator.
const RULES: &[Rule] = &[
    ("watched", watched::check),
    ("fail-closed", fail_closed::check),
    ("once-open", once_open::check),
    ("one-survivor", one_survivor::check),
    ("cluster-start", cluster_start::check),
    ("survivor-known", survivor_known::check),
    ("partition-not-death", partition_not_death::check),
    ("stop-proven", stop_proven::check),
    ("former-hosts", former_hosts::check),
    ("left-alone", left_alone::check),
    ("executor-silent", executor_silent::check),
    ("held", held::check),
    ("planned", restart::planned),
    ("starting", restart::starting),
    ("quorum-floor", quorum_floor::check),
    ("min-healthy", min_healthy::check),
    ("peer-minimum", peer_minimum::check),
    ("ban-cap", ban_cap::check),
    ("backup-pinned", backup_pinned::check),
    ("view-forward", view_forward::check),
    ("storm", storm::check),
    ("pause", pause::check),
    ("settlement", settlement::check),
    ("ladder", ladder::check),
    ("abandon-wait", abandon_wait::check),
    ("veto-window", veto_window::check),
    ("back-off", back_off::check),
    ("hold", hold::check),
    ("gap", gap::check),
    ("operators-first", operators_first::check),
];

/// The rules that depend on observations, whose result a newer fact may change.
const ON_FACTS: &[&str] = &[
    "partition-not-death",
    "stop-proven",
    "quorum-floor",
    "min-healthy",
    "peer-minimum",
    "view-forward",
];

/// The rules checked when a proposal is opened: neither time nor an operator changes their result,
/// or the proposal itself cites their facts.
const AT_OPENING: &[&str] = &[
    "cluster-start",
    "fail-closed",
    "former-hosts",
    "left-alone",
    "stop-proven",
    "view-forward",
    "watched",
];

/// Returns the refusals of all rules that are not overridden.
pub(crate) fn refusals(context: &Context<'_>) -> Vec<Rejection> {
    check(context, |_| true)
}

/// Returns the refusals of the rules that depend on observations.
pub(crate) fn refusals_on_facts(context: &Context<'_>) -> Vec<Rejection> {
    check(context, |name| ON_FACTS.contains(&name))
}

/// Returns the refusals of the rules that are checked at opening.
pub(crate) fn refusals_at_opening(context: &Context<'_>) -> Vec<Rejection> {
    check(context, |name| AT_OPENING.contains(&name))
}

fn check(context: &Context<'_>, applies: impl Fn(&str) -> bool) -> Vec<Rejection> {
    RULES
        .iter()
        .filter(|(name, _)| applies(name))
        .filter_map(|(name, check)| Some((*name, check(context).err()?)))
        .filter(|(name, _)| !context.ledger.is_overridden(&context.id, name, context.now))
        .map(|(name, refused)| Rejection::from(named(context, name, refused)))
        .collect()
}

fn named(context: &Context<'_>, name: &'static str, refused: Denial) -> RuleRefused {
    RuleRefused {
        rule: rule_name(name),
        cluster: context.proposal.cluster.clone(),
        proposal: Some(context.id),
        facts: refused.facts,
        next_allowed: refused.next_allowed.filter(|next| *next > context.now),
        lifted_by: lift_under(context.charter(), name),
    }
}

#[expect(clippy::expect_used, reason = "the names are the constants above; a test reads them all")]
pub(crate) fn rule_name(name: &'static str) -> quorate_attest::id::RuleName {
    name.parse().expect("a rule's name is a label")
}

/// Returns how a rule can be lifted under `charter`.
pub(crate) fn lift_under(charter: &Charter, name: &'static str) -> Lift {
    match lift(name) {
        Lift::Override(operators) => Lift::Override(charter.operators_needed(operators)),
        other @ (Lift::Acknowledgement | Lift::Nothing) => other,
    }
}

/// Returns how a rule can be lifted without parties. Those that are named here cannot be.
fn lift(name: &'static str) -> Lift {
    match name {
        "veto-window" | "abandon-wait" | "settlement" | "watched" | "back-off" => Lift::Nothing,
        other => match Override::operators_needed(&rule_name(other)) {
            Some(operators) => Lift::Override(operators),
            None => Lift::Nothing,
        },
    }
}

/// Returns the names that an override can lift: rules, the retry cap, and budgets with their cooldowns.
/// Version 2 refuses an override of a rule that it does not have.
pub(crate) fn overridable(is_v3: bool) -> std::collections::BTreeSet<&'static str> {
    let rules = RULES.iter().map(|(name, _)| *name);
    rules
        .filter(|name| is_v3 || *name != "peer-minimum")
        .filter(|name| matches!(lift(name), Lift::Override(_)))
        .chain(["retry-cap", "budget"])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_name_is_valid_in_an_override() {
        for (name, _) in RULES {
            assert_eq!(rule_name(name).as_str(), *name);
        }
        for name in ON_FACTS.iter().chain(AT_OPENING) {
            assert!(RULES.iter().any(|(rule, _)| rule == name), "{name}");
        }
        assert_eq!(lift("one-survivor"), Lift::Nothing);
        assert_eq!(lift("quorum-floor"), Lift::Override(2));
        assert_eq!(lift("min-healthy"), Lift::Override(1));
    }
}
