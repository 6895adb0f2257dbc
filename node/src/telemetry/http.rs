//! `/livez` and `/readyz` for any caller, and `/metrics` for readers.

use std::io;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorate_platform::identity::{Identity, Role};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Telemetry;

const HEAD_BYTES_MAX: usize = 16 << 10;
/// The time in which the journal's thread must answer a health check.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(3);

type Answer = (StatusCode, String);

impl Telemetry {
    /// Answers one HTTP/1 request. `caller` is the identity in the verified client certificate.
    pub(crate) async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        caller: Option<Identity>,
    ) -> io::Result<()> {
        let may_read = caller.is_some_and(|caller| {
            caller.network() == self.tls.identity().network()
                && [Role::Coordinator, Role::Agent, Role::Operator, Role::Reader]
                    .contains(&caller.role())
        });
        let service = service_fn(|request: Request<Incoming>| async move {
            let (status, text) = self.answer(request.into_parts().0, may_read).await;
            let mut response = Response::new(text);
            *response.status_mut() = status;
            let kind = HeaderValue::from_static("text/plain; version=0.0.4");
            response.headers_mut().insert(CONTENT_TYPE, kind);
            Ok::<_, !>(response)
        });
        let mut server = http1::Builder::new();
        server.keep_alive(false).max_buf_size(HEAD_BYTES_MAX);
        server.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
    }

    async fn answer(&self, request: http::request::Parts, may_read: bool) -> Answer {
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            return (StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are served\n".to_owned());
        }
        let mut query = request.uri.query().unwrap_or_default().split(['&', '=']);
        let is_verbose = query.any(|word| word == "verbose");
        match request.uri.path() {
            // Liveness never depends on the coordinators or on the member.
            "/livez" => report(&[("journal", self.journal_answers().await)], is_verbose),
            "/readyz" => {
                let journal = self.journal_answers().await;
                let view = self.view.borrow().clone();
                let checks = [
                    ("journal", journal),
                    ("log", view.is_fresh(self.clock.now())),
                    ("consistency", view.alarm().is_none()),
                ];
                report(&checks, is_verbose)
            }
            "/metrics" if may_read => (StatusCode::OK, self.render()),
            "/metrics" => (
                StatusCode::FORBIDDEN,
                "/metrics needs a reader's client certificate of this network, such as the one that \
                 `quorate init` wrote to reader/\n"
                    .to_owned(),
            ),
            _ => (StatusCode::NOT_FOUND, "an agent serves /metrics, /livez and /readyz\n".to_owned()),
        }
    }

    async fn journal_answers(&self) -> bool {
        tokio::time::timeout(JOURNAL_TIMEOUT, self.journal.with(|_| ())).await == Ok(Ok(()))
    }
}

/// Lists the checks if one fails or the caller asks for them, as a coordinator does.
fn report(checks: &[(&str, bool)], is_verbose: bool) -> Answer {
    let line = |(name, passes): &(&str, bool)| match passes {
        true => format!("[+]{name} ok\n"),
        false => format!("[-]{name} failed\n"),
    };
    let page = checks.iter().map(line).collect();
    match checks.iter().all(|(_, passes)| *passes) {
        true if is_verbose => (StatusCode::OK, page),
        true => (StatusCode::OK, "ok\n".to_owned()),
        false => (StatusCode::SERVICE_UNAVAILABLE, page),
    }
}
