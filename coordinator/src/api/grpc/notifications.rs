//! The `Notifications` service: drafts, the outbox and this coordinator's sinks.

use std::time::Duration;

use quorate_core::{
    Body, Machine,
    notify::{DeliveryState, Draft, Entry, Notify},
};
use quorate_proto::{
    page::Page,
    pb::v1::{self as pb, MemberState, notifications_server::Notifications},
};
use tonic::{Request, Response, Status};

use super::{Context, caller, parse, show};
use crate::{
    notify::{self, Health, drafts},
    replica::error::malformed,
};

/// The longest test of a sink; the call must be answered within 5 s.
const TEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The most notifications in one answer, which keeps it below the size limit.
const PAGE_MAX: usize = 200;

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Notifications for Context {
    async fn list_drafts(
        &self,
        request: Request<pb::ListDraftsRequest>,
    ) -> Result<Response<pb::ListDraftsResponse>, Status> {
        let (read, now) = (self.read(request.into_inner().consistency).await?, self.now());
        let drafts = self.machine(|machine| {
            machine.state().drafts().open(now).map(|it| draft(machine, it)).collect()
        })?;
        Ok(Response::new(pb::ListDraftsResponse { drafts, read: Some(read) }))
    }

    async fn dismiss_draft(
        &self,
        request: Request<pb::DismissDraftRequest>,
    ) -> Result<Response<pb::DismissDraftResponse>, Status> {
        let caller = caller(&request)?;
        let pb::DismissDraftRequest { id, request_id } = request.into_inner();
        let dismiss = Notify::Dismiss { draft: parse("id", &id)?, by: caller.key_name() };
        let applied_index = self.write(Body::Notify(dismiss), &caller, &request_id).await?.1.index;
        tracing::info!(draft = id, by = %caller, "a draft was dismissed");
        Ok(Response::new(pb::DismissDraftResponse { id, applied_index }))
    }

    async fn list_notifications(
        &self,
        request: Request<pb::ListNotificationsRequest>,
    ) -> Result<Response<pb::ListNotificationsResponse>, Status> {
        let request = request.into_inner();
        let filter = format!("notifications {} {:?}", request.undelivered, request.topics);
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let (after, read) = (page.after_index()?, self.read(request.consistency).await?);
        let outbox = self.notifier.outboxes.read();
        let mut found = outbox.entries().rev().filter(|(number, entry)| {
            let is_done = entry.deliveries.values().all(|it| it.state == DeliveryState::Delivered);
            after.is_none_or(|after| *number < after)
                && !(request.undelivered && is_done)
                && (request.topics.is_empty() || request.topics.contains(&entry.event.topic))
        });
        let shown: Vec<_> = found.by_ref().take(page.size().min(PAGE_MAX)).collect();
        let last = found.next().and(shown.last());
        Ok(Response::new(pb::ListNotificationsResponse {
            notifications: shown.iter().map(|(_, entry)| notification(entry)).collect(),
            next_page_token: last.map(|(at, _)| page.token_of_index(*at)).unwrap_or_default(),
            dropped: outbox.dropped().iter().map(|(sink, it)| (sink.clone(), it.count)).collect(),
            replicated: self.notifier.has_outbox(),
            read: Some(read),
        }))
    }

    async fn inspect_sinks(
        &self,
        _request: Request<pb::InspectSinksRequest>,
    ) -> Result<Response<pb::InspectSinksResponse>, Status> {
        let settings = &self.notifier.settings;
        let sinks = settings.sinks.iter().map(|sink| pb::Sink {
            name: sink.name.clone(),
            r#type: sink.kind().to_owned(),
            topics: sink.topics.clone(),
        });
        Ok(Response::new(pb::InspectSinksResponse {
            coordinator_id: self.handle.own(),
            sinks: sinks.collect(),
            public_keys: settings.public_keys.clone(),
            alertmanager_token: settings.token.is_some(),
        }))
    }

    async fn test_sink(
        &self,
        request: Request<pb::TestSinkRequest>,
    ) -> Result<Response<pb::TestSinkResponse>, Status> {
        let (caller, own) = (caller(&request)?.key_name(), self.handle.own());
        let (name, sinks) = (request.into_inner().sink, &self.notifier.settings.sinks);
        let Some(sink) = sinks.iter().find(|sink| sink.name == name) else {
            let why = format!("coordinator {own} has no such sink; see `quorate doctor --all`");
            return Err(malformed("sink", why));
        };
        let in_force = crate::replica::verify::in_force(&self.handle)?;
        let (origin, now) = (&in_force.charter.origin, self.now());
        let event = notify::test_event(origin, caller.as_str(), now);
        let refused = sink.send(origin, &event, now, TEST_TIMEOUT).await.err();
        // An attempt that got no answer may have opened an alert too.
        self.notifier.end_test(sink, event);
        let error = refused.as_ref().map(|it| match it.answer.as_str() {
            "" => it.cause.clone(),
            answer => format!("{}: {answer}", it.cause),
        });
        Ok(Response::new(pb::TestSinkResponse {
            coordinator_id: own,
            sink: name,
            delivered: refused.is_none(),
            error: error.unwrap_or_default(),
        }))
    }
}

impl Context {
    /// Returns the members' health, as `status` shows it.
    pub(crate) async fn members_health(self) -> Health {
        let Some(in_force) = self.handle.in_force() else { return Health::new() };
        let charter = &in_force.charter;
        let cluster = |line: &quorate_attest::charter::ClusterLine| {
            let members = charter.members(&line.name).map(|line| pb::MemberStatus {
                member: line.member.to_string(),
                ..Default::default()
            });
            let (name, members) = (line.name.to_string(), members.collect());
            pb::ClusterStatus { name, members, ..Default::default() }
        };
        let mut clusters: Vec<_> = charter.cluster.iter().map(cluster).collect();
        // A faulted replica knows nothing, and says so elsewhere.
        drop(self.add_presence(&mut clusters).await);
        let all = clusters.iter().flat_map(|it| it.members.iter().map(move |member| (it, member)));
        all.filter(|(_, member)| member.health() != MemberState::Unspecified)
            .filter_map(|(cluster, member)| {
                let key = (cluster.name.parse().ok()?, member.member.parse().ok()?);
                Some((key, member.health() == MemberState::Up))
            })
            .collect()
    }
}

fn draft(machine: &Machine, draft: &Draft) -> pb::Draft {
    let (state, proposal) = drafts::progress(machine, draft);
    pb::Draft {
        id: draft.id.to_string(),
        cluster: draft.subject.cluster.to_string(),
        target: draft.subject.target.to_string(),
        playbook: draft.subject.playbook.as_ref().map(ToString::to_string).unwrap_or_default(),
        state: state.into(),
        summary: draft.summary.clone(),
        since: Some(draft.since.into()),
        alerts: show::narrow(draft.alerts.len() as u64),
        proposal_id: proposal.map(|id| id.to_string()).unwrap_or_default(),
        command: drafts::command(draft).into(),
    }
}

fn notification(entry: &Entry) -> pb::Notification {
    let deliveries = entry.deliveries.iter().map(|(sink, delivery)| pb::Delivery {
        sink: sink.clone(),
        state: match delivery.state {
            DeliveryState::Pending => pb::DeliveryState::Pending,
            DeliveryState::Delivered => pb::DeliveryState::Delivered,
            DeliveryState::Failed => pb::DeliveryState::Failed,
        }
        .into(),
        attempts: delivery.attempts,
        time: Some(delivery.time.into()),
        error: delivery.error.clone(),
    });
    let event = &entry.event;
    pb::Notification {
        id: event.id.clone(),
        r#type: event.kind.clone(),
        topic: event.topic.clone(),
        time: Some(event.time.into()),
        severity: event.severity.to_string(),
        cluster: event.cluster.clone(),
        summary: event.summary.clone(),
        command: event.command.clone(),
        details: event.details.clone(),
        deliveries: deliveries.collect(),
    }
}
