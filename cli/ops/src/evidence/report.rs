//! Checks of an agent's report and record against the decision that it executed.

use std::collections::BTreeSet;

use quorate_attest::agent_statement::Report;
use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::leaf::{Decision, Outcome};
use quorate_attest::note::SignatureLine;
use quorate_attest::signed::Signatures;
use quorate_proto::record::Record;

use crate::failure::chain;

/// Checks that an outcome is a report on this decision, signed by one of its executors.
pub(super) fn reported(
    charter: Option<&Charter>,
    decision: &Decision,
    outcome: &Outcome,
) -> Result<(), String> {
    let report = &outcome.report.statement;
    let same = |what: &str, same: bool| {
        if same { Ok(()) } else { Err(format!("it belongs to a different decision: {what}")) }
    };
    same("origin", report.origin == decision.origin)?;
    same("epoch", report.epoch == decision.epoch)?;
    same("cluster", outcome.cluster == decision.cluster && report.cluster == decision.cluster)?;
    same("number", outcome.number == decision.number && report.number == decision.number)?;
    same("proposal", report.proposal == decision.proposal.id())?;
    let agent = &report.agent;
    if outcome.agent != *agent || !decision.proposal.executor.contains(agent) {
        return Err(format!("{agent} is not an executor of the decision"));
    }
    let charter = charter.ok_or("no charter is trusted")?;
    let own = |line: &SignatureLine| charter.agent_of_line(line).filter(|key| key.name() == agent);
    match outcome.report.verify_strict(Signatures::Verify, own) {
        Ok(_) => Ok(()),
        Err(error) => Err(chain(&error)),
    }
}

/// Checks that a record is the one that its agent's signed report names, and that it belongs to
/// this decision.
pub(super) fn fits(record: &Record, report: &Report, decision: &Decision) -> Result<(), String> {
    record.check(report).map_err(|error| error.to_string())?;
    let proposal = &decision.proposal;
    let voters: BTreeSet<&str> = record.voters.iter().map(KeyName::as_str).collect();
    let signers: BTreeSet<&str> =
        decision.votes.lines.iter().map(|line| line.name.as_str()).collect();
    let same = voters == signers
        && record.executors == proposal.executor
        && record.kind == proposal.kind
        && record.target == proposal.target
        && record.incident == proposal.incident
        && record.token == decision.token()
        && record.decided == decision.time;
    if same { Ok(()) } else { Err("the record belongs to a different decision".to_owned()) }
}
