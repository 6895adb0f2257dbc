//! The `Readings` service: check-ins with a reading, and the last known readings. It needs no quorum.

use std::time::Duration;

use futures::stream::BoxStream;
use quorate_attest::{id::ClusterId, log_time::LogTime};
use quorate_core::Machine;
use quorate_proto::{
    page::Page,
    pb::v1::{self as pb, readings_server::Readings},
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    Context, caller, check_ins, off_runtime, parse, parse_optional,
    size_limit::{self, Room},
};
use crate::{api::readings, replica::verify};

/// The time for the plans of one answer. A caller without a quorum waits only a few seconds for it.
const PLAN_WITHIN: Duration = Duration::from_secs(1);

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Readings for Context {
    type StreamCheckInsStream = BoxStream<'static, Result<pb::StreamCheckInsResponse, Status>>;

    async fn stream_check_ins(
        &self,
        request: Request<Streaming<pb::StreamCheckInsRequest>>,
    ) -> Result<Response<Self::StreamCheckInsStream>, Status> {
        let caller = caller(&request)?;
        check_ins::open(self.clone(), caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_readings(
        &self,
        request: Request<pb::ListReadingsRequest>,
    ) -> Result<Response<pb::ListReadingsResponse>, Status> {
        let cluster: ClusterId = parse("cluster", &request.get_ref().cluster)?;
        let in_force = verify::in_force(&self.handle)?;
        let mut answer = pb::ListReadingsResponse::default();
        self.machine(|machine| {
            for line in in_force.charter.agents(&cluster) {
                let reading = self.presence.readings.of(line);
                let position = self.presence.last_position(machine, line.key.name());
                answer.readings.extend(reading.map(|(signed, _)| signed.to_bytes()));
                answer.positions.extend(position.map(|signed| signed.to_bytes()));
            }
        })?;
        size_limit::whole(answer, "cluster", "split the cluster")
    }

    async fn list_cluster_readings(
        &self,
        request: Request<pb::ListClusterReadingsRequest>,
    ) -> Result<Response<pb::ListClusterReadingsResponse>, Status> {
        let request = request.into_inner();
        let only = parse_optional("cluster", &request.cluster)?;
        let filter = format!("readings {} {}", self.epoch(), request.cluster);
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let after = page.after_index()?;
        let all = (0..).zip(self.cluster_readings(only).await?);
        let (mut room, mut answer) =
            (Room::of_page(page.size()), pb::ListClusterReadingsResponse::default());
        for (index, cluster) in all.filter(|(index, _)| after < Some(*index)) {
            if !room.take(&cluster) {
                answer.next_page_token = page.token_of_index(index - 1);
                break;
            }
            answer.clusters.push(cluster);
        }
        Ok(Response::new(answer))
    }
}

impl Context {
    /// Describes the readings of every cluster, or of the one that is named.
    pub(crate) async fn cluster_readings(
        &self,
        only: Option<ClusterId>,
    ) -> Result<Vec<pb::ClusterReading>, Status> {
        let is_read = self.verdicts.restrictions.catch_up(self.handle.leaves().size().get()).await;
        let judged = self.verdicts.current(only.clone()).await;
        let (machine, presence) = (self.machine(Machine::clone)?, self.presence.clone());
        let (now, verdicts) = (self.now(), judged.clone());
        let mut all = off_runtime(move || {
            readings::describe(&machine, &presence, &verdicts, only.as_ref(), now)
        })
        .await?;
        let mut advised = self.advise(judged, PLAN_WITHIN).await;
        for one in &mut all {
            if let Ok(cluster) = one.cluster.parse::<ClusterId>() {
                one.bans = self.bans(&cluster, now).await?;
                one.verdict = advised.remove(&cluster);
                one.restrictions_unknown = !is_read;
                if is_read {
                    one.restrictions = self.restrictions(&cluster, now)?;
                }
            }
        }
        Ok(all)
    }

    /// Lists the halts and isolations in force in `cluster`.
    pub(super) fn restrictions(
        &self,
        cluster: &ClusterId,
        now: LogTime,
    ) -> Result<Vec<pb::ActiveRestriction>, Status> {
        let in_force = verify::in_force(&self.handle)?;
        let all = self.verdicts.restrictions.under(&in_force.charter, cluster, now);
        let listed = all.iter().filter(|it| !it.is_quiesce()).map(|it| pb::ActiveRestriction {
            state: it.state().to_owned(),
            target: it.target.clone(),
            summary: it.summary(),
            command: it.command(&in_force.charter, cluster),
        });
        Ok(listed.collect())
    }
}
