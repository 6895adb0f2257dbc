//! The services `Mailbox` and `Grants`. They need neither a quorum nor the store, so a suspended
//! coordinator serves them too.
//!
//! A letter has no authority, because its reader verifies what it carries. The rights only protect this disk and
//! the other letters:
//!
//! * A letter is stored under its author's name, so only that author can replace or withdraw it.
//! * Operators with full rights post. Anybody else whom the charter lists may post only its request for a
//!   certificate.
//! * Agents read only start permits and late votes on bans. Every other listed caller reads all letters.
//! * A new host has no certificate yet. It fetches only its own grant, by a secret whose digest names the topic.

mod grants;
mod host;

use std::{net::IpAddr, num::NonZeroU32, path::PathBuf, sync::Arc, time::Duration};

use governor::{Quota, RateLimiter, clock::DefaultClock, state::keyed::HashMapStateStore};
use quorate_attest::charter::Charter;
use quorate_platform::{
    blocking,
    identity::{Identity, Role},
};
use quorate_proto::{
    boot_wait::Wait,
    client::RENEWAL_TOPIC,
    error_code::ErrorCode,
    pb::v1::{
        self as pb,
        grants_server::GrantsServer,
        mailbox_server::{Mailbox, MailboxServer},
    },
    problem::Problem,
};
use tokio::sync::Mutex;
use tonic::{Request, Response, Status, service::Routes};

pub(crate) use self::host::Mode;
use super::{ANSWER_BYTES_MAX, caller, parse_optional, size_limit::Room};
use crate::{
    admission::Limiter,
    replica::{authority, error::malformed},
    runtime::{clock::Clock, config::Config},
    storage::{
        letters::{BODY_BYTES_MAX, Letter, Letters, RENEWAL_BYTES_MAX, TOPIC_BYTES_MAX},
        suspension,
    },
};

/// The letters, orders and plans that one operator may send in a second.
pub(crate) const WRITES_PER_SECOND: NonZeroU32 = NonZeroU32::new(5).expect("it is not zero");
/// The calls of `FetchGrant` that one address may make in a second. A waiting host makes four.
pub(crate) const FETCHES_PER_SECOND: NonZeroU32 = NonZeroU32::new(20).expect("it is not zero");
/// The largest request of `Grants`, which anybody can send.
pub(crate) const GRANTS_BYTES_MAX: usize = 1_024;
/// The start of the topics that agents may read.
const FOR_AGENTS: &str = "permit/";

/// The state of both services. Cheap to clone.
#[derive(Clone)]
pub(crate) struct MailboxService {
    id: u64,
    data_dir: PathBuf,
    clock: Clock,
    wait: Wait,
    mode: Mode,
    /// Also held while an order is written.
    letters: Arc<Mutex<Letters>>,
    writes: Arc<Limiter>,
    fetches: Arc<RateLimiter<IpAddr, HashMapStateStore<IpAddr>, DefaultClock>>,
}

/// Builds the refusal of a caller that exceeds `limit` calls a second.
fn limited(what: String, limit: NonZeroU32) -> Status {
    let problem = Problem::new(ErrorCode::CallerLimited, what).with("limit", limit);
    problem.retry_after(Duration::from_secs(1) / limit.get()).into()
}

/// Builds the refusal of a caller that is not one of `admitted`.
fn not_allowed(caller: &Identity, admitted: &str, what: String) -> Status {
    Problem::new(ErrorCode::RoleNotAllowed, what)
        .with("role", caller)
        .with("admits", admitted)
        .into()
}

impl MailboxService {
    pub(crate) fn new(config: &Config, clock: Clock, wait: Wait, mode: Mode) -> Self {
        let (id, data_dir) = (config.id, config.data_dir.clone());
        let letters = Arc::new(Mutex::new(Letters::load(&data_dir)));
        let writes = Arc::new(RateLimiter::hashmap(Quota::per_second(WRITES_PER_SECOND)));
        let fetches = Arc::new(RateLimiter::hashmap(Quota::per_second(FETCHES_PER_SECOND)));
        Self { id, data_dir, clock, wait, mode, letters, writes, fetches }
    }

    /// Adds both services to `routes`.
    pub(crate) fn add_to(self, routes: Routes) -> Routes {
        let grants = GrantsServer::new(self.clone()).max_decoding_message_size(GRANTS_BYTES_MAX);
        let mailbox = MailboxServer::new(self).max_decoding_message_size(ANSWER_BYTES_MAX);
        routes.add_service(grants).add_service(mailbox)
    }

    /// Returns the newest charter on this disk. After a restart without a quorum, none is in force.
    fn charter(&self) -> Arc<Charter> {
        if let Mode::Running { handle, .. } = &self.mode
            && let Some(in_force) = handle.in_force()
        {
            self.wait.follow(&in_force.charter);
        }
        self.wait.charter()
    }

    /// Returns the caller, if the charter lists it.
    fn listed<T>(&self, request: &Request<T>) -> Result<Identity, Status> {
        let (caller, charter) = (caller(request)?, self.charter());
        let name = caller.key_name();
        if charter.coordinator.iter().all(|key| *key.name() != name) {
            authority::check_name(&charter, &name, None).map_err(|it| Status::from(*it))?;
        }
        Ok(caller)
    }

    /// Returns a listed caller, if it may write to the disk.
    fn writer(&self, caller: Identity) -> Result<Identity, Status> {
        if !self.charter().has_full_rights(&caller.key_name()) {
            let why =
                if caller.role() == Role::Operator { "may only vote" } else { "is no operator" };
            let what = format!("{caller} {why}, and cannot write to the mailbox; ask an operator");
            return Err(not_allowed(&caller, "operators", what));
        }
        self.within_limit(caller)
    }

    fn within_limit(&self, caller: Identity) -> Result<Identity, Status> {
        if self.writes.check_key(&caller).is_ok() {
            return Ok(caller);
        }
        let what = format!("{caller} exceeds the mailbox's {WRITES_PER_SECOND} writes a second");
        Err(limited(what, WRITES_PER_SECOND))
    }

    /// Runs work on the data directory off the runtime's threads.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        blocking::run(work).await.unwrap_or_else(|why| Err(why.into())).map_err(|why| {
            let (id, folder) = (self.id, self.data_dir.display());
            Status::internal(format!("coordinator {id} cannot use {folder}: {why}; check its disk"))
        })
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Mailbox for MailboxService {
    async fn post_letter(
        &self,
        request: Request<pb::PostLetterRequest>,
    ) -> Result<Response<pb::PostLetterResponse>, Status> {
        let caller = self.listed(&request)?;
        let pb::PostLetterRequest { topic, body } = request.into_inner();
        let is_plain = topic.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_./".contains(&it));
        if !is_plain || !(1..=TOPIC_BYTES_MAX).contains(&topic.len()) {
            let rule = format!("use 1 to {TOPIC_BYTES_MAX} letters, digits and characters of -_./");
            return Err(malformed("topic", rule));
        }
        let is_renewal = topic == RENEWAL_TOPIC;
        let author = if is_renewal { self.within_limit(caller) } else { self.writer(caller) };
        let author = author?.key_name();
        if is_renewal && body.len() > RENEWAL_BYTES_MAX {
            return Err(malformed("body", format!("it has over {} KiB", RENEWAL_BYTES_MAX >> 10)));
        }
        if body.len() > BODY_BYTES_MAX {
            let mib = BODY_BYTES_MAX >> 20;
            return Err(malformed("body", format!("it has over {mib} MiB; pass it as a file")));
        }
        let mut letters = Arc::clone(&self.letters).lock_owned().await;
        let letter = Letter { topic, author, time: self.clock.now(), body };
        let charter = self.charter();
        self.on_disk(move || {
            letters.forget_unlisted(|name| charter.keys().any(|key| key.name() == name))?;
            letters.post(letter)
        })
        .await?;
        Ok(Response::new(pb::PostLetterResponse {}))
    }

    async fn read_letters(
        &self,
        request: Request<pb::ReadLettersRequest>,
    ) -> Result<Response<pb::ReadLettersResponse>, Status> {
        // An agent whose key is revoked is not listed, and needs a permit for every start.
        let readable = if caller(&request)?.role() == Role::Agent {
            FOR_AGENTS
        } else {
            self.listed(&request)?;
            ""
        };
        let pb::ReadLettersRequest { prefix, page_token } = request.into_inner();
        let (letters, charter) = (self.letters.lock().await, self.charter());
        let wanted = letters.current(self.clock.now()).filter(|it| {
            it.topic.starts_with(&prefix)
                && it.topic.starts_with(readable)
                && it.key() >= page_token
                && (it.topic == RENEWAL_TOPIC || charter.has_full_rights(&it.author))
        });
        let (mut page, mut room) = (pb::ReadLettersResponse::default(), Room::of_page(usize::MAX));
        for letter in wanted {
            let Letter { topic, author, time, body } = letter.clone();
            let (author, post_time) = (author.to_string(), Some(time.into()));
            let shown = pb::Letter { topic, author, body, post_time };
            if !room.take(&shown) {
                page.next_page_token = letter.key();
                break;
            }
            page.letters.push(shown);
        }
        Ok(Response::new(page))
    }

    async fn inspect_recovery(
        &self,
        request: Request<pb::InspectRecoveryRequest>,
    ) -> Result<Response<pb::InspectRecoveryResponse>, Status> {
        self.listed(&request)?;
        let (state, data_dir) = (self.state(), self.data_dir.clone());
        let aborts = self.on_disk(move || Ok(suspension::aborts(&data_dir))).await?;
        Ok(Response::new(pb::InspectRecoveryResponse { aborts, ..state }))
    }

    async fn submit_host_order(
        &self,
        request: Request<pb::SubmitHostOrderRequest>,
    ) -> Result<Response<pb::SubmitHostOrderResponse>, Status> {
        self.writer(self.listed(&request)?)?;
        self.obey(request.into_inner().order).await?;
        Ok(Response::new(pb::SubmitHostOrderResponse {}))
    }

    async fn read_collection(
        &self,
        request: Request<pb::ReadCollectionRequest>,
    ) -> Result<Response<pb::ReadCollectionResponse>, Status> {
        self.listed(&request)?;
        let part = self.collection_from(request.into_inner().offset).await?;
        Ok(Response::new(pb::ReadCollectionResponse { part }))
    }

    async fn apply_plan(
        &self,
        request: Request<pb::ApplyPlanRequest>,
    ) -> Result<Response<pb::ApplyPlanResponse>, Status> {
        self.writer(self.listed(&request)?)?;
        self.apply(request.into_inner()).await?;
        Ok(Response::new(pb::ApplyPlanResponse {}))
    }

    async fn follow_suspension(
        &self,
        request: Request<pb::FollowSuspensionRequest>,
    ) -> Result<Response<pb::FollowSuspensionResponse>, Status> {
        let (agent, report) = (self.listed(&request)?.key_name(), request.into_inner());
        let own = parse_optional("suspension", &report.suspension)?;
        if let Mode::Suspended(suspension) = &self.mode {
            suspension.note_agent(agent, report);
        }
        Ok(Response::new(pb::FollowSuspensionResponse {
            order: suspension::order(&self.data_dir).map(|it| it.to_bytes()).unwrap_or_default(),
            abort: own.and_then(|it| suspension::abort(&self.data_dir, it)).unwrap_or_default(),
        }))
    }
}
