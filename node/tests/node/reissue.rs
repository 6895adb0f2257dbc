//! One action under several numbers: it is started under the first one or not at all, and every later
//! one goes on from what this journal, and the claims of this agent, say of it.

use std::fs;

use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_member::host::clock::Clock;
use quorate_node::execute::{Settled, process_nonce};
use quorate_node::journal::Phase;

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::stage::Behaviour;
use crate::common::world::{CLUSTER, note_signer};
use crate::common::{instance, name};

#[tokio::test]
async fn a_continuation_does_not_start_an_action_that_was_only_accepted() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.stand_in.0.lock().await.answers_left = Some(0);
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    action.stand_in.0.lock().await.answers_left = None;
    assert_eq!(action.phase(1).await, Some(Phase::Accepted));
    action.reissued(1).await;
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn an_action_claimed_by_a_lost_journal_under_an_earlier_number_is_unknown() {
    let mut action = DecidedAction::new(Behaviour::Works);
    {
        let mut told = action.stand_in.0.lock().await;
        told.instance = Some(instance().to_string());
        told.claims.insert(1, ("0".repeat(32), 5, Nonce::from_bytes([9; 16])));
    }
    action.reissued(1).await;
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn a_missed_or_unclaimed_reissue_does_not_hide_an_earlier_start() {
    for missed in [true, false] {
        let mut action = DecidedAction::new(Behaviour::Works);
        action.cut_off_after_start().await;
        fs::write(&action.stage.target.effects, "one line\n").expect("write");
        action.reissued(1).await;
        if !missed {
            action.stand_in.0.lock().await.answers_left = Some(0);
            assert!(matches!(action.execute().await, Settled::Waits(_)));
            action.stand_in.0.lock().await.answers_left = None;
            assert_eq!(action.phase(2).await, Some(Phase::Accepted));
        }
        action.reissued(2).await;
        let settled = outcome(action.execute().await);
        assert_eq!(settled, (Answer::AlreadyApplied, Effect::Effective), "missed: {missed}");
        assert_eq!(action.stage.target.count(), 1, "not repeated");
    }
}

#[tokio::test]
async fn an_action_found_harmful_after_two_unknown_reports_is_rolled_back() {
    let mut action =
        DecidedAction::of(Behaviour::Dark, Kind::BanPeer, "peer:x", &["n1"], &["ttl-ms 600000"]);
    let open = Effect::Inconclusive;
    assert_eq!(outcome(action.execute().await), (Answer::Applied, open));
    action.reissued(1).await;
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, open));
    action.plays(Behaviour::Harms);
    action.reissued(2).await;
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Harmful));
    let report = action.report(3).await;
    action.world.outcome(&report);
    action.reissued(3).await;
    // What answered for the action may carry its rollback out: it holds no claim on that.
    action.stand_in.0.lock().await.before.clear();
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 0, "as before");
    for number in 1..=4 {
        assert_eq!(action.phase(number).await, Some(Phase::Done), "{number}");
    }
}

#[tokio::test]
async fn a_rollback_that_had_started_is_probed_and_not_repeated() {
    for held in [false, true] {
        let mut action = harmed().await;
        action.plays(Behaviour::Dark);
        assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Inconclusive));
        // Somebody bans again by hand, then the rollback is re-issued.
        fs::write(&action.stage.target.effects, "by hand\n").expect("write");
        action.plays(Behaviour::Works);
        action.reissued(2).await;
        if !held {
            action.stand_in.0.lock().await.before.clear();
        }
        assert_eq!(outcome(action.execute().await), (Answer::Failed, Effect::Ineffective));
        assert_eq!(action.stage.target.count(), 1, "not repeated; held: {held}");
    }
}

/// A ban that did harm and whose rollback, decision 2, is ordered.
async fn harmed() -> DecidedAction {
    let mut action =
        DecidedAction::of(Behaviour::Harms, Kind::BanPeer, "peer:x", &["n1"], &["ttl-ms 600000"]);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Harmful));
    let report = action.report(1).await;
    action.world.outcome(&report);
    action.reissued(1).await;
    // What answered for the action holds no claim on its rollback.
    action.stand_in.0.lock().await.before.clear();
    action
}

#[tokio::test]
async fn a_rollback_that_is_done_is_answered_and_not_repeated() {
    for held in [false, true] {
        let mut action = harmed().await;
        assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
        assert_eq!(action.stage.target.count(), 0, "as before");
        let first = action.report(2).await.statement;
        // Somebody bans again by hand; the report got lost, and the rollback is re-issued twice.
        fs::write(&action.stage.target.effects, "by hand\n").expect("write");
        for number in [2, 3] {
            action.reissued(number).await;
            if !held {
                action.stand_in.0.lock().await.before.clear();
            }
            let settled = outcome(action.execute().await);
            assert_eq!(settled, (Answer::Applied, Effect::Effective), "held: {held}");
            assert_eq!(action.stage.target.count(), 1, "not repeated; held: {held}");
            let again = action.report(number + 1).await.statement;
            assert_eq!(again.started, first.started);
            // The measurement is the same; the record is of another decision.
            let same = again.evidence.iter().filter(|line| first.evidence.contains(line)).count();
            assert_eq!((same, again.evidence.len(), first.evidence.len()), (1, 2, 2));
        }
    }
}

#[tokio::test]
async fn an_outdated_copy_of_the_journal_rolls_nothing_back() {
    // A ban is the exception: its rollback waits for no executor's verdict.
    let isolation = || {
        let (kind, params) = (Kind::IsolateMember, &["ttl-ms 600000"]);
        DecidedAction::of(Behaviour::Harms, kind, "member:n3", &["n1"], params)
    };
    let mut action = isolation();
    action.cut_off_after_start().await;
    // The log knows of harm that this journal, an older copy, has not finished.
    let copy = isolation();
    assert_eq!(outcome(copy.execute().await), (Answer::Applied, Effect::Harmful));
    action.world.outcome(&copy.report(1).await);
    action.reissued(1).await;
    action.stand_in.0.lock().await.before.clear();
    fs::write(&action.stage.target.effects, "by the other one\n").expect("write");
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(action.execute().await, Settled::Known(Phase::Unknown), "for good");
    assert_eq!(action.stage.target.count(), 1);
}

#[tokio::test]
async fn an_executor_that_started_nothing_rolls_nothing_back() {
    let (kind, both) = (Kind::BanPeer, ["n1", "n2"]);
    let mut action =
        DecidedAction::of(Behaviour::NotNeeded, kind, "peer:x", &both, &["ttl-ms 600000"]);
    let nothing = (Answer::RefusedPrecondition, Effect::None);
    assert_eq!(outcome(action.execute().await), nothing);
    let own = action.report(1).await;
    let harm = Report {
        agent: name("n2"),
        answer: Answer::Applied,
        effect: Effect::Harmful,
        started: Some(action.world.now),
        ..own.statement.clone()
    };
    let line = note_signer("agent", "n2").sign(&harm);
    action.world.outcome(&own);
    action.world.outcome(&Signed::new(harm, vec![line]));
    action.reissued(1).await;
    action.stand_in.0.lock().await.before.clear();
    action.plays(Behaviour::Works);
    fs::write(&action.stage.target.effects, "somebody else's\n").expect("write");
    // The floors count a ban until every executor has found it lifted.
    let found = (Answer::AlreadyApplied, Effect::Effective);
    assert_eq!(outcome(action.execute().await), found);
    assert_eq!(action.stage.target.count(), 1, "not touched");
    action.reissued(2).await;
    assert_eq!(outcome(action.execute().await), found, "and says so again");
    assert_eq!(action.stage.target.count(), 1);
}

impl DecidedAction {
    /// The claim on `number` arrives, and its answer gets lost.
    async fn unheard_after_claim(&self, number: u64) {
        self.stand_in.0.lock().await.answers_left = Some(0);
        assert!(matches!(self.execute().await, Settled::Waits(_)));
        assert_eq!(self.phase(number).await, Some(Phase::Accepted));
        let mut told = self.stand_in.0.lock().await;
        told.answers_left = None;
        let claimant = (instance().to_string(), told.highest, self.stage.executor.nonce);
        told.claims.insert(number, claimant);
    }

    /// The same, and the process dies before it knows.
    async fn cut_off_after_claim(&mut self, number: u64) {
        self.unheard_after_claim(number).await;
        let journal = self.directory.path().join("journal.redb");
        self.stage.executor.nonce = process_nonce(&journal).expect("randomness");
    }
}

#[tokio::test]
async fn after_a_reboot_the_outcome_is_probed_once_a_head_shows_that_the_deadlines_have_passed() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.cut_off_after_start().await;
    fs::write(&action.stage.target.effects, "one line\n").expect("write");
    action.stage.executor.nonce = Nonce::from_bytes([9; 16]);
    assert!(matches!(action.execute().await, Settled::Waits(_)));
    let later = action.world.now.saturating_add(Span::from_secs(30));
    action.stage.executor.clock = Clock::new(move || later);
    assert!(matches!(action.execute().await, Settled::Waits(_)), "only its own clock says so");
    action.world.now = later;
    action.learn();
    assert_eq!(outcome(action.execute().await), (Answer::AlreadyApplied, Effect::Effective));
}

/// Nobody but this process has claimed it, and it knows what it has done.
#[tokio::test]
async fn an_executor_whose_claim_response_was_lost_reports_no_effect_after_a_reissue() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.unheard_after_claim(1).await;
    action.reissued(1).await;
    let settled = outcome(action.execute().await);
    assert_eq!(settled, (Answer::RefusedPrecondition, Effect::None));
    assert_eq!(action.stage.target.count(), 0);
}

#[tokio::test]
async fn a_claimed_action_that_may_have_started_is_probed_after_a_reissue() {
    for (effect, wanted) in [
        (1, (Answer::AlreadyApplied, Effect::Effective)),
        (0, (Answer::Failed, Effect::Ineffective)),
    ] {
        for missed in [true, false] {
            let mut action = DecidedAction::new(Behaviour::Works);
            action.cut_off_after_claim(1).await;
            fs::write(&action.stage.target.effects, "one line\n".repeat(effect)).expect("write");
            action.reissued(1).await;
            if !missed {
                action.cut_off_after_claim(2).await;
            }
            action.reissued(2).await;
            assert_eq!(outcome(action.execute().await), wanted, "missed: {missed}");
            assert_eq!(action.stage.target.count(), effect, "nothing was started");
            assert_eq!(action.execute().await, Settled::Known(Phase::Done));
        }
    }
}

#[tokio::test]
async fn a_rollback_that_was_claimed_and_perhaps_started_is_probed_under_a_later_number() {
    for (banned, wanted) in [
        (0, (Answer::AlreadyApplied, Effect::Effective)),
        (1, (Answer::Failed, Effect::Ineffective)),
    ] {
        let mut action = harmed().await;
        action.cut_off_after_claim(2).await;
        fs::write(&action.stage.target.effects, "a ban\n".repeat(banned)).expect("write");
        action.reissued(2).await;
        assert_eq!(outcome(action.execute().await), wanted);
        assert_eq!(action.stage.target.count(), banned, "nothing was started");
    }
}

#[tokio::test]
async fn a_rollback_that_only_a_copy_of_this_journal_claimed_is_unknown() {
    let mut action = harmed().await;
    {
        let mut told = action.stand_in.0.lock().await;
        let claimant = (instance().to_string(), told.highest, Nonce::from_bytes([9; 16]));
        told.claims.insert(2, claimant);
    }
    action.reissued(2).await;
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(action.execute().await, Settled::Known(Phase::Unknown), "for good");
    assert_eq!(action.stage.target.count(), 1);
}

#[tokio::test]
async fn a_rollback_order_is_read_again_if_the_log_arrives_while_it_waits() {
    let mut action =
        DecidedAction::of(Behaviour::Harms, Kind::BanPeer, "peer:x", &["n1"], &["ttl-ms 600000"]);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Harmful));
    action.world.outcome(&action.report(1).await);
    action.index = action.world.reissue(1);
    // The log arrives while the order waits for the journal.
    let (release, held) = std::sync::mpsc::channel::<()>();
    let busy = action.stage.executor.journal.with(move |_| held.recv());
    let arrives = async {
        action.learn();
        release.send(()).expect("the journal is busy");
    };
    let (_busy, settled, ()) = tokio::join!(busy, action.execute(), arrives);
    assert!(matches!(settled, Settled::Waits(_)), "{settled:?}");
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 0, "as before");
}

#[tokio::test]
async fn a_harmful_declaration_is_rolled_back_and_its_tombstones_stay() {
    let mut action = DecidedAction::declared(Behaviour::Harms);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Harmful));
    assert_eq!(action.stage.target.count(), 1);
    let report = action.report(1).await;
    action.world.outcome(&report);
    action.reissued(1).await;
    action.stand_in.0.lock().await.before.clear();
    action.at(Span::from_secs(700));
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    assert_eq!(action.stage.target.count(), 0, "as before");
    action.world.outcome(&action.report(2).await);
    let history = action.world.history.cluster(&CLUSTER.parse().expect("a cluster")).expect("it");
    assert!(history.slot().is_none(), "the rollback's report ends it");
    let dead: Vec<&str> = history.standing.dead_members.keys().map(|name| name.as_str()).collect();
    assert_eq!(dead, ["n2", "n3", "n4"]);
}
