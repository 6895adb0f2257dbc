//! The `Grants` service: what a new host fetches with its ticket.

use quorate_attest::id::Digest;
use quorate_proto::{
    client::grant_topic,
    pb::v1::{self as pb, grants_server::Grants},
};
use tonic::{Request, Response, Status};

use super::MailboxService;
use crate::replica::error::malformed;

impl MailboxService {
    /// Returns the newest letter that an operator of the charter has left for `ticket`.
    async fn grant(&self, ticket: Vec<u8>) -> Option<Vec<u8>> {
        let letters = self.letters.lock().await;
        let (topic, charter) = (grant_topic(&Digest::of(&ticket)), self.charter());
        let grants = letters
            .current(self.clock.now())
            .filter(|it| it.topic == topic && charter.operator(&it.author).is_some());
        grants.max_by_key(|it| it.time).map(|it| it.body.clone())
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Grants for MailboxService {
    async fn fetch_grant(
        &self,
        request: Request<pb::FetchGrantRequest>,
    ) -> Result<Response<pb::FetchGrantResponse>, Status> {
        let body = self.grant(request.into_inner().ticket).await.unwrap_or_default();
        Ok(Response::new(pb::FetchGrantResponse { body }))
    }

    async fn copy_sinks(
        &self,
        request: Request<pb::CopySinksRequest>,
    ) -> Result<Response<pb::CopySinksResponse>, Status> {
        let caller = self.listed(&request)?;
        if self.grant(request.into_inner().ticket).await.is_none() {
            return Err(malformed("ticket", "no grant for it is here; ask another coordinator"));
        }
        let sinks = self.notify.export().map_err(Status::internal)?;
        tracing::warn!(%caller, "passed the notification settings to a new coordinator");
        Ok(Response::new(pb::CopySinksResponse { sinks }))
    }
}
