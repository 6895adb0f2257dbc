//! An agent's record of a suspension that an operator has ordered. Its coordinator, which may run as
//! another user, only passes the signed statements on.

use std::io;

use quorate_attest::charter::Charter;
use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::incarnation::Abort;
use quorate_attest::mutant;
use quorate_attest::signed::Signed;

use super::{HostFile, HostRecord, HostState};

impl HostFile {
    /// Suspends an agent on the host of coordinator `host` by a signed order. One that is suspended
    /// keeps its suspension: an earlier order and its abort would otherwise end it.
    ///
    /// # Errors
    /// `note` is no such order under `charter`, or the file cannot be read or written.
    pub fn take_order(&self, note: &[u8], charter: &Charter, host: u64) -> io::Result<()> {
        let signed = Signed::<HostOrder>::parse(note).map_err(io::Error::other)?;
        signed.check_signer(charter).map_err(io::Error::other)?;
        let HostOrder { origin, coordinator, action, nonce } = signed.statement;
        if (coordinator, action) != (host, HostAction::Suspend)
            || !origin.continues(&charter.origin)
        {
            return Err(io::Error::other("the order is for another host or incarnation"));
        }
        self.update(|before| {
            let is_suspended = before.as_ref().is_some_and(|it| it.suspends(&origin));
            if is_suspended && !mutant::is("order-replaces-suspension") {
                return Ok(None);
            }
            HostRecord::suspended(before, &origin, nonce).map(Some)
        })
    }

    /// Ends the suspension that a signed abort of coordinator `host` names, and no other.
    ///
    /// # Errors
    /// `note` is no such abort under `charter`, or the file cannot be read or written.
    pub fn take_abort(&self, note: &[u8], charter: &Charter, host: u64) -> io::Result<()> {
        let signed = Signed::<Abort>::parse(note).map_err(io::Error::other)?;
        let mut keys = charter.coordinator.iter();
        if !keys.any(|key| charter.node_id(key.name()) == Some(host) && signed.is_signed_by(key)) {
            return Err(io::Error::other(format!("coordinator {host} did not sign the abort")));
        }
        let is_named = |it: &HostRecord| {
            it.suspension == Some(signed.statement.suspension)
                || mutant::is("abort-ends-any-suspension")
        };
        self.update(|before| {
            let ended = before.filter(|it| it.state == HostState::Suspended && is_named(it));
            Ok(ended.map(|it| HostRecord { state: HostState::Resumed, ..it }))
        })
    }
}
