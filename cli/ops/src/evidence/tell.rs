//! Derives the document from the signed content, both when a file is written and when it is
//! verified. The derived text is therefore part of the format and must not change.

use quorate_attest::id::{ClusterId, IncidentId, Origin};
use quorate_attest::ladder::{Rto, Rung};
use quorate_attest::leaf::{Decision, Void};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use quorate_attest::wording::MissingRecord;

use super::file::{
    DecisionTold, EndTold, FORMAT, File, OutcomeTold, PlaybookTold, RtoTold, VoidTold, VoterTold,
};
use super::source::{DecisionSource, LeafWithProof, OutcomeRecord, OutcomeSource, Source};

/// Derives the document.
pub(crate) fn tell(
    origin: &Origin,
    cluster: &ClusterId,
    incident: &IncidentId,
    source: &Source,
) -> File {
    let rung = source.decisions.iter().rev().find_map(|one| rung(&one.decision.leaf.proposal));
    let since = source.decisions.first().map(|one| one.decision.leaf.time);
    let recovered = recovered(source);
    let promised = rung.as_ref().and_then(|rung| rung.rto).zip(since);
    File {
        format: FORMAT.to_owned(),
        origin: origin.to_string(),
        cluster: cluster.to_string(),
        incident: incident.to_string(),
        playbook: rung.as_ref().map(|rung| PlaybookTold {
            id: rung.playbook.to_string(),
            digest: rung.digest.to_string(),
        }),
        severity: rung.as_ref().map(|rung| rung.severity.to_string()),
        since: since.map(time),
        recovered: recovered.map(time),
        rto: promised.map(|(rto, since)| rto_told(rto, since, recovered)),
        decisions: source.decisions.iter().map(decision).collect(),
        voids: source.voids.iter().map(void).collect(),
    }
}

fn time(at: LogTime) -> String {
    at.utc().to_string()
}

fn rung(proposal: &Proposal) -> Option<Rung> {
    Rung::of(proposal).ok().flatten()
}

/// Returns the log time of the last decision's last outcome, if all its outcomes are effective.
fn recovered(source: &Source) -> Option<LogTime> {
    let last = source.decisions.iter().rev().find(|one| one.refused.is_none())?;
    let worked = |one: &OutcomeSource| one.outcome.leaf.report.statement.is_success();
    let all_worked = last.abandoned.is_none() && last.outcomes.iter().all(worked);
    last.outcomes.iter().map(|one| one.outcome.leaf.time).max().filter(|_| all_worked)
}

fn rto_told(rto: Rto, since: LogTime, recovered: Option<LogTime>) -> RtoTold {
    let (target, max) = (since.saturating_add(rto.target), since.saturating_add(rto.max));
    let missed = |due: LogTime| {
        let late = recovered.map_or(Span::ZERO, |at| at.since(due));
        (late > Span::ZERO).then(|| late.get().to_string())
    };
    let verdict = match recovered {
        None => "not-recovered",
        Some(at) if at <= target => "target-met",
        Some(at) if at <= max => "max-met",
        Some(_) => "missed",
    };
    RtoTold {
        target: time(target),
        max: time(max),
        verdict: verdict.to_owned(),
        missed_target_by_ms: missed(target),
        missed_max_by_ms: missed(max),
    }
}

fn decision(one: &DecisionSource) -> DecisionTold {
    let LeafWithProof { leaf, proof } = &one.decision;
    let proposal = &leaf.proposal;
    let place =
        |rung: Rung| format!("step {}, attempt {} of {}", rung.step, rung.attempt, rung.attempts);
    DecisionTold {
        token: leaf.token().to_string(),
        kind: proposal.kind.to_string(),
        target: proposal.target.to_string(),
        proposal: proposal.id().to_string(),
        reason: proposal.reason.to_string(),
        continues: leaf.continues.map(|number| number.to_string()),
        rung: rung(proposal).map(place),
        approved: time(leaf.approved),
        decided: time(leaf.time),
        voters: voters(&leaf.votes),
        certificate: proof.clone(),
        outcomes: one.outcomes.iter().map(outcome).collect(),
        refused: one.refused.as_ref().map(refused),
        abandoned: one.abandoned.as_ref().map(abandoned),
    }
}

fn voters(votes: &Signed<Vote>) -> Vec<VoterTold> {
    let verdict = votes.statement.verdict.to_string();
    let names = votes.lines.iter().map(|line| line.name.clone());
    names.map(|name| VoterTold { name, verdict: verdict.clone() }).collect()
}

fn outcome(one: &OutcomeSource) -> OutcomeTold {
    let LeafWithProof { leaf, proof } = &one.outcome;
    let report = &leaf.report.statement;
    let (record, why, signed_off) = match &one.record {
        OutcomeRecord::Here(text) => (Some(text.clone()), None, None),
        OutcomeRecord::NoneNamed => {
            (None, Some(MissingRecord::NoneNamed.sentence().to_owned()), None)
        }
        OutcomeRecord::SignedOff(name) => {
            (None, Some(MissingRecord::Lost.sentence().to_owned()), Some(name.clone()))
        }
    };
    OutcomeTold {
        agent: leaf.agent.to_string(),
        answer: report.answer.to_string(),
        effect: report.effect.to_string(),
        started: report.started.map(time),
        finished: time(report.finished),
        recorded: time(leaf.time),
        proof: proof.clone(),
        record,
        without_record: why,
        signed_off,
    }
}

fn refused(end: &LeafWithProof<Void>) -> EndTold {
    let why = match end.leaf.cancelled() {
        Some(_) if end.leaf.is_release() => {
            "ended without the hosts that never claimed it".to_owned()
        }
        Some((_, cause)) => format!("cancelled before any executor claimed it: {cause}"),
        None => format!("coordinators refused to certify it: {}", end.leaf.cause),
    };
    EndTold { at: time(end.leaf.time), why, proof: end.proof.clone() }
}

fn abandoned(end: &LeafWithProof<Decision>) -> EndTold {
    let stopped = end.leaf.proposal.single("stopped");
    let stopped = stopped.map_or_else(String::new, ToString::to_string);
    let why = format!("given up by decision {}: {stopped}", end.leaf.token());
    EndTold { at: time(end.leaf.time), why, proof: end.proof.clone() }
}

fn void(end: &LeafWithProof<Void>) -> VoidTold {
    let LeafWithProof { leaf, proof } = end;
    let mut all: Vec<VoterTold> =
        [&leaf.approve, &leaf.reject].into_iter().flatten().flat_map(voters).collect();
    let vetoes = leaf.veto.iter().flat_map(|veto| &veto.lines);
    all.extend(
        vetoes.map(|line| VoterTold { name: line.name.clone(), verdict: leaf.cause.to_string() }),
    );
    VoidTold {
        proposal: leaf.proposal.id().to_string(),
        kind: leaf.proposal.kind.to_string(),
        target: leaf.proposal.target.to_string(),
        cause: leaf.cause.to_string(),
        detail: leaf.detail.to_string(),
        ended: time(leaf.time),
        voters: all,
        proof: proof.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_promised_time_counts_from_the_first_decision_to_the_last_outcome() {
        let rto = Rto { target: Span::from_secs(60), max: Span::from_secs(300) };
        let since = LogTime::new(1_790_000_000_000).unwrap();
        let told = |seconds: Option<u64>| {
            let recovered = seconds.map(|seconds| since.saturating_add(Span::from_secs(seconds)));
            let told = rto_told(rto, since, recovered);
            (told.verdict, told.missed_target_by_ms, told.missed_max_by_ms)
        };
        let late = |ms: u64| Some(ms.to_string());
        assert_eq!(told(Some(60)), ("target-met".to_owned(), None, None));
        assert_eq!(told(Some(61)), ("max-met".to_owned(), late(1_000), None));
        assert_eq!(told(Some(300)), ("max-met".to_owned(), late(240_000), None));
        assert_eq!(told(Some(302)), ("missed".to_owned(), late(242_000), late(2_000)));
        assert_eq!(told(None), ("not-recovered".to_owned(), None, None));
    }
}
