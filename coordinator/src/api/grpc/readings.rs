//! The `Readings` service: check-ins with a reading, and the last known readings. It needs no quorum.

use futures::stream::BoxStream;
use quorate_attest::{id::ClusterId, log_time::LogTime, reading::ReadingNote, signed::Signed};
use quorate_core::Machine;
use quorate_platform::{blocking, identity::Identity};
use quorate_proto::{
    page::Page,
    pb::v1::{self as pb, readings_server::Readings},
    wkt::{Duration, Timestamp},
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    Context, caller, check_ins, own_text, parse, parse_optional,
    size_limit::{self, Room},
};
use crate::{api::readings, notify, replica::verify};

/// The most bytes of a backup's problem.
const PROBLEM_BYTES_MAX: usize = 600;
/// The last second of the year 9999, after which a time has no JSON form.
const SECONDS_MAX: i64 = 253_402_300_799;

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Readings for Context {
    async fn check_in_with_reading(
        &self,
        request: Request<pb::CheckInWithReadingRequest>,
    ) -> Result<Response<pb::CheckInWithReadingResponse>, Status> {
        let caller = caller(&request)?;
        self.take_reading(&caller, request.into_inner()).await?;
        let check_in = Some(self.tasks_of(&caller.key_name())?);
        Ok(Response::new(pb::CheckInWithReadingResponse { check_in }))
    }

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
    /// Verifies and records a check-in with its reading.
    pub(super) async fn take_reading(
        &self,
        caller: &Identity,
        request: pb::CheckInWithReadingRequest,
    ) -> Result<(), Status> {
        let pb::CheckInWithReadingRequest { check_in, reading, backups } = request;
        let (held, mut new) = (&self.presence.readings, None);
        if !reading.is_empty() && !held.holds(&caller.key_name(), &reading) {
            let signed: Signed<ReadingNote> =
                verify::verified(&self.handle, &self.verifiers, &reading).await?;
            own_text(caller, &signed.statement.agent)?;
            new = Some(signed);
        }
        self.take_check_in(caller, check_in.unwrap_or_default(), new, backups.map(bounded)).await
    }

    /// Describes the readings of every cluster, or of the one that is named.
    pub(crate) async fn cluster_readings(
        &self,
        only: Option<ClusterId>,
    ) -> Result<Vec<pb::ClusterReading>, Status> {
        let is_read = self.verdicts.restrictions.catch_up(self.handle.leaves().size().get()).await;
        let judged = self.verdicts.current(only.clone()).await;
        let (machine, presence) = (self.machine(Machine::clone)?, self.presence.clone());
        let (now, verdicts) = (self.now(), judged.clone());
        let all = blocking::run(move || {
            readings::describe(&machine, &presence, &verdicts, only.as_ref(), now)
        });
        let mut all = all.await.map_err(|error| Status::internal(error.to_string()))?;
        for one in &mut all {
            if let Ok(cluster) = one.cluster.parse::<ClusterId>() {
                one.bans = self.bans(&cluster, now).await?;
                one.verdict = judged.get(&cluster).map(pb::ClusterVerdict::of);
                one.restrictions_unknown = !is_read;
                if is_read {
                    one.restrictions = self.restrictions(&cluster, now)?;
                }
            }
        }
        Ok(all)
    }

    /// Lists the halts and isolations in force in `cluster`.
    fn restrictions(
        &self,
        cluster: &ClusterId,
        now: LogTime,
    ) -> Result<Vec<pb::ActiveRestriction>, Status> {
        let in_force = verify::in_force(&self.handle)?;
        let all = self.verdicts.restrictions.of(cluster, now);
        let listed = all.iter().filter(|it| !it.is_quiesce()).map(|it| pb::ActiveRestriction {
            state: it.state().to_owned(),
            target: it.target.clone(),
            summary: it.summary(),
            command: it.command(&in_force.charter, cluster),
        });
        Ok(listed.collect())
    }
}

/// Makes an agent's report safe to show. A time that is out of range becomes unknown: refusing the
/// check-in would make a live agent look silent.
fn bounded(status: pb::BackupStatus) -> pb::BackupStatus {
    let fits = |seconds, nanos| {
        (0..=SECONDS_MAX).contains(&seconds) && (0..1_000_000_000).contains(&nanos)
    };
    let time = |time: Option<Timestamp>| time.filter(|it| fits(it.seconds, it.nanos));
    pb::BackupStatus {
        every: status.every.filter(|it: &Duration| fits(it.seconds, it.nanos)),
        last_verified: time(status.last_verified),
        problem: notify::clip(&status.problem, PROBLEM_BYTES_MAX),
        problem_since: time(status.problem_since),
    }
}
