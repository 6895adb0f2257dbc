//! The `Marks` service: the agents' memories of their members' data. It needs no quorum.

use quorate_attest::{id::ClusterId, reading::data::DataNote, signed::Signed};
use quorate_proto::pb::v1::{self as pb, marks_server::Marks};
use tonic::{Request, Response, Status};

use super::{Context, caller, own_text, parse, size_limit};
use crate::replica::verify;

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Marks for Context {
    async fn exchange_marks(
        &self,
        request: Request<pb::ExchangeMarksRequest>,
    ) -> Result<Response<pb::ExchangeMarksResponse>, Status> {
        let caller = caller(&request)?;
        let pb::ExchangeMarksRequest { cluster, reading } = request.into_inner();
        let cluster: ClusterId = parse("cluster", &cluster)?;
        let (in_force, held) = (verify::in_force(&self.handle)?, &self.presence.readings);
        if !reading.is_empty() {
            let signed: Signed<DataNote> = self.verified(&reading).await?;
            own_text(&caller, &signed.statement.agent)?;
            held.record_data(signed, self.now().saturating_add(in_force.charter.skew));
        }
        let notes = in_force.charter.agents(&cluster).filter_map(|line| held.data_of(line));
        let readings = notes.map(|signed| signed.to_bytes()).collect();
        size_limit::whole(pb::ExchangeMarksResponse { readings }, "cluster", "split the cluster")
    }
}
