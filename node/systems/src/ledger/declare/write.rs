//! The test write, because a ledger that answers reads may still reject writes.

use quorate_attest::id::Digest;
use quorate_proto::foreign::ledger::operation::Op;
use quorate_proto::foreign::ledger::write_response::Result as Written;
use quorate_proto::foreign::ledger::{
    ClientId, Operation, OrganizationSlug, SetEntity, UserSlug, VaultSlug, WriteRequest,
};

use super::super::cluster::{Cluster, Vault};
use super::super::version::Version;
use super::super::{ASK, Ledger};
use super::measure::read_request;

const KEY: &str = "quorate/verify";

impl Ledger {
    /// Writes at the leader and reads the value back on each of `readers`.
    ///
    /// `key` makes the write idempotent. It must be the same for each measurement of an action, and differ
    /// for any other.
    pub(in super::super) async fn takes_a_write(
        &self,
        scratch: Vault,
        key: Digest,
        now: &Cluster<'_>,
        readers: &[&str],
    ) -> Result<(), String> {
        let (leader, says) = now.leader().ok_or("no leader that all name and that answers")?;
        let key = key.as_bytes()[..16].to_vec();
        let value = key.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let set = SetEntity { key: KEY.to_owned(), value: value.clone().into_bytes() };
        let caller = (says.version == Version::B).then_some(UserSlug { slug: self.caller });
        let request = WriteRequest {
            organization: Some(OrganizationSlug { slug: scratch.organization }),
            vault: Some(VaultSlug { slug: scratch.slug }),
            client_id: Some(ClientId { id: "quorate".to_owned() }),
            idempotency_key: key,
            operations: vec![Operation { op: Some(Op::SetEntity(set)) }],
            caller,
        };
        let mut answer = leader.client.write(request.clone(), ASK).await;
        // At version B each vault has a leader of its own.
        for (node, _) in &now.nodes {
            if answer.is_err() && says.version == Version::B && now.of(&node.member).is_some() {
                answer = node.client.write(request.clone(), ASK).await;
            }
        }
        match answer.map_err(|why| format!("the test write failed: {why}"))?.result {
            Some(Written::Success(_)) => {}
            Some(Written::Error(error)) if error.committed_block_height.is_some() => {}
            Some(Written::Error(error)) => return Err(format!("a write: {}", error.message)),
            None => return Err("a write was answered with nothing".to_owned()),
        }
        for member in readers {
            let (node, says) = now.of(member).ok_or_else(|| now.silence(member))?;
            let request = read_request(says.version, self.caller, scratch, KEY);
            let read = node.client.read(request, ASK).await.ok().and_then(|read| read.value);
            if read.is_none_or(|read| read != value.as_bytes()) {
                return Err(format!("a new write is not readable on {member}"));
            }
        }
        Ok(())
    }
}
