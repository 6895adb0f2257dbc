//! A suspended coordinator. Its store is closed, and it listens for the old quorum. After an operator's
//! order, it also serves the mailbox and its host's state.

use std::{sync::Arc, thread, time::Duration};

use futures::{
    TryStreamExt as _,
    future::{BoxFuture, join3},
};
use quorate_attest::{charter::Charter, host_order::HostOrder};
use quorate_platform::{
    tls::{ClientAuth, TlsMaterial},
    uptime::Uptime,
};
use quorate_proto::{
    boot_wait::{HostFile, Wait},
    client::{Client, ClientOptions, Endpoint, Transport},
    error_code::ErrorCode,
    pb::v1::{
        self as pb,
        hosts_server::{Hosts, HostsServer},
    },
    problem::Problem,
};
use tokio::{runtime, sync::watch, time::sleep};
use tonic::{Request, Response, Status, service::Routes};

use super::{StartError, bind, io_error, serve};
use crate::{
    admission::{AdmissionLayer, Permits},
    api::grpc::{
        SMALL_BYTES_MAX,
        mailbox::{MailboxService, Mode},
    },
    notify::{Settings, old_quorum},
    runtime::{config::Config, environment::Environment},
    storage::suspension,
    tasks::suspension::{Progress, RecoverySteps, Suspension, abort_command, running_quorum},
    transport::accept::{Authentication, Limits, accept},
};

/// The words by which the command line knows this refusal among the attempts of a call.
pub const IS_SUSPENDED: &str = "is suspended for a recovery";
/// The interval at which the end of the suspension is looked for.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The time for the last answers.
const DRAIN: Duration = Duration::from_millis(200);
/// The time that the other coordinators get to answer on new connections, and the pause between two
/// such rounds.
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// Serves until the suspension by `order` has ended.
pub fn run(
    config: Config,
    notify: Settings,
    order: HostOrder,
    steps: Arc<dyn RecoverySteps>,
) -> BoxFuture<'static, Result<(), StartError>> {
    Box::pin(async move {
        let (environment, data_dir) = (Environment::machine(), config.data_dir.clone());
        let charter = suspension::charter(&data_dir)
            .map_err(|why| io_error("cannot read recovery.charter".to_owned(), why))?;
        let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca)?;
        tls.follow_charter(&charter);
        // It holds no confirmation that a pause would end, and the systemd unit hides the uptime.
        let wait = Wait::new(tls.identity().key_name(), &charter, &data_dir)
            .with_uptime(Uptime::new(|| Duration::ZERO));
        let client = client(&config, &charter, &tls)?;
        let (turn, progress) = (Arc::default(), watch::Sender::new(Progress::default()));
        let work = Arc::new(Suspension { order, charter, data_dir, client, steps, turn, progress });

        let clock = environment.clock.clone();
        let hosts = HostsServer::new(SuspendedHost { id: config.id, wait: wait.clone() });
        let routes = Routes::new(hosts.max_decoding_message_size(SMALL_BYTES_MAX));
        let mode = Mode::Suspended(Arc::clone(&work));
        let mailbox = MailboxService::new(&config, clock.clone(), wait, mode);
        let clients = listen(&config, &environment, &tls, mailbox.add_to(routes)).await?;

        let ended = async {
            while suspension::order(&work.data_dir).is_some() {
                sleep(LOOK_EVERY).await;
            }
            drop(work.turn.lock().await);
        };
        let paging = async {
            work.until(Progress::hears_old_quorum).await;
            old_quorum::page(&config, (&work.order.origin, work.order.nonce), &notify, &clock)
                .await;
        };
        tokio::select! {
            () = ended => {}
            _never = Box::pin(join3(work.collect(), paging, work.listen())) => {}
        }
        clients.end(DRAIN).await;
        Ok(())
    })
}

/// Pages once a coordinator that `recover collect` has suspended hears the old quorum.
pub fn watch_old_quorum(config: Config, notify: Settings) -> BoxFuture<'static, !> {
    Box::pin(async move {
        loop {
            sleep(ASK_WITHIN).await;
            let Ok(Some(record)) = HostFile::new(&config.data_dir).read() else { continue };
            // Until `collect` has read the log, the charter may be that of an earlier suspension.
            if let Some(nonce) = record.open_suspension()
                && let Ok(charter) = suspension::charter(&config.data_dir)
                && charter.origin == record.origin
                && ask_for_quorum(&config, &charter).await
            {
                let clock = Environment::machine().clock;
                old_quorum::page(&config, (&charter.origin, nonce), &notify, &clock).await;
                return std::future::pending().await;
            }
        }
    })
}

/// Returns whether a quorum of the coordinators of `charter` answers the host of `config`. It blocks,
/// and needs no running coordinator there.
pub fn hears_old_quorum(config: &Config, charter: &Charter) -> bool {
    let ask = || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let is_heard = runtime.block_on(Box::pin(ask_for_quorum(config, charter)));
        // A name lookup may still be under way.
        runtime.shutdown_background();
        Some(is_heard)
    };
    // The caller's thread may belong to another runtime.
    thread::scope(|scope| scope.spawn(ask).join()).ok().flatten().unwrap_or(false)
}

/// Asks the coordinators of `charter` once. A host without a usable certificate hears nobody, like one
/// that is cut off; it must still be able to recover.
async fn ask_for_quorum(config: &Config, charter: &Charter) -> bool {
    let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca);
    let tls = tls.inspect(|tls| tls.follow_charter(charter));
    let Some(client) = tls.ok().and_then(|tls| client(config, charter, &tls).ok()) else {
        return false;
    };
    !running_quorum(&client, charter, ASK_WITHIN).await.is_empty()
}

/// Builds a client of the charter's coordinators.
fn client(config: &Config, charter: &Charter, tls: &TlsMaterial) -> Result<Client, StartError> {
    let mut listed = charter.coordinator_addresses();
    let endpoints = charter.node_ids().filter_map(|id| {
        let address =
            config.clients.get(&id).cloned().or(listed.remove(&id).map(|it| it.client))?;
        Some(Endpoint { id, address })
    });
    Client::new(endpoints, &Transport::tls(tls)?, ClientOptions::default())
        .map_err(|why| io_error("the table `clients`".to_owned(), std::io::Error::other(why)))
}

/// Serves `routes` on the public port, and says on every other path why it is closed.
async fn listen(
    config: &Config,
    environment: &Environment,
    tls: &TlsMaterial,
    routes: Routes,
) -> Result<serve::ListenerGroup, StartError> {
    let (id, limits, clients) = (config.id, &config.limits, serve::ListenerGroup::default());
    let is_alive = axum::routing::get(|| std::future::ready("ok\n"));
    let router = routes.into_axum_router().route("/livez", is_alive).fallback(
        move |headers: http::HeaderMap| {
            let is_grpc = crate::admission::is_grpc(&headers);
            std::future::ready(crate::admission::refusal(closed(id), is_grpc))
        },
    );
    let listener = bind(environment, config.listen).await?;
    let accepted = accept(
        listener,
        Authentication::Tls(tls.server_config(ClientAuth::Optional)?),
        Limits::public(limits.connections, limits.connections_per_address),
        clients.drain.clone(),
    );
    let accepted = accepted.map_ok(|connection| connection.closing_after(serve::LIFETIME));
    let network = tls.identity().network().clone();
    let admission = AdmissionLayer::new(network, limits, Permits::new(limits.queued_writes));
    let router = serve::public_server().layer(admission).add_routes(Routes::from(router));
    let drained = clients.drain.clone().cancelled_owned();
    clients.tasks.spawn(router.serve_with_incoming_shutdown(accepted, drained));
    Ok(clients)
}

fn closed(id: u64) -> Problem {
    let what = format!(
        "coordinator {id} {IS_SUSPENDED}; go on with `quorate declare-dead`, or cancel \
         with `{}`",
        abort_command(id, true)
    );
    Problem::new(ErrorCode::NoQuorum, what)
}

/// The `Hosts` service of a suspended coordinator. It takes no report: news of another survivor's
/// `apply` would retire this one before it has applied the same plan.
struct SuspendedHost {
    id: u64,
    wait: Wait,
}

impl SuspendedHost {
    /// Returns the host's report, but none in the moment between the suspension's end and the restart.
    fn report(&self) -> Result<Option<pb::HostReport>, Status> {
        let report = self.wait.report();
        let is_suspended = report.status() == pb::HostStatus::Suspended;
        if is_suspended { Ok(Some(report)) } else { Err(closed(self.id).into()) }
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Hosts for SuspendedHost {
    async fn exchange_confirmations(
        &self,
        _request: Request<pb::ExchangeConfirmationsRequest>,
    ) -> Result<Response<pb::ExchangeConfirmationsResponse>, Status> {
        Ok(Response::new(pb::ExchangeConfirmationsResponse { report: self.report()? }))
    }

    async fn inspect_host(
        &self,
        _request: Request<pb::InspectHostRequest>,
    ) -> Result<Response<pb::InspectHostResponse>, Status> {
        Ok(Response::new(pb::InspectHostResponse { report: self.report()? }))
    }

    async fn submit_host_permit(
        &self,
        _request: Request<pb::SubmitHostPermitRequest>,
    ) -> Result<Response<pb::SubmitHostPermitResponse>, Status> {
        Err(closed(self.id).into())
    }
}
