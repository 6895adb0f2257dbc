//! Suspends and resumes a surviving host from an operator's machine.

use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::incarnation::Abort;
use quorate_attest::signed::Signed;
use quorate_proto::client::Client;
use quorate_proto::pb::v1::{InspectRecoveryResponse, RecoveryStage};

use super::host::refused;
use crate::failure::Failure;
use crate::signing::Signer;

/// Suspends the host of coordinator `id`, unless it is suspended. It then writes its collection.
///
/// # Errors
/// It does not answer, has a quorum, or is retired.
pub async fn suspend(client: &Client, signer: &Signer, id: u64) -> Result<(), Failure> {
    let state = client.inspect_recovery(id).await?;
    if !is_suspended(&state) {
        client.submit_host_order(id, order(signer, id, HostAction::Suspend, &state)?).await?;
    }
    Ok(())
}

/// Ends the suspension of coordinator `id`, and returns its signed abort, unverified. A repeat returns
/// the same abort.
///
/// # Errors
/// It does not answer, was never suspended, or has applied a plan.
pub async fn abort(client: &Client, signer: &Signer, id: u64) -> Result<Signed<Abort>, Failure> {
    let mut state = client.inspect_recovery(id).await?;
    let ended = is_suspended(&state).then(|| state.nonce.clone());
    if ended.is_some() {
        client.submit_host_order(id, order(signer, id, HostAction::Abort, &state)?).await?;
        state = client.inspect_recovery(id).await?;
    }
    let mut aborts = state.aborts.iter().filter_map(|note| Signed::<Abort>::parse(note).ok());
    let found = aborts.find(|it| match &ended {
        Some(nonce) => it.statement.suspension.to_string() == *nonce,
        None => it.statement.origin.to_string() == state.origin,
    });
    found.ok_or_else(|| {
        refused(format!("coordinator {id} is not suspended: it runs {}", state.origin))
            .help("quorate status")
    })
}

fn is_suspended(state: &InspectRecoveryResponse) -> bool {
    matches!(state.stage(), RecoveryStage::Collecting | RecoveryStage::Collected)
}

/// Signs an order for the nonce in `state`.
fn order(
    signer: &Signer,
    coordinator: u64,
    action: HostAction,
    state: &InspectRecoveryResponse,
) -> Result<Vec<u8>, Failure> {
    let (Ok(origin), Ok(nonce)) = (state.origin.parse(), state.nonce.parse()) else {
        return Err(Failure::unverified(format!("coordinator {coordinator} names no valid nonce"))
            .help("run the steps of `quorate recover --help` on its host"));
    };
    Ok(signer.sign(HostOrder { origin, coordinator, action, nonce })?.to_bytes())
}
