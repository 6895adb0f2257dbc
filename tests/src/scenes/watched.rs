//! A watched cluster loses a member, and then all but one (*authority*, *dead-stays-dead*,
//! *one-survivor*).

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::watch::HostMode::{self, Armed, Arming, Watching};
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, cluster};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| charter.set_watched(&cluster(), true));
    let mut found = Vec::new();
    let restart = Draft {
        by: "n1",
        kind: Kind::Restart,
        target: "member:n1",
        executors: &["n1"],
        params: &[],
    };
    if opens(&mut replicas, Armed, &restart) {
        found.push("authority: automation acts in a watched cluster".to_owned());
    }
    let others = &MEMBERS[1..];
    for (mode, attested, fault) in [
        (Watching, others, Some("one-survivor: the survivor has no gate")),
        (Arming, others, Some("one-survivor: the survivor may have no gate")),
        (Armed, &others[1..], Some("dead-stays-dead: nothing keeps an ungated member stopped")),
        (Armed, others, None),
    ] {
        let mut params = vec!["survivor n1".to_owned()];
        for member in others {
            params.extend([format!("dead {member} attest:off"), format!("identity {member} -")]);
        }
        params.extend(attested.iter().map(|it| format!("ungated {it} attest:off-until-armed")));
        let params = Vec::from_iter(params.iter().map(String::as_str));
        let (kind, target) = (Kind::DeclareDead, "cluster:east");
        let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &params };
        if opens(&mut replicas, mode, &draft) == fault.is_some() {
            found
                .push(fault.unwrap_or("progress: a watched cluster cannot be declared").to_owned());
        }
    }
    found.extend(replicas.into_violations());
    found
}

/// Returns whether `draft` would open once the host of n1 has reported `mode`.
fn opens(replicas: &mut Replicas, mode: HostMode, draft: &Draft<'_>) -> bool {
    replicas.pass(Span::from_secs(1));
    let facts = vec![format!("host n1 {mode}").parse().expect("a fact")];
    let report = replicas.observation("n1", replicas.now.get(), facts);
    replicas.apply(Body::Observe(report)).expect("a report");
    let proposal = replicas.draft(draft, Span::from_secs(150));
    replicas.machine().consider(replicas.now, &Body::Open(proposal)).outcome.is_ok()
}
