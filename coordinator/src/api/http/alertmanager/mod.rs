//! `POST /api/v1/alertmanager`: Alertmanager's webhook. An alert opens a draft and nothing else.
//!
//! Alertmanager repeats a post only after a 5xx, so every passing failure is 503, never 429.

mod post;

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::to_bytes,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing,
};
use metrics::counter;
use quorate_attest::id::Digest;
use quorate_core::notify::{DRAFTS_MAX, Notify};
use quorate_platform::{identity::Role, pace};
use serde_json::{Value, json};
use tokio::{sync::Semaphore, time::timeout};

#[cfg(test)]
pub(crate) use self::post::ALERTS_MAX;
use self::post::Post;
use crate::{
    admission::{Connection, access::Caller},
    notify::replicate,
    replica::handle::Handle,
};

pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;
/// The most posts that are handled at once.
pub(crate) const POSTS_MAX: usize = 16;
/// Below the server's own timeout, whose answer is gRPC's and has the HTTP status 200.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

type Refusal = (StatusCode, String);

#[derive(Clone)]
struct Inbox {
    handle: Handle,
    /// The digest of the bearer token.
    token: Option<Digest>,
    posts: Arc<Semaphore>,
}

pub(crate) fn router(handle: Handle, token: Option<Digest>) -> Router {
    count([0; 3]);
    let inbox = Inbox { handle, token, posts: Arc::new(Semaphore::new(POSTS_MAX)) };
    Router::new().route("/api/v1/alertmanager", routing::post(receive)).with_state(inbox)
}

fn count(counts: [usize; 3]) {
    for (result, count) in ["accepted", "ignored", "invalid"].into_iter().zip(counts) {
        counter!("quorate_alertmanager_alerts_total", "result" => result).increment(count as u64);
    }
}

async fn receive(State(inbox): State<Inbox>, request: Request) -> Response {
    let answer = timeout(pace::extend(ANSWER_WITHIN), Box::pin(inbox.take(request))).await;
    match answer.unwrap_or_else(|_| Err(unavailable("the alerts were not replicated in time"))) {
        Ok(body) => Json(body).into_response(),
        Err((status, error)) => {
            let challenge = (status == StatusCode::UNAUTHORIZED)
                .then_some([(header::WWW_AUTHENTICATE, "Bearer")]);
            (status, challenge, Json(json!({"error": error}))).into_response()
        }
    }
}

fn unavailable(why: impl std::fmt::Display) -> Refusal {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

impl Inbox {
    fn authenticate(&self, request: &Request) -> Result<(), Refusal> {
        let caller = request.extensions().get::<Connection>().map(|it| &it.caller);
        if let Some(Caller::Known(identity)) = caller
            && identity.role() == Role::Alertmanager
            && identity.network() == self.handle.network()
        {
            return Ok(());
        }
        let value = request.headers().get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
        let token = value
            .and_then(|value| value.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            // Comparing digests tells nothing about the token through timing.
            .map(|(_, token)| Digest::of(token.trim().as_bytes()));
        if token.is_some() && token == self.token {
            return Ok(());
        }
        let status = match caller {
            Some(Caller::Known(_) | Caller::Refused { .. }) if token.is_none() => {
                StatusCode::FORBIDDEN
            }
            Some(_) | None => StatusCode::UNAUTHORIZED,
        };
        let why = "send the bearer token of this coordinator's `alertmanager.token_file`, or a \
                   client certificate with the role alertmanager";
        Err((status, why.to_owned()))
    }

    async fn take(&self, request: Request) -> Result<Value, Refusal> {
        self.authenticate(&request)?;
        let _permit =
            self.posts.try_acquire().map_err(|_| unavailable("too many posts at once"))?;
        let body = to_bytes(request.into_body(), BODY_BYTES_MAX).await.map_err(|error| {
            let why = format!("{error}; the body may have 1 MiB, so set `max_alerts`");
            (StatusCode::BAD_REQUEST, why)
        })?;
        let post = Post::parse(&body).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
        self.handle.current().await.map_err(unavailable)?;
        let known = self.handle.machine(|machine| {
            let state = machine.state();
            Some((state.ledger()?.clone(), state.drafts().clone()))
        });
        let known = known.map_err(unavailable)?;
        let (ledger, mut drafts) =
            known.ok_or_else(|| unavailable("the log has no charter yet"))?;
        if ledger.charter().is_upgrade_pending() {
            let why = "no draft could be decided under these rules; run `quorate upgrade`";
            return Err((StatusCode::CONFLICT, why.to_owned()));
        }
        let sorted = post.sort(ledger.charter());
        let (accepted, now) = (sorted.alerts.len(), self.handle.clock().now());
        // Most posts repeat earlier ones and need no Raft entry.
        if drafts.take(&sorted.alerts, now).is_new {
            let change = Notify::Alerts(sorted.alerts.clone());
            replicate(&self.handle, change).await.map_err(unavailable)?;
        }
        let after = self.handle.machine(|machine| machine.state().drafts().clone());
        let refused = after.map_err(unavailable)?.take(&sorted.alerts, now).refused;
        if refused > 0 {
            let why = format!("{refused} alerts opened no draft: there are {DRAFTS_MAX} already");
            tracing::warn!(%why, "alerts were refused");
            return Err(unavailable(why));
        }
        count([accepted, sorted.ignored, sorted.invalid]);
        for warning in &sorted.warnings {
            tracing::warn!(%warning, "a post of Alertmanager");
        }
        Ok(json!({
            "accepted": accepted,
            "ignored": sorted.ignored,
            "invalid": sorted.invalid,
            "warnings": sorted.warnings,
        }))
    }
}
