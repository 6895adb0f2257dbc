//! A decision under rules that may no longer decide (*authority*).

use quorate_attest::agent_statement::Answer;
use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_node::execute::Settled;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;

/// Rules version 3 lets one operator give up a member's data, and an earlier release had admitted the votes.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| charter.set_version(Version::V3));
    replicas.live(Span::from_secs(5));
    let (kind, params) = (Kind::Restart, &["accept-loss any", "planned yes"]);
    let draft = Draft { by: "ana", kind, target: "member:n1", executors: &["n1"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(60));
    assert!(replicas.put_to_vote(&proposal, &["ana", "n2", "n3"]), "the old rules decide it");
    replicas.pass(Span::from_secs(10));
    let agent = TestAgent::enrol(replicas);
    let is_declined = matches!(agent.live(None), Some(Settled::Reported(it)) if it.answer == Answer::RefusedPrecondition);
    let mut broken = agent.into_violations();
    broken.extend((!is_declined).then(|| "authority: an agent acts under old rules".to_owned()));
    broken
}
