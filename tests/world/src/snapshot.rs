//! A small language for the snapshots of the agent's loop.
//!
//! A state is a list of clauses, separated by `;`, and a later one overrides an earlier one. Without any, the member
//! works and the log has nothing about it. Times and ages are seconds. The time is 100, and so is that of the newest
//! head; the skew is 2, and two coordinators are enough for a withdrawal.

use std::time::Duration;

use quorate_attest::history::Orders;
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::start::StartKind;
use quorate_attest::wording::START_HOLD;
use quorate_node::control::snapshot::{
    Answers, Chore, HeadFacts, Joiner, ListFacts, LogFacts, OpenFacts, OpenStart, OrderFacts,
    SlotFacts, Snapshot, StartFacts, TurnFacts,
};
use quorate_node::journal::Phase;
use quorate_node::state::hold::{Hold, Stage, Standstill, StopDelivery};

use crate::{CLUSTER, START_MS};

/// Returns the digest under which the start of these states needs the member's stop.
pub fn cited() -> Digest {
    Digest::of(b"a start")
}

/// Returns the snapshot that `state` describes.
pub fn parse(state: &str) -> Snapshot {
    let head = HeadFacts { as_of: at("100").to_cosign_time(), skew: Span::from_secs(2), enough: 2 };
    let mut now = Snapshot {
        time: at("100"),
        log: LogFacts { is_dead: Some(false), head: Some(head), ..LogFacts::default() },
        stops_for_log: true,
        awaits_start: false,
        hold: None,
        hold_file: None,
        is_halted: false,
        unneeded_for: Duration::ZERO,
        told: None,
        order: None,
        to_follow: None,
        list: None,
        chore: None,
        answers: Answers::default(),
    };
    for clause in state.split(';') {
        match Vec::from_iter(clause.split_whitespace()).as_slice() {
            ["member", words @ ..] => member(&mut now, words),
            ["log", words @ ..] => log(&mut now.log, words),
            ["hold", words @ ..] => hold(&mut now, words),
            ["slot", kind, words @ ..] => {
                let kind = value(kind);
                let is_own_start = words == ["as", "survivor"];
                let is_executor = is_own_start || words == ["as", "executor"];
                now.log.slot = Some(SlotFacts { kind, is_executor, is_own_start });
            }
            ["order", words @ ..] => order(&mut now, words),
            ["open", words @ ..] => open(now.answers.open.get_or_insert_default(), words),
            ["follow", words @ ..] => follow(&mut now, words),
            ["list", words @ ..] => list(&mut now, words),
            ["chore", "follow"] => now.chore = Some(Chore::Follow(StartKind::Cold, value("n2"))),
            ["chore", "follow", "first"] => {
                now.chore = Some(Chore::Follow(StartKind::First, value("n2")));
            }
            ["chore", "relist"] => now.chore = Some(Chore::Relist),
            ["no", "answers"] => now.answers = Answers::default(),
            words => unknown(words),
        }
    }
    now
}

fn member(now: &mut Snapshot, words: &[&str]) {
    match words {
        ["works"] => now.awaits_start = false,
        ["awaits", "a", "start"] => now.awaits_start = true,
        ["dead"] => now.log.is_dead = Some(true),
        ["halted"] => now.is_halted = true,
        ["returns", "by", "a", "start"] => now.log.returns_by_start = true,
        ["isolated"] => now.log.is_isolated = true,
        ["readmitted"] => now.log.readmission = Some(value("1.7")),
        ["obeys", "only", "its", "owner"] => now.stops_for_log = false,
        _ => unknown(words),
    }
}

fn log(log: &mut LogFacts, words: &[&str]) {
    match words {
        ["missing"] => *log = LogFacts::default(),
        ["contradicted"] => log.has_alarm = true,
        ["has", "old", "rules"] => log.is_upgrade_pending = true,
        ["restored", "before", "a", "death"] => log.is_life_unsettled = true,
        ["restored", "before", "an", "isolation"] => log.is_gate_unsettled = true,
        _ => unknown(words),
    }
}

fn hold(now: &mut Snapshot, words: &[&str]) {
    let new = |reason: &str| Hold {
        cluster: value(CLUSTER),
        member: value("n1"),
        readmission: None,
        since: at("50"),
        reason: value(reason),
        nonce: Nonce::from_bytes([7; 16]),
        stage: Stage::Holding,
    };
    match words {
        ["by", "an", "operator"] | ["for", "a", "start"] => {
            let of_start = format!("{START_HOLD}{}", cited());
            now.hold = Some(new(if words[0] == "for" { &of_start } else { "the rack burns" }));
            now.hold_file.clone_from(&now.hold);
        }
        ["buried"] => some(&mut now.hold).stage = Stage::Buried,
        ["releasing", "since", time] => some(&mut now.hold).stage = Stage::Releasing(at(time)),
        ["release", "of", since, "heard", "at", heard, "by", by] => {
            let said = Standstill::Releasing(at(since));
            now.told = Some(StopDelivery { said, heard: at(heard), by: value(by) });
        }
        ["unneeded", "for", age] => now.unneeded_for = seconds(age),
        ["not", "in", "the", "journal"] => now.hold = None,
        ["not", "in", "the", "file"] => now.hold_file = None,
        ["differs", "in", "the", "file"] => now.hold_file = Some(new("an earlier fire")),
        _ => unknown(words),
    }
}

fn order(now: &mut Snapshot, words: &[&str]) {
    match words {
        ["accepted"] => some(&mut now.order).phase = Some(Phase::Accepted),
        ["started"] => some(&mut now.order).phase = Some(Phase::Started),
        ["done"] => some(&mut now.order).phase = Some(Phase::Done),
        ["pauses"] => some(&mut now.order).is_due = false,
        ["rolls", "back"] => some(&mut now.order).orders = Orders::Rollback,
        ["of", "an", "earlier", "epoch"] => some(&mut now.order).is_outdated = true,
        ["beside", "a", "peer", "statement"] => {
            some(&mut now.order).statements = Some("a peer statement has not expired".to_owned());
        }
        [kind] => {
            let kind = value(kind);
            now.log.slot = Some(SlotFacts { kind, is_executor: true, is_own_start: false });
            now.order = Some(OrderFacts {
                token: value("1.8"),
                kind,
                orders: Orders::Action,
                is_outdated: false,
                phase: None,
                is_due: true,
                statements: None,
            });
        }
        _ => unknown(words),
    }
}

fn open(open: &mut OpenFacts, words: &[&str]) {
    match words {
        ["nothing"] => *open = OpenFacts::default(),
        ["declaration", "cites", "the", "hold"] => open.cites_hold = true,
        ["start"] => {
            let (digest, cluster_serves) = (cited(), Some(false));
            open.has_start = true;
            open.start =
                Some(OpenStart { digest, is_allowed: true, is_member_idle: true, cluster_serves });
        }
        ["start", "refused", "by", "the", "owner"] => some(&mut open.start).is_allowed = false,
        ["start", "while", "the", "member", "may", "serve"] => {
            some(&mut open.start).is_member_idle = false;
        }
        ["start", "while", "another", "serves"] => {
            some(&mut open.start).cluster_serves = Some(true)
        }
        ["start", "without", "readings"] => some(&mut open.start).cluster_serves = None,
        _ => unknown(words),
    }
}

fn follow(now: &mut Snapshot, words: &[&str]) {
    let (start, turn) = (&mut now.to_follow, &mut now.answers.turn);
    match words {
        [kind, "start"] => {
            *start = Some(StartFacts {
                kind: value(kind),
                survivor: value("n2"),
                was_listed: Some(true),
                attempts: 0,
                last: None,
                serving_for: Duration::ZERO,
            });
        }
        ["a", "cluster", "that", "has", "served", "for", age] => {
            some(start).serving_for = seconds(age);
            turn.get_or_insert(TurnFacts { joining: 0, is_stopped: true, is_allowed: true });
        }
        ["on", "a", "later", "host"] => some(start).was_listed = Some(false),
        ["on", "a", "host", "that", "may", "be", "later"] => some(start).was_listed = None,
        ["attempt", number, end @ ("failed" | "succeeded"), age, "ago"] => {
            some(start).attempts = value(number);
            some(start).last = Some((seconds(age), *end == "succeeded"));
        }
        ["behind", joining] => some(turn).joining = value(joining),
        ["while", "the", "member", "runs"] => some(turn).is_stopped = false,
        ["refused", "by", "the", "owner"] => some(turn).is_allowed = false,
        _ => unknown(words),
    }
}

fn list(now: &mut Snapshot, words: &[&str]) {
    let kept = ListFacts { is_log_fresh: true, is_listed: true, ..ListFacts::default() };
    let list = now.list.get_or_insert(kept);
    match words {
        ["kept"] => {}
        ["gains", "this", "member"] => list.joiner = Some(Joiner::Own),
        ["gains", member] => list.joiner = Some(Joiner::Other(value(member))),
        ["behind"] => list.is_behind = true,
        ["stranded"] => list.is_stranded = true,
        ["settled"] => list.is_settled = true,
        ["lacks", "this", "member"] => list.is_listed = false,
        ["from", "a", "stale", "log"] => list.is_log_fresh = false,
        ["members", "run"] => now.answers.may_relist = true,
        _ => unknown(words),
    }
}

fn value<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("{text:?} is malformed"))
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs(value(text))
}

fn at(seconds: &str) -> LogTime {
    LogTime::new(START_MS + value::<u64>(seconds) * 1_000).expect("a time")
}

fn some<T>(part: &mut Option<T>) -> &mut T {
    part.as_mut().expect("an earlier clause has introduced it")
}

fn unknown(words: &[&str]) -> ! {
    panic!("unknown words in a state: {words:?}")
}
