//! A program written against the Rust API of commit 9fd23b02. It must keep compiling unchanged.
//!
//! Its literals and patterns name every field and variant, so a type that grows breaks it.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use borsh::BorshDeserialize as _;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::history::{ClusterStatus, History, Orders};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::preflight::Loss;
use quorate_attest::remediation::Kind;
use quorate_node::action::{
    Action, Adapter, Description, Execution, Halted, Observation, Order, Plan, Preflight,
    PrepareRefused, Prepared, Verdict, Witness,
};
use quorate_node::gate::GateState;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{Client, ClientOptions, Endpoint, Route, Transport};
use quorate_proto::pb::v1::status_client::StatusClient;
use quorate_proto::pb::v1::{Consistency, GetStatusRequest};

/// Returns the token of the action that an agent's gate state knows to be under way.
pub(crate) fn running(
    data: &Path,
    cluster: &ClusterId,
    member: &MemberId,
) -> Result<Option<String>, Box<dyn Error>> {
    let GateState { cluster, member: _, pinned, alarm: _, dead_since: _, heard: _ } =
        GateState::read(&GateState::path(data), cluster, member)?;
    let history = History::deserialize(&mut pinned.history.as_slice())?;
    let ClusterStatus { slot, dead_identities: _, dead_members: _, readmitted: _, survivor: _ } =
        &history.cluster(&cluster).ok_or("no such cluster")?.standing;
    Ok(slot.as_ref().map(|slot| match slot.orders {
        Orders::Action => slot.token.to_string(),
        Orders::Rollback => format!("rollback {}", slot.token),
    }))
}

/// Asks one coordinator for the size of its log, with the TLS files in `identity`.
pub(crate) async fn log_size(
    identity: &Path,
    id: u64,
    address: String,
) -> Result<u64, Box<dyn Error>> {
    let file = |name: &str| identity.join(name);
    let material = TlsMaterial::load(&file("tls.pem"), &file("tls.key"), &file("ca.pem"))?;
    let endpoints = [Endpoint { id, address }];
    let client = Client::new(endpoints, &Transport::tls(&material)?, ClientOptions::default())?;
    let request = GetStatusRequest { consistency: Consistency::Stale.into(), with_hashes: false };
    let status = client.call(Route::Only(id), "", request, |channel, request| async move {
        StatusClient::new(channel).get_status(request).await
    });
    Ok(status.await?.log_size)
}

/// Returns whether `adapter` has stopped its member, and what a start alone would lose against these positions.
pub(crate) async fn stop_and_compare(
    adapter: &dyn Adapter,
    others: &[Option<u64>],
) -> (bool, String) {
    let deadline = Duration::from_secs(1);
    let is_stopped = match adapter.stop_member(deadline).await {
        Halted::Stopped | Halted::Ended(_) => true,
        Halted::Runs(_) | Halted::Unknown(_) => false,
    };
    let Loss { known, has_unknown } =
        Loss::between(adapter.position(deadline).await, others.iter().copied());
    (is_stopped, format!("{known}{}", if has_unknown { " or more" } else { "" }))
}

/// A custom adapter for a member that is stopped at a position. It also implements optional methods.
#[derive(Debug)]
pub(crate) struct Stopped(pub(crate) u64);

#[async_trait]
impl Adapter for Stopped {
    fn describe(&self) -> Description {
        let kinds = vec![Kind::Halt];
        Description { system: "stopped".to_owned(), kinds, judges: Vec::new(), gaps: Vec::new() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: [].into() }
    }

    async fn position(&self, _: Duration) -> Option<u64> {
        Some(self.0)
    }

    async fn stop_member(&self, _: Duration) -> Halted {
        Halted::Stopped
    }

    async fn preflight(
        &self,
        _: &Action,
        _: &Plan,
        _: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let mut preflight = Preflight::new(Vec::new());
        preflight.position = Some(self.0);
        Ok(preflight)
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        _: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let (action, plan) = (action.clone(), plan.clone());
        Ok(Prepared { action, plan, witness: Witness::default(), preconditions: Vec::new() })
    }

    async fn execute(&self, _: &Prepared, order: &Order) -> Execution {
        let Order { token, proposal: _, deadline: _, copy: _, stop: _ } = order;
        Execution { answer: Answer::AlreadyApplied, detail: token.to_string() }
    }

    async fn verify(&self, prepared: &Prepared, _: Duration) -> Verdict {
        let after = prepared.witness.clone();
        Verdict { effect: Effect::Ineffective, after, difference: String::new() }
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.execute(prepared, order).await
    }
}
