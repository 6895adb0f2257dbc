//! A program written against the released Rust API. It must keep compiling unchanged.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::charter::Charter;
use quorate_attest::leaf::{Leaf, VoidCause};
use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_node::adapters::{
    Action, Adapter, Description, Execution, Held, Observation, Order, Precondition,
    PrepareRefused, Prepared, Verdict,
};
use quorate_node::plan::Plan;
use quorate_node::witness::{Measure, Witness};
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::pb::v1::{Consistency, DecisionRef, GetCertificateRequest};

/// Fetches the certificate of a decision, with the TLS files in `identity`.
pub(crate) async fn fetch_certificate(
    identity: &Path,
    address: &str,
    cluster: &str,
    number: u64,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let file = |name: &str| identity.join(name);
    let material = TlsMaterial::load(&file("tls.pem"), &file("tls.key"), &file("ca.pem"))?;
    let endpoints = vec![Endpoint { id: 1, address: address.to_owned() }];
    let options = ClientOptions { deadline: Duration::from_secs(30), ..ClientOptions::default() };
    let client = Client::new(endpoints, &Transport::tls(&material)?, options)?;
    let request = GetCertificateRequest {
        of: Some(Of::Decision(DecisionRef { cluster: cluster.to_owned(), number })),
        consistency: Consistency::Linearizable.into(),
    };
    Ok(client.get_certificate(request).await?.certificate)
}

/// Verifies a certificate against a charter, and describes its decision.
pub(crate) fn verify(
    charter: &[u8],
    certificate: &[u8],
    now: LogTime,
) -> Result<String, Box<dyn Error>> {
    let trusted = Trusted::pin(Signed::<Charter>::parse(charter)?.statement);
    let found = verify_certificate(certificate, &trusted, now)?;
    Ok(format!("{} {}", found.token, found.decision.proposal.kind))
}

/// Names a leaf. The matches have no wildcard, so a new variant breaks this program.
pub(crate) fn name_of(leaf: &Leaf) -> &'static str {
    match leaf {
        Leaf::Charter(_) | Leaf::Incarnation(_) => "charter",
        Leaf::Decision(_) => "decision",
        Leaf::Outcome(_) => "outcome",
        Leaf::Evidence(_) | Leaf::Override(_) | Leaf::Pause(_) | Leaf::Act(_) => "statement",
        Leaf::Void(void) => match void.cause {
            VoidCause::Rejected | VoidCause::Vetoed | VoidCause::Withdrawn => "refused",
            VoidCause::Expired | VoidCause::Superseded | VoidCause::Epoch => "lapsed",
        },
    }
}

/// A custom adapter that implements only the required methods. `halt` sets a flag.
#[derive(Debug, Default)]
pub(crate) struct Switch {
    is_halted: AtomicBool,
}

impl Switch {
    fn measure(&self) -> Measure {
        Measure::Value(self.is_halted.load(Ordering::SeqCst).to_string())
    }
}

#[async_trait]
impl Adapter for Switch {
    fn describe(&self) -> Description {
        let kinds = vec![Kind::Halt];
        Description { system: "switch".to_owned(), kinds, judges: Vec::new(), gaps: Vec::new() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: BTreeMap::from([("halted".to_owned(), self.measure())]) }
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        _: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let held = if self.is_halted.load(Ordering::SeqCst) { Held::No } else { Held::Yes };
        let running = Precondition { name: "running".to_owned(), held, fact: "flag".to_owned() };
        Ok(Prepared {
            action: action.clone(),
            plan: plan.clone(),
            witness: Witness::default().with("halted", self.measure()),
            preconditions: vec![running],
        })
    }

    async fn execute(&self, _: &Prepared, _: &Order) -> Execution {
        self.is_halted.store(true, Ordering::SeqCst);
        Execution { answer: Answer::Applied, detail: "halted".to_owned() }
    }

    async fn verify(&self, prepared: &Prepared, _: Duration) -> Verdict {
        let after = Witness::default().with("halted", self.measure());
        let effect =
            if after == prepared.witness { Effect::Ineffective } else { Effect::Effective };
        Verdict { effect, after, difference: "flag".to_owned() }
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        self.is_halted.store(false, Ordering::SeqCst);
        Execution::new(Answer::Applied, "resumed")
    }
}
