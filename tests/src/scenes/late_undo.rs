//! An agent bans a peer for five seconds and is then partitioned. When the ban expires, another agent is in the middle
//! of an action (*single-effect*).

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::MEMBERS;
use crate::sim::guarded::{Deed, What};

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut crew = Crew::enrol(Council::found(chance, |_| {}));
    let (target, params): (_, &[&str]) = ("peer:7", &["ttl-ms 5000"]);
    let ban = Draft { by: "ana", kind: Kind::BanPeer, target, executors: &["n1"], params };
    decide(&mut crew.api.council.blocking_lock(), &ban);
    drop(crew.live(None));
    crew.known = Some(crew.api.council.blocking_lock().trust().view());
    let target = "member:n2";
    let other = Draft { by: "ana", kind: Kind::CleanDisk, target, executors: &["n2"], params: &[] };
    if others_go_on(&mut crew.api.council.blocking_lock(), &other) {
        crew.undo_what_is_due();
    }
    crew.adjourn()
}

/// Has all voters approve it, and returns whether it was decided.
fn decide(council: &mut Council, draft: &Draft<'_>) -> bool {
    council.observe();
    let proposal = council.draft(draft, Span::from_secs(60));
    council.put_to_vote(&proposal, &MEMBERS)
}

/// The other agent begins, and takes its time. It does not if the ban has come to no clear end.
fn others_go_on(council: &mut Council, draft: &Draft<'_>) -> bool {
    council.pass(Span::from_secs(1));
    if !decide(council, draft) {
        return false;
    }
    let decision = &council.decisions.last().expect("a decision").1;
    let (number, proposal) = (decision.number.get(), decision.proposal.id().to_string());
    let deed = Deed { agent: "n2".to_owned(), number, proposal, what: What::Started };
    council.deeds().send(deed).expect("the council listens");
    council.look();
    council.pass(Span::from_secs(5));
    true
}
