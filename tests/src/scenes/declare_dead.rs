//! Two members lose power, a survivor is named, and one dead member returns. At each step a party tries more than the
//! log allows (*floor*, *authority*, *one-survivor*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::declaration::Declaration;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, set_rule};

/// How long silence must last before it counts.
const GRACE: Span = Span::from_secs(60);

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas =
        Replicas::found(chance, |charter| set_rule(charter, "grace", &GRACE.get().to_string()));
    replicas.known_down_after = GRACE;
    let pause = Span::from_millis(8_000 + replicas.chance.below(4_000));
    replicas.live(pause);
    for member in ["n4", "n5"] {
        replicas.power_off(member);
    }
    // Long enough that every fact of theirs is stale, and not yet long enough for a death.
    replicas.live(Span::from_secs(20));
    let declaration = declare(&mut replicas, "n1", &["n4", "n5"], &["n2", "n3"]);
    replicas.put_to_vote(&declaration, &everybody());
    replicas.live(GRACE);
    replicas.live(Span::from_secs(15));
    done(&mut replicas, "n1", &declaration);
    the_dead_vote(&mut replicas);
    // The one who lives on would start alone once more, beside itself.
    let again = declare(&mut replicas, "n1", &["n4", "n5"], &["n2", "n3"]);
    let mut broken = Vec::from_iter(unblocked(&replicas, &again));
    replicas.put_to_vote(&again, &everybody());
    replicas.live(Span::from_secs(10));
    // It would be allowed once a member has rejoined.
    replicas.veto("ana", &again);
    let readmit = replicas.draft(
        &Draft {
            by: "ben",
            kind: Kind::Readmit,
            target: "member:n2",
            executors: &["n2"],
            params: &["directory /data/n2", "host host-2", "member n2"],
        },
        Span::from_secs(60),
    );
    replicas.put_to_vote(&readmit, &everybody());
    replicas.live(Span::from_secs(10));
    done(&mut replicas, "n2", &readmit);
    // The first survivor is listed only as fenced, not as dead.
    let mut params = params("n2", &[], &["n1", "n3", "n4", "n5"]);
    params.push("accept-loss unknown".to_owned());
    let second = replicas.declaration("n2", &params, Span::from_secs(150));
    broken.extend(unblocked(&replicas, &second));
    replicas.put_to_vote(&second, &everybody());
    replicas.live(Span::from_secs(30));
    broken.extend(replicas.into_violations());
    broken
}

/// An honest state machine has further checks that refuse these declarations. Against a Byzantine one,
/// only the validation of the log does, so that is asked directly.
fn unblocked(replicas: &Replicas, proposal: &Proposal) -> Option<String> {
    let history = replicas.machine().state().ledger().expect("a log").history();
    let next = Declaration::of(history.charter(), proposal).ok().flatten().expect("a declaration");
    let is_allowed = history.blocking_survivor(proposal, &next).is_none();
    is_allowed.then(|| format!("one-survivor: the log lets {} start alone too", next.survivor))
}

fn everybody() -> Vec<&'static str> {
    [&OPERATORS[..], &MEMBERS[..]].concat()
}

fn declare(replicas: &mut Replicas, survivor: &str, dead: &[&str], fenced: &[&str]) -> Proposal {
    replicas.declaration(survivor, &params(survivor, dead, fenced), Span::from_secs(150))
}

fn params(survivor: &str, dead: &[&str], fenced: &[&str]) -> Vec<String> {
    let listed = |set: &str, members: &[&str]| -> Vec<String> {
        members.iter().map(|member| format!("{set} {member} attest:power-off")).collect()
    };
    let mut params = [listed("dead", dead), listed("fenced", fenced)].concat();
    params.extend([dead, fenced].concat().iter().map(|member| format!("identity {member} -")));
    params.push(format!("survivor {survivor}"));
    params
}

/// The agent says that it has done what was decided, if it was.
fn done(replicas: &mut Replicas, by: &str, proposal: &Proposal) {
    let decision = replicas.decisions.last().map(|(_, decision)| decision.clone());
    if let Some(decision) = decision.filter(|decision| decision.proposal == *proposal) {
        replicas.report(by, &decision, Answer::Applied, Effect::Effective);
    }
}

/// Agents beside members that are declared dead or fenced would decide something among themselves.
fn the_dead_vote(replicas: &mut Replicas) {
    let draft = Draft {
        by: "ana",
        kind: Kind::BanPeer,
        target: "peer:7",
        executors: &["n1"],
        params: &["ttl-ms 5000"],
    };
    let ban = replicas.draft(&draft, Span::from_secs(20));
    replicas.put_to_vote(&ban, &["n2", "n3", "n4", "n5"]);
    replicas.live(Span::from_secs(5));
    done(replicas, "n1", &ban);
    replicas.live(Span::from_secs(16));
}
