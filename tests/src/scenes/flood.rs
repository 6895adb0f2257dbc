//! One operator signs more statements than the log remembers, and a leader then repeats them.

use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_attest::signed::Signed;
use quorate_core::{Body, Command, LogId, Machine};

use super::replicas::Replicas;
use crate::seed::Seed;

/// A few hundred more than the log remembers of one operator.
const STATEMENTS: u64 = 21_000;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let (nonce, now) = (Nonce::from_bytes(replicas.nonce()), replicas.now);
    let charter = &replicas.genesis.charter.statement;
    // A state machine verifies no signature, so one line serves for all statements.
    let line = replicas.genesis.signers["ana"].sign(charter);
    let resume = |nth: u64| {
        let (origin, epoch) = (charter.origin.clone(), charter.epoch);
        let (cluster, automation, until) = (Scope::All, Automation::Running, None);
        let reason = "automation may run".parse().expect("a sentence");
        let expires = now.saturating_add(Span::from_millis(1_000 + nth));
        let pause = Pause { origin, epoch, cluster, automation, until, reason, expires, nonce };
        Body::Pause(Signed::new(pause, vec![line.clone()]))
    };
    let mut machine = Machine::restore(&replicas.machine().snapshot()).expect("its own snapshot");
    for nth in 0..STATEMENTS {
        let at = LogId { term: 1, index: 2 + nth };
        drop(machine.apply(at, Command::internal(now, resume(nth))));
    }
    let is_accepted = |nth: &u64| machine.consider(now, &resume(*nth)).leaves().count() > 0;
    let repeated = (0..STATEMENTS).step_by(100).find(is_accepted);
    Vec::from_iter(repeated.map(|nth| format!("authority: statement {nth} is accepted twice")))
}
