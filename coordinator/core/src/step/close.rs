//! The rule `closing` (rules version 2): an incident is closed only if each of its playbook's checks
//! passes on fresh facts, or is signed off in the close (*honest-outcome*).

use quorate_attest::closing::{CheckResult, Checklist, is_signed_off};
use quorate_attest::mutant;
use quorate_attest::operator_statement::{Act, Subject};

use crate::message::rejection::{CLOSING_RULE, Rejection, RuleRefused};
use crate::rule::rule_name;
use crate::step::Step;

impl Step<'_> {
    /// Rejects a close with open checks. An incident that is over, or follows no playbook, has none.
    pub(super) fn check_closing(&self, act: &Act) -> Result<(), Rejection> {
        let Some(Subject::Incident(id)) = act.subject() else { return Ok(()) };
        if !self.state.is_v2() || mutant::is("close-skips-checklist") {
            return Ok(());
        }
        let (history, cluster, now) = (self.ledger()?.history(), &act.cluster, self.now());
        let Some(incident) = history.incident(cluster, &id).filter(|it| !it.is_over(now)) else {
            return Ok(());
        };
        let charter = history.charter();
        let fresh = self.state.observations.fresh(cluster, charter.freshness(cluster), now);
        let (observations, dead) = (Vec::from_iter(fresh), history.tombstoned(cluster));
        let checklist = Checklist {
            charter,
            cluster,
            dead: &dead,
            incident: id.as_str(),
            target: incident.target.as_str(),
            observations: &observations,
        };
        let reason = act.reason.to_text();
        let checks = incident.response.terms.iter().flat_map(|terms| &terms.closing);
        let open: Vec<&str> = checks
            .map(AsRef::as_ref)
            .filter(|check: &&str| !is_signed_off(&reason, check))
            .filter(|check| checklist.judge(check).result != CheckResult::Passed)
            .collect();
        if open.is_empty() {
            return Ok(());
        }
        let facts = [("incident", id.to_string()), ("open", open.join(","))];
        Err(RuleRefused::new(rule_name(CLOSING_RULE), cluster, None, facts).into())
    }
}
