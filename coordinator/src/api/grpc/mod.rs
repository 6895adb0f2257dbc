//! The gRPC services, one file each.
//!
//! Checks run cheapest first: role, rate and charter (admission control), size and shape, origin
//! and epoch, then signatures. Only verified commands reach the Raft log. `replica::error` maps
//! rejections to statuses.

mod advice;
mod agents;
pub(crate) mod amendments;
mod automation;
mod bans;
mod build;
pub(crate) mod charters;
mod check_ins;
mod clock_alarms;
mod decision_watch;
mod decisions;
mod evidence;
mod evidence_copies;
mod executors;
mod explain;
mod facts;
pub(crate) mod feed;
mod filter;
mod history;
mod hosts;
pub(crate) mod incidents;
mod leaves;
mod log;
mod log_watch;
pub(crate) mod mailbox;
mod marks;
mod notifications;
pub(crate) mod proposals;
mod quorum;
mod readings;
mod records;
mod refreshing;
mod show;
pub(crate) mod size_limit;
mod snapshots;
mod status;
mod survivors;
mod votes;
mod watch;

#[cfg(test)]
pub(crate) use self::{decision_watch::FOLLOWED_MAX, leaves::SCAN_MAX, status::UNACKNOWLEDGED_MAX};

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_attest::{id::KeyName, log_time::LogTime, signed::Signed};
use quorate_core::{Body, Outcome};
use quorate_platform::timer;
use quorate_platform::{blocking, identity::Identity};
use quorate_proto::{
    convert,
    error_code::ErrorCode,
    pb::{
        self,
        v1::{Consistency, Expectations, ReadState},
    },
    problem::Problem,
    record::RECORD_BYTES_MAX,
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, server::NamedService as _, service::Routes};
use x509_parser::prelude::{FromDer, X509Certificate};

use self::feed::Feed;
pub use self::leaves::summary as leaf_summary;
use crate::{
    admission::{Verifiers, Watches, access::Admitted},
    replica::{
        authority,
        error::{self, malformed},
        handle::{Handle, Submission, Written},
        verify::{self, EpochStatement},
    },
    runtime::Readiness,
    signer::SignerHandle,
    storage::{catalog::Catalog, records::Records, store_watch::StoreWatch},
    tasks::presence::Presence,
};

/// The largest request of the services that take small messages, such as votes.
pub(crate) const SMALL_BYTES_MAX: usize = 64 * 1024;
/// The largest request of an agent, sized for an execution record.
pub(crate) const AGENT_BYTES_MAX: usize = RECORD_BYTES_MAX + 4 * 1024;
/// The largest other request.
pub(crate) const REQUEST_BYTES_MAX: usize = 1024 * 1024;
/// The largest response.
pub(crate) const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The request header with which `ListIncidents` leaves out the incidents that are over.
pub(crate) const ACTIVE_ONLY: &str = "quorate-active-only";
/// Between two updates of the gRPC health service.
const HEALTH_EVERY: Duration = Duration::from_millis(500);

/// The state shared by all services. Cheap to clone.
#[derive(Clone)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Context {
    pub handle: Handle,
    /// Certified heads, held vetoes and observations.
    pub signer: SignerHandle,
    pub catalog: Catalog,
    /// The pool that verifies signatures.
    pub verifiers: Verifiers,
    /// Open watches per caller.
    pub watches: Watches,
    /// Log updates for watchers.
    pub feed: Feed,
    /// Bytes used and allowed.
    pub store: StoreWatch,
    /// The records of executed decisions.
    pub records: Records,
    /// The last search of the log for incidents.
    pub(crate) incident_search: incidents::LastSearch,
    /// The agents' check-ins, and dry runs.
    pub presence: Presence,
    /// The inspections of this host and of the agents' hosts.
    pub(crate) inspections: crate::tasks::inspections::Inspections,
    /// The snapshots that operators are sending to agents.
    pub(crate) relay: crate::tasks::relay::Relay,
    /// Whether each cluster is busy, for the agents' streams of check-ins.
    pub(crate) activity: crate::tasks::activity::Activity,
    /// The clusters' verdicts, halts and isolations.
    pub(crate) verdicts: crate::tasks::verdicts::Verdicts,
    pub(crate) systems: crate::runtime::environment::Systems,
    /// The sinks and the outbox.
    pub(crate) notifier: crate::notify::Notifier,
    pub readiness: Readiness,
    /// Notified when a new observation is held.
    pub news: Arc<Notify>,
    /// Ends every stream.
    pub stop: CancellationToken,
    /// Peer addresses by id.
    pub peers: BTreeMap<u64, String>,
}

/// Adds every service of the public port, except the mailbox, to `routes`.
pub(crate) fn routes(
    routes: Routes,
    context: &Context,
    reflection: bool,
) -> Result<Routes, tonic_reflection::server::Error> {
    use pb::v1::{
        agents_server::AgentsServer, automation_server::AutomationServer,
        charters_server::ChartersServer, evidence_server::EvidenceServer,
        executors_server::ExecutorsServer, hosts_server::HostsServer, log_server::LogServer,
        marks_server::MarksServer, notifications_server::NotificationsServer,
        proposals_server::ProposalsServer, quorum_server::QuorumServer,
        readings_server::ReadingsServer, snapshots_server::SnapshotsServer,
        status_server::StatusServer, votes_server::VotesServer,
    };
    // Adds each service with the size of its largest request, and also returns their names.
    macro_rules! add {
        ($($server:ident: $bytes:expr,)*) => {{
            let added = routes$(.add_service(
                $server::new(context.clone())
                    .max_decoding_message_size($bytes)
                    .max_encoding_message_size(ANSWER_BYTES_MAX),
            ))*;
            (added, vec![$($server::<Context>::NAME),*])
        }};
    }
    let (reporter, health) = tonic_health::server::health_reporter();
    quorate_platform::task::spawn(report_health(context.clone(), reporter));
    let (routes, mut served) = add! {
        AgentsServer: AGENT_BYTES_MAX,
        AutomationServer: SMALL_BYTES_MAX,
        ChartersServer: REQUEST_BYTES_MAX,
        EvidenceServer: REQUEST_BYTES_MAX,
        ExecutorsServer: SMALL_BYTES_MAX,
        HostsServer: SMALL_BYTES_MAX,
        LogServer: REQUEST_BYTES_MAX,
        MarksServer: SMALL_BYTES_MAX,
        NotificationsServer: SMALL_BYTES_MAX,
        ProposalsServer: REQUEST_BYTES_MAX,
        QuorumServer: SMALL_BYTES_MAX,
        ReadingsServer: SMALL_BYTES_MAX,
        SnapshotsServer: snapshots::REQUEST_BYTES_MAX,
        StatusServer: SMALL_BYTES_MAX,
        VotesServer: SMALL_BYTES_MAX,
    };
    let routes = routes.add_service(health);
    if !reflection {
        return Ok(routes);
    }
    // Only what this port serves: the coordinators' own services are in the same descriptors.
    served.extend([pb::v1::grants_server::SERVICE_NAME, pb::v1::mailbox_server::SERVICE_NAME]);
    served.sort_unstable();
    served.push("grpc.health.v1.Health");
    let builder = || {
        let builder = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // The `google.rpc` types, without which grpcurl prints error details as base64.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET);
        served.iter().fold(builder, |builder, name| builder.with_service_name(*name))
    };
    // Clients in the field still ask v1alpha: with v1 alone they fail.
    Ok(routes.add_service(builder().build_v1()?).add_service(builder().build_v1alpha()?))
}

/// `""`: the process; `quorate.v1.Log`: it can read; `quorate.v1.writes`: a leader with a quorum is
/// known; `leader`: it leads.
async fn report_health(context: Context, reporter: tonic_health::server::HealthReporter) {
    use tonic_health::ServingStatus::{NotServing, Serving};
    let word = |serves| if serves { Serving } else { NotServing };
    loop {
        let ready = context.readiness.is_ready() && context.handle.faulted().is_none();
        reporter.set_service_status("", word(context.handle.faulted().is_none())).await;
        reporter.set_service_status("quorate.v1.Log", word(ready)).await;
        let leader = context.handle.leader().is_some();
        reporter.set_service_status("quorate.v1.writes", word(ready && leader)).await;
        reporter.set_service_status("leader", word(context.handle.leads())).await;
        tokio::select! {
            () = context.stop.cancelled() => break,
            () = timer::pause(HEALTH_EVERY) => {}
        }
    }
    for service in ["", "quorate.v1.Log", "quorate.v1.writes", "leader"] {
        reporter.set_service_status(service, NotServing).await;
    }
}

/// Returns the identity that admission control accepted.
pub(crate) fn caller<T>(request: &Request<T>) -> Result<Identity, Status> {
    match request.extensions().get::<Admitted>() {
        Some(Admitted::Identity(identity)) => Ok(identity.clone()),
        Some(Admitted::Anonymous | Admitted::Unrouted) | None => {
            let what = "the method needs a client certificate";
            Err(Problem::new(ErrorCode::NoClientCertificate, what).into())
        }
    }
}

pub(crate) fn request_id(text: &str) -> Result<Option<[u8; 16]>, Status> {
    convert::request_id(text).map_err(|error| Problem::from(error).into())
}

/// Runs slow `work`, such as a search of the log, off the runtime's threads.
async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    blocking::run(work).await.map_err(|error| Status::internal(error.to_string()))
}

/// Parses a field into a domain type.
pub(crate) fn parse<T: std::str::FromStr>(field: &str, text: &str) -> Result<T, Status>
where
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|error| malformed(field, error))
}

/// Parses an optional field. Empty text is `None`.
pub(crate) fn parse_optional<T: std::str::FromStr>(
    field: &str,
    text: &str,
) -> Result<Option<T>, Status>
where
    T::Err: std::fmt::Display,
{
    if text.is_empty() { Ok(None) } else { parse(field, text).map(Some) }
}

impl Context {
    /// Waits for the requested consistency, and describes the state that is read.
    pub(crate) async fn read(&self, consistency: i32) -> Result<ReadState, Status> {
        let consistency = convert::known::<Consistency>("consistency", consistency);
        let consistency = match consistency.map_err(Problem::from)? {
            Consistency::Stale => Consistency::Stale,
            Consistency::Unspecified | Consistency::Linearizable => {
                self.handle.current().await?;
                Consistency::Linearizable
            }
        };
        self.label(consistency).await
    }

    /// Describes the state from which an answer comes.
    pub(crate) async fn label(&self, consistency: Consistency) -> Result<ReadState, Status> {
        let time = self.machine(|machine| machine.state().time())?;
        let age = match consistency {
            Consistency::Linearizable => Duration::ZERO,
            Consistency::Stale | Consistency::Unspecified => self.handle.age(),
        };
        Ok(ReadState {
            coordinator_id: self.handle.own(),
            applied_index: self.handle.applied_index(),
            age: Some(age.into()),
            consistency: consistency.into(),
            log_time: (time > LogTime::MIN).then(|| time.into()),
        })
    }

    pub(crate) fn machine<T>(
        &self,
        read: impl FnOnce(&quorate_core::Machine) -> T,
    ) -> Result<T, Status> {
        self.handle.machine(read).map_err(Status::from)
    }

    /// Parses a note, and verifies it under the charter in force.
    async fn verified<S: EpochStatement>(&self, note: &[u8]) -> Result<Signed<S>, Status> {
        verify::verified(&self.handle, &self.verifiers, note).await
    }

    /// Refuses a caller that the charter in force does not allow to submit `body`.
    pub(crate) fn authorize(&self, caller: &Identity, body: &Body) -> Result<(), Status> {
        authority::check_submitter(&self.handle, &caller.key_name(), body)
            .map_err(|no| (*no).into())
    }

    /// Refuses a command that must not enter the Raft log under the rules in force.
    pub(crate) fn admit(&self, body: &Body) -> Result<(), Status> {
        let admitted = self.machine(|machine| machine.admit(body))?;
        admitted.map_err(|rejection| error::problem(&rejection, self.now()).into())
    }

    /// Proposes a command, and converts a rejection to a status.
    pub(crate) async fn write(
        &self,
        body: Body,
        caller: &Identity,
        request_id: &str,
    ) -> Result<(Outcome, Written), Status> {
        let request_id = self::request_id(request_id)?;
        // The request may have arrived long after its headers were admitted.
        self.authorize(caller, &body)?;
        self.admit(&body)?;
        let asked = Submission { body, caller: Some(caller.key_name()), request_id };
        let written = self.handle.propose(asked).await;
        let written = written.map_err(|error| error::propose_status(error, &self.handle))?;
        match &written.outcome {
            Ok(outcome) => Ok((outcome.clone(), written)),
            Err(rejection) => Err(error::problem(rejection, self.handle.clock().now()).into()),
        }
    }

    /// Evaluates a command without applying it.
    pub(crate) async fn consider(&self, body: Body) -> Result<Outcome, Status> {
        self.handle.current().await?;
        self.admit(&body)?;
        let now = self.handle.clock().now();
        let applied = self.machine(move |machine| machine.consider(now, &body))?;
        applied.outcome.map_err(|rejection| {
            error::unless_clock_differs(&self.handle, error::problem(&rejection, now)).into()
        })
    }

    /// Compares the state with what the caller expects, before anything is done.
    pub(crate) async fn expect(
        &self,
        expect: Option<Expectations>,
        cluster: Option<quorate_attest::id::ClusterId>,
    ) -> Result<(), Status> {
        let Some(expect) = expect else { return Ok(()) };
        self.handle.current().await?;
        let leader = self.handle.leader().unwrap_or(0);
        compare("leader_id", expect.leader_id, leader)?;
        if let (Some(want), Some(have)) = (&expect.cluster, &cluster) {
            compare("cluster", Some(want.clone()), have.to_string())?;
        }
        let answering = match (&cluster, expect.answering) {
            (Some(cluster), Some(_)) => self.answering(cluster).await?,
            _ => 0,
        };
        let found = self.machine(move |machine| {
            let ledger = machine.state().ledger()?;
            let token = cluster.as_ref().and_then(|cluster| {
                let number = ledger.history().cluster(cluster)?.number?;
                Some(ledger.token_in(cluster, number).to_string())
            });
            Some((ledger.charter().epoch.get(), token.unwrap_or_default()))
        });
        let Some((epoch, token)) = found? else { return Ok(()) };
        compare("epoch", expect.epoch, epoch)?;
        compare("token", expect.token, token)?;
        compare("answering", expect.answering, answering)
    }

    /// Returns the epoch in force, or 0. A page token that counts agents is valid in one epoch only.
    fn epoch(&self) -> u64 {
        self.handle.in_force().map_or(0, |known| known.charter.epoch.get())
    }

    /// Returns the present time, for reading.
    pub(crate) fn now(&self) -> LogTime {
        self.handle.clock().now()
    }
}

fn compare<T: PartialEq + std::fmt::Display>(
    field: &str,
    want: Option<T>,
    have: T,
) -> Result<(), Status> {
    match want {
        Some(want) if want != have => {
            let what = format!("`{field}` is {have}, the caller expects {want}");
            Err(Problem::new(ErrorCode::ExpectationFailed, what)
                .with("field", field)
                .with("have", have)
                .with("want", want)
                .into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Refuses a statement whose signer is not the caller.
pub(crate) fn own_text(caller: &Identity, signer: &KeyName) -> Result<(), Status> {
    if caller.key_name() == *signer {
        return Ok(());
    }
    let what = format!("the statement is signed by {signer}, but the caller is {caller}");
    Err(Problem::new(ErrorCode::NotYours, what).with("owner", signer).into())
}

/// Returns the expiry of a PEM file's first certificate, in Unix seconds.
pub(crate) fn tls_not_after(certificate: &std::path::Path) -> Option<f64> {
    let own = quorate_platform::tls::certificates(certificate).ok()?.into_iter().next()?;
    let (_, own) = X509Certificate::from_der(&own).ok()?;
    let not_after = u32::try_from(own.validity().not_after.timestamp()).unwrap_or(u32::MAX);
    Some(f64::from(not_after))
}
