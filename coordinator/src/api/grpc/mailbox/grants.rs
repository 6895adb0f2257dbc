//! The `Grants` service: what a new host fetches with its ticket.

use quorate_attest::id::Digest;
use quorate_proto::{
    client::grant_topic,
    pb::v1::{self as pb, grants_server::Grants},
};
use tonic::{Request, Response, Status};

use super::{FETCHES_PER_SECOND, MailboxService, limited};
use crate::admission::Connection;

/// The number of addresses above which the rate limit forgets those that have been quiet.
const ADDRESSES_KEPT: usize = 1_024;

impl MailboxService {
    /// Limits the rate of a call that needs no certificate, by the caller's address.
    fn limit_address<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let Some(connection) = request.extensions().get::<Connection>() else { return Ok(()) };
        if self.fetches.len() > ADDRESSES_KEPT {
            self.fetches.retain_recent();
        }
        let address = connection.remote.ip();
        self.fetches.check_key(&address).map_err(|_| {
            let what =
                format!("{address} exceeds {FETCHES_PER_SECOND} requests for a grant a second");
            limited(what, FETCHES_PER_SECOND)
        })
    }

    /// Returns the newest letter that an operator of the charter has left for `ticket`.
    async fn grant(&self, ticket: Vec<u8>) -> Option<Vec<u8>> {
        let letters = self.letters.lock().await;
        let (topic, charter) = (grant_topic(&Digest::of(&ticket)), self.charter());
        let grants = letters
            .current(self.clock.now())
            .filter(|it| it.topic == topic && charter.has_full_rights(&it.author));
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
        self.limit_address(&request)?;
        let body = self.grant(request.into_inner().ticket).await.unwrap_or_default();
        Ok(Response::new(pb::FetchGrantResponse { body }))
    }
}
