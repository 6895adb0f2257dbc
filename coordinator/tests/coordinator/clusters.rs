//! Two guarded clusters: an agent's statements count for its own cluster only.

use quorate_attest::{
    agent_statement::Observe,
    charter::{AgentLine, ClusterLine, MemberLine},
    id::ClusterId,
    key::{NoteSigner, SecretKey},
    signed::Signed,
};
use quorate_platform::identity::Role;
use quorate_proto::{error_code::ErrorCode, pb::v1::ObserveRequest};
use zeroize::Zeroizing;

use crate::support::{
    Deployment, NETWORK,
    steps::{certificate, decide, facts_known, observe_down, stop_all},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_of_another_cluster_cannot_make_cosigners_refuse_a_decision() {
    let name = format!("{NETWORK}/agent/w1").parse().unwrap();
    let foreign = NoteSigner::new(name, SecretKey::from_seed(Zeroizing::new([9; 32])));
    let deployment = Deployment::with(3, 0, |charter| {
        let cluster: ClusterId = "west".parse().unwrap();
        let (member, key) = (charter.member[0].clone(), foreign.vkey().clone());
        charter.cluster.push(ClusterLine { name: cluster.clone(), ..charter.cluster[0].clone() });
        charter.member.push(MemberLine { cluster: cluster.clone(), ..member });
        charter.agent.push(AgentLine { cluster, key, ..charter.agent[0].clone() });
    });
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    observe_down(&deployment, 1).await;
    facts_known(&ana, 9).await;

    let up = Signed::<Observe>::parse(&deployment.observe("n2", 2, &[("n1", "up")])).unwrap();
    let own_name = Observe { agent: foreign.vkey().name().clone(), ..up.statement.clone() };
    // In its own name, and with its key under the name and TLS certificate of an agent of `east`.
    for (caller, observe) in [("w1", own_name), ("n2", up.statement)] {
        let request = ObserveRequest { note: foreign.signed(observe).to_bytes() };
        let answers = deployment.client(Role::Agent, caller).observe_everywhere(request).await;
        for (id, answer) in answers {
            let code = answer.unwrap_err().problem().map(quorate_proto::problem::Problem::code);
            assert_eq!(code, Some(ErrorCode::NotYours), "{caller} at coordinator {id}");
        }
    }
    for coordinator in running.values() {
        let held = coordinator.signer().held().await.observations;
        assert!(held.iter().all(|held| held.statement.sequence.get() == 1), "{held:?}");
    }
    let decision = decide(&deployment, &ana, 1).await;
    certificate(&ana, decision.leaf_index).await;
    stop_all(running).await;
}
