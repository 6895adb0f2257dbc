//! The test write, because a ledger that answers reads may still reject writes.

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::Digest;
use quorate_proto::foreign::ledger::operation::Op;
use quorate_proto::foreign::ledger::write_response::Result as Written;
use quorate_proto::foreign::ledger::{
    ClientId, Operation, OrganizationSlug, SetEntity, UserSlug, VaultSlug, WriteRequest,
};

use super::super::LedgerAdapter;
use super::super::cluster::{Cluster, Version};
use super::measure::read_request;
use super::{ASK, Declare};
use crate::action::Witness;

const KEY: &str = "quorate/verify";

impl LedgerAdapter {
    /// Writes at the leader and reads the value back on each of `readers`.
    ///
    /// The idempotency key derives from the plan and the witness, which the journal keeps. It is therefore the same for
    /// each measurement of this action, and differs for any other.
    pub(in super::super) async fn takes_a_write(
        &self,
        declare: &Declare,
        (plan, before): (Digest, &Witness),
        now: &Cluster<'_>,
        readers: &[&str],
    ) -> (Effect, String) {
        let Some((leader, says)) = now.leader() else {
            return (Effect::Ineffective, "no leader that all name and that answers".to_owned());
        };
        let of = format!("{plan}\n{}\n", before.digest());
        let key = &Digest::of(of.as_bytes()).as_bytes()[..16].to_vec();
        let value = key.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let set = SetEntity { key: KEY.to_owned(), value: value.clone().into_bytes() };
        let caller = (says.version == Version::B).then_some(UserSlug { slug: self.caller });
        let request = WriteRequest {
            organization: Some(OrganizationSlug { slug: declare.scratch.organization }),
            vault: Some(VaultSlug { slug: declare.scratch.slug }),
            client_id: Some(ClientId { id: "quorate".to_owned() }),
            idempotency_key: key.clone(),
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
        match answer.map(|answer| answer.result) {
            Ok(Some(Written::Success(_))) => {}
            Ok(Some(Written::Error(error))) if error.committed_block_height.is_some() => {}
            Ok(Some(Written::Error(error))) => {
                return (Effect::Ineffective, format!("a write: {}", error.message));
            }
            Ok(None) => return (Effect::Ineffective, "a write was answered with nothing".into()),
            Err(why) => return (Effect::Ineffective, format!("the test write failed: {why}")),
        }
        for member in readers {
            let Some((node, says)) = now.of(member) else {
                return (Effect::Ineffective, now.silence(member));
            };
            let request = read_request(says.version, self.caller, declare.scratch, KEY);
            let read = node.client.read(request, ASK).await.ok().and_then(|read| read.value);
            if read.is_none_or(|read| read != value.as_bytes()) {
                return (Effect::Ineffective, format!("a new write is not readable on {member}"));
            }
        }
        (Effect::Effective, format!("a new write is readable on {}", readers.join(" and ")))
    }
}
