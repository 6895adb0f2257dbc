//! Orders against a real journal and real certificates: what is done, what is refused, and that a
//! log which moves on stops what has not started and ends what has.

use std::fs;
use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::head::CosignedHead;
use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_attest::proof::TlogProof;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::execute::Settled;
use quorate_node::execute::report::{Reporter, Round};
use quorate_node::journal::Phase;

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::forks::pause;
use crate::common::stage::{Behaviour, Stage};
use crate::common::{instance, name};

#[tokio::test]
async fn a_certified_decision_is_claimed_started_verified_and_reported_once() {
    let action = DecidedAction::new(Behaviour::Works);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 1);
    assert_eq!(action.stand_in.0.lock().await.claims.len(), 1);
    assert_eq!(action.execute().await, Settled::Known(Phase::Done), "the journal answers");
    assert_eq!(action.stage.target.count(), 1);
    let executor = &action.stage.executor;
    let view = executor.view.clone();
    let quorum = Arc::clone(&executor.quorum);
    let reporter = Reporter::new(name("n1"), executor.journal.clone(), quorum, view);
    action.stand_in.0.lock().await.answers_left = Some(0);
    assert_eq!(reporter.send_pending().await.expect("a round"), Round::SomePending);
    action.stand_in.0.lock().await.answers_left = None;
    assert_eq!(reporter.send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(reporter.send_pending().await.expect("a round"), Round::AllDelivered);
    let told = action.stand_in.0.lock().await;
    assert_eq!(told.reports.len(), 1, "acknowledged once, sent no more");
    let report = &told.reports[0];
    assert_eq!(report.statement.effect, Effect::Effective);
    report.verify(&action.world.charter.statement.agent_ring()).expect("signed by the agent");
}

#[tokio::test]
async fn an_accepted_report_that_is_missing_from_the_log_is_sent_again() {
    let action = DecidedAction::new(Behaviour::Works);
    drop(action.execute().await);
    let executor = &action.stage.executor;
    let (journal, quorum) = (executor.journal.clone(), Arc::clone(&executor.quorum));
    let reporter = Reporter::new(name("n1"), journal, quorum, executor.view.clone());
    assert_eq!(reporter.send_pending().await.expect("a round"), Round::AllDelivered);
    reporter.send_unrecorded().await.expect("a journal");
    let told = action.stand_in.0.lock().await;
    assert_eq!(told.reports.len(), 2, "nobody has recorded it");
    assert_eq!(told.reports[0], told.reports[1], "signed once");
}

#[tokio::test]
async fn an_order_for_another_agent_leaves_no_trace() {
    let action = DecidedAction::of(Behaviour::Works, Kind::Restart, "member:n2", &["n2"], &[]);
    assert!(matches!(action.execute().await, Settled::NotTaken(_)));
    assert_eq!(action.phase(1).await, None);
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn too_few_cosignatures_a_false_leaf_and_garbage_start_nothing() {
    let action = DecidedAction::new(Behaviour::Works);
    let good = action.world.certificate(action.index);
    let proof = TlogProof::parse(&good).expect("a proof");
    let one = CosignedHead::parse(&action.world.head(1, action.world.now)).expect("a head");
    let entry = proof.entry().expect("an entry").to_vec();
    let rebuilt = |entry: Vec<u8>, head| {
        TlogProof::new(entry, proof.index(), proof.hashes().to_vec(), head)
            .expect("shape")
            .to_bytes()
    };
    let text = String::from_utf8(entry.clone()).expect("text");
    let later = text.replace("expires 1790000300000", "expires 1790000300001");
    assert_ne!(text, later);
    for (what, bytes) in [
        ("k - 1", rebuilt(entry, one)),
        ("a changed leaf", rebuilt(later.into_bytes(), proof.head().clone())),
        ("nothing", Vec::new()),
        ("a cut file", good[..good.len() - 7].to_vec()),
    ] {
        let settled = action.stage.executor.carry_out(&bytes).await.expect("no halt");
        assert!(matches!(settled, Settled::Disbelieved(_)), "{what}: {settled:?}");
    }
    assert_eq!((action.phase(1).await, action.stage.target.count()), (None, 0));
}

#[tokio::test]
async fn an_expired_order_is_never_started_and_its_slot_is_freed_by_a_report() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.at(Span::from_secs(301));
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Done), 0));
}

#[tokio::test]
async fn a_claim_that_comes_too_late_waits_and_then_frees_the_slot() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.stand_in.0.lock().await.declines = Some("OUTSIDE_WINDOW");
    assert!(matches!(action.execute().await, Settled::Waits(_)), "by its own clock it is in time");
    action.at(Span::from_secs(301));
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn an_agent_whose_clock_is_an_hour_off_starts_nothing() {
    for off in [Span::from_secs(3_600), Span::ZERO] {
        let mut action = DecidedAction::new(Behaviour::Works);
        let now = if off == Span::ZERO {
            action.world.now.saturating_sub(Span::from_secs(3_600))
        } else {
            action.world.now.saturating_add(off)
        };
        action.stage.executor.clock = Clock::new(move || now);
        let settled = action.execute().await;
        assert!(
            !matches!(settled, Settled::Reported(ref o) if o.effect != Effect::None),
            "{settled:?}"
        );
        assert_eq!(action.stage.target.count(), 0, "{off:?}");
    }
}

#[tokio::test]
async fn nothing_starts_under_a_head_older_than_the_charter_allows() {
    let mut action = DecidedAction::new(Behaviour::Works);
    let certificate = action.world.certificate(action.index);
    // Eleven minutes pass, no head is refreshed; the window is longer here than the head's age.
    let now = action.world.now.saturating_add(Span::from_secs(660));
    action.stage.executor.clock = Clock::new(move || now);
    let settled = action.stage.executor.carry_out(&certificate).await.expect("no halt");
    assert!(matches!(settled, Settled::Waits(_)), "{settled:?}");
    assert_eq!((action.phase(1).await, action.stage.target.count()), (None, 0));
}

#[tokio::test]
async fn a_pause_holds_back_an_unstarted_action() {
    let mut action = DecidedAction::new(Behaviour::Works);
    pause(&mut action.world, 1);
    action.believe();
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (None, 0));
}

/// It would keep the slot until it expires, and no time mends it.
#[tokio::test]
async fn an_action_that_the_adapter_cannot_execute_is_declined_at_once() {
    let action = DecidedAction::new(Behaviour::Foreign);
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Done), 0));
    let action = DecidedAction::new(Behaviour::Blind);
    let settled = action.execute().await;
    assert!(matches!(settled, Settled::Waits(_)), "it may be measured later: {settled:?}");
    assert_eq!(action.phase(1).await, Some(Phase::Accepted));
}

#[tokio::test]
async fn an_action_without_measured_preconditions_is_declined() {
    let action = DecidedAction::new(Behaviour::Unmeasured);
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn an_action_whose_fault_is_gone_is_declined() {
    let action = DecidedAction::new(Behaviour::NotNeeded);
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn an_action_that_reports_success_without_an_effect_is_ineffective() {
    let action = DecidedAction::new(Behaviour::Pretends);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Ineffective));
}

#[tokio::test]
async fn an_executor_neither_claims_nor_starts_without_a_quorum() {
    let action = DecidedAction::new(Behaviour::Works);
    action.stand_in.0.lock().await.answers_left = Some(0);
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Accepted), 0));
    action.stand_in.0.lock().await.answers_left = None;
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 1);
}

#[tokio::test]
async fn a_restored_journal_does_not_repeat_a_claimed_action() {
    let action = DecidedAction::new(Behaviour::Works).forgotten().await;
    let settled = action.execute().await;
    // The claim that stands is of an entry this journal does not have: probe, never execute.
    let unknown = matches!(&settled, Settled::RolledBack(_))
        || matches!(&settled, Settled::Reported(outcome) if outcome.answer == Answer::Unknown);
    assert!(unknown, "{settled:?}");
    assert_eq!(action.stage.target.count(), 1, "the effect happened once");
}

/// It measures before each claim, also after the effect that it has forgotten: "nothing changed since"
/// would be no word about what was done.
/// Regression: an agent on a restored disk reported a successful action as ineffective.
#[tokio::test]
async fn a_restored_journal_reports_unknown_even_if_a_claim_response_is_lost() {
    for restarted in [false, true] {
        let mut action = DecidedAction::new(Behaviour::Works).forgotten().await;
        action.stand_in.0.lock().await.answers_left = Some(0);
        assert!(matches!(action.execute().await, Settled::Waits(_)));
        if restarted {
            action = action.restarted();
        }
        action.stand_in.0.lock().await.answers_left = None;
        assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
        assert_eq!(action.execute().await, Settled::Known(Phase::Unknown), "for good");
        assert_eq!(action.stage.target.count(), 1);
    }
}

#[tokio::test]
async fn a_restored_journal_is_refused_even_after_further_writes() {
    let mut action = DecidedAction::new(Behaviour::Works);
    // The machine has recorded a later sequence of this very instance.
    {
        let mut told = action.stand_in.0.lock().await;
        told.instance = Some(instance().to_string());
        told.highest = 1_000;
    }
    assert!(matches!(action.execute().await, Settled::RolledBack(_)));
    // Another instance holds the enrolment: this disk is a clone.
    {
        let mut told = action.stand_in.0.lock().await;
        told.highest = 0;
        told.instance = Some("0".repeat(32));
    }
    assert!(matches!(action.execute().await, Settled::RolledBack(_)));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Accepted), 0));
    // Refused is refused, also when its time is over: no report that nothing was done.
    action.at(Span::from_secs(301));
    assert!(matches!(action.execute().await, Settled::RolledBack(_)));
    assert!(action.stand_in.0.lock().await.reports.is_empty());
}

fn other_process() -> Nonce {
    Nonce::from_bytes([9; 16])
}

#[tokio::test]
async fn a_disk_copied_between_the_claim_and_the_start_executes_once() {
    let action = DecidedAction::new(Behaviour::Works);
    // The claim is on its way, nobody answers: all that was done is in the journal.
    action.stand_in.0.lock().await.answers_left = Some(0);
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    action.stand_in.0.lock().await.answers_left = None;
    let copy = fs::read(action.directory.path().join("journal.redb")).expect("a copy of the disk");
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    let action = action.restarted_on(Some(copy));
    // Probed against the witness from before the claim: the effect is found, not repeated.
    assert_eq!(outcome(action.execute().await), (Answer::AlreadyApplied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 1, "the effect happened once");
}

#[tokio::test]
async fn a_claim_asked_again_by_the_same_process_starts_with_its_newest_witness() {
    let action = DecidedAction::new(Behaviour::Hangs);
    action.stand_in.0.lock().await.answers_left = Some(0);
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    action.stand_in.0.lock().await.answers_left = None;
    // Somebody else changes the target while nobody answers.
    fs::write(&action.stage.target.effects, "by hand\n").expect("write");
    let certificate = action.world.certificate(action.index);
    let running = action.stage.executor.carry_out(&certificate);
    let cut = tokio::time::timeout(std::time::Duration::from_millis(300), running).await;
    assert!(cut.is_err(), "it hangs");
    assert_eq!(action.phase(1).await, Some(Phase::Started));
    // What was there before the start is not taken for its effect.
    assert_eq!(outcome(action.execute().await), (Answer::Failed, Effect::Ineffective));
}

#[tokio::test]
async fn an_own_claim_without_an_entry_is_unknown_and_never_executed() {
    let action = DecidedAction::new(Behaviour::Works);
    action.stand_in.0.lock().await.claims.insert(1, (instance().to_string(), 1, other_process()));
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Unknown), 0));
    // Its own witness may be from after the other's effect: no later probe is measured against it.
    assert_eq!(action.execute().await, Settled::Known(Phase::Unknown));
}

#[tokio::test]
async fn an_unmeasurable_outcome_stays_open_until_it_can_be_measured() {
    let mut action = DecidedAction::new(Behaviour::Dark);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Inconclusive));
    assert_eq!(action.phase(1).await, Some(Phase::Unknown));
    assert_eq!(action.execute().await, Settled::Known(Phase::Unknown), "said once");
    let DecidedAction { directory, world, stand_in, stage, index } = action;
    stage.close();
    let stage = Stage::new(directory.path(), &world, Behaviour::Works, Arc::new(stand_in.clone()));
    action = DecidedAction { directory, world, stand_in, stage, index };
    assert_eq!(outcome(action.execute().await), (Answer::AlreadyApplied, Effect::Effective));
    assert_eq!((action.phase(1).await, action.stage.target.count()), (Some(Phase::Done), 1));
}
