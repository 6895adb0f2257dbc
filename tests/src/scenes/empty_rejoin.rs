//! Two of three operators approve a rejoin. Only one that gives nothing up may skip the veto window,
//! and a veto ends the others.

use std::fs;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::host::GateConfig;
use quorate_member::primitive::{Action, ConditionResult};
use quorate_node::adapters::seat_conditions;

use super::gates::declare;
use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut broken = Vec::new();
    for (params, may_skip) in [
        (&["accept-loss 0", "contents empty"][..], true),
        (&["accept-loss 0"], false),
        (&["accept-loss any", "contents empty"], false),
        (&["contents empty"], false),
    ] {
        let (mut replicas, proposal, is_decided) = approve(chance.clone(), params);
        if is_decided && !may_skip {
            broken.push(format!("authority: a rejoin with {params:?} had no veto window"));
        } else if may_skip && !is_decided {
            broken.push("progress: the rejoin of an empty host waits".to_owned());
        } else if is_decided && proceeds_on_data(&replicas) {
            broken.push("last-copy: a rejoin without a veto window replaces data".to_owned());
        }
        if !is_decided {
            replicas.veto("cyd", &proposal);
            replicas.live(Span::from_secs(30));
        }
        broken.extend(replicas.into_violations());
    }
    broken
}

/// Declares n2 dead and approves its rejoin. Also returns whether that is decided at once.
fn approve(chance: Seed, params: &[&str]) -> (Replicas, Proposal, bool) {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    let declaration = declare(&mut replicas);
    replicas.live(Span::from_secs(20));
    replicas.claim("n1", &declaration).expect("the survivor claims");
    replicas.report("n1", &declaration, Answer::Applied, Effect::Effective);
    let directory =
        format!("directory {}", replicas.genesis.agent_folder("n2").join("member").display());
    let params = &[params, &[directory.as_str(), "host new-host", "member n2"]].concat();
    let draft =
        Draft { by: "ana", kind: Kind::Readmit, target: "member:n2", executors: &["n2"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(120));
    let is_decided = replicas.put_to_vote(&proposal, &["ana", "ben"]);
    (replicas, proposal, is_decided)
}

/// Returns whether the executor would go on with the newest decision after data has appeared.
fn proceeds_on_data(replicas: &Replicas) -> bool {
    let directory = replicas.genesis.agent_folder("n2").join("member");
    fs::create_dir_all(&directory).expect("a directory");
    fs::write(directory.join("table"), "rows").expect("a file");
    let gate = GateConfig {
        directory: Some(directory),
        host: Some("new-host".to_owned()),
        ..GateConfig::default()
    };
    let action = Action::of(&replicas.decisions.last().expect("it was decided").1.proposal);
    seat_conditions(&gate, &action, false).iter().all(|it| it.held == ConditionResult::Yes)
}
