//! How far a draft has come, by the proposals and decisions that follow its playbook.

use quorate_attest::{
    history::AttemptEnd,
    id::{PlaybookId, ProposalId},
    ladder::Rung,
    log_time::LogTime,
    proposal::Proposal,
    shell,
};
use quorate_core::{Machine, notify::Draft};
use quorate_proto::pb::v1::{Alarm, DraftState};

use super::event::short;

/// The most drafts that `status` names.
const SHOWN_MAX: usize = 10;

/// Returns the draft's state, and the proposal that it refers to.
pub(crate) fn progress(machine: &Machine, draft: &Draft) -> (DraftState, Option<ProposalId>) {
    let Some(ledger) = machine.state().ledger() else { return (DraftState::Open, None) };
    let subject = &draft.subject;
    let follows = |playbook: &PlaybookId| subject.playbook.as_ref().is_none_or(|it| it == playbook);
    let answers = |proposal: &Proposal| {
        (&proposal.cluster, &proposal.target) == (&subject.cluster, &subject.target)
            && Rung::of(proposal).ok().flatten().is_some_and(|rung| follows(&rung.playbook))
    };
    if let Some(running) = ledger.running(&subject.cluster).filter(|it| answers(it.proposal())) {
        return (DraftState::Running, Some(running.proposal_id()));
    }
    let open = machine.state().open().values().filter(|open| answers(open.proposal()));
    if let Some(oldest) = open.min_by_key(|open| open.opened()) {
        return (DraftState::Proposed, Some(oldest.id()));
    }
    let done = ledger.history().incidents().find(|(cluster, _, incident)| {
        (*cluster, &incident.target) == (&subject.cluster, &subject.target)
            && follows(incident.playbook())
            && matches!(incident.last.ended, Some((at, AttemptEnd::Effective)) if at >= draft.since)
    });
    done.map_or((DraftState::Open, None), |(_, _, it)| (DraftState::Done, Some(it.last.proposal)))
}

/// Returns the command that proposes and approves the draft.
pub(crate) fn command(draft: &Draft) -> shell::Command {
    shell::quorate("draft approve").argument(short(&draft.id))
}

/// Returns `member:n2 (playbook s35)`.
pub(super) fn subject(draft: &Draft) -> String {
    let target = &draft.subject.target;
    let playbook = draft.subject.playbook.as_ref();
    playbook.map_or_else(|| target.to_string(), |id| format!("{target} (playbook {id})"))
}

/// Returns an alarm for each draft that waits for an operator.
pub(super) fn alarms(machine: &Machine, now: LogTime) -> Vec<Alarm> {
    let alarm = |message, since: LogTime| Alarm {
        name: "draft".to_owned(),
        message,
        since: Some(since.into()),
    };
    let all = machine.state().drafts().open(now);
    let mut waiting = all.filter(|draft| progress(machine, draft).0 == DraftState::Open);
    let mut alarms = Vec::new();
    for draft in waiting.by_ref().take(SHOWN_MAX) {
        let (cluster, subject, command) = (&draft.subject.cluster, subject(draft), command(draft));
        let message = format!("{cluster}: an alert fires for {subject}; act with `{command}`");
        alarms.push(alarm(message, draft.since));
    }
    if let Some(next) = waiting.next() {
        let (more, list) = (waiting.count() + 1, shell::quorate("draft list"));
        alarms.push(alarm(format!("and {more} more; see `{list}`"), next.since));
    }
    alarms
}
