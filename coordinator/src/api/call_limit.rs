//! Limits the time until a call's answer begins. Unlike tonic's own limit, it is longer on a slow
//! host.

use std::time::Duration;

use futures::future::BoxFuture;
use http::Response;
use quorate_platform::pace;
use tokio::time::timeout;
use tonic::{Status, body::Body};

pub(crate) type Answer = BoxFuture<'static, Result<Response<Body>, !>>;

/// Ends a late call with `CANCELLED`, as under tonic's limit. `limit` is that of an idle host.
pub(super) fn within(
    limit: Option<Duration>,
    response: impl Future<Output = Result<Response<Body>, !>> + Send + 'static,
) -> Answer {
    let Some(limit) = limit else { return Box::pin(response) };
    let answer = timeout(pace::extend(limit), response);
    Box::pin(async move {
        answer.await.unwrap_or_else(|_| Ok(Status::cancelled("Timeout expired").into_http()))
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use tonic::Code;

    use super::*;

    /// Returns the status of a call that takes `seconds`, if it has one.
    async fn status(limit: Option<Duration>, seconds: u64) -> Option<Code> {
        let slow = async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, !>(Response::new(Body::empty()))
        };
        let response = within(limit, slow).await.unwrap();
        Status::from_header_map(response.headers()).map(|status| status.code())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_call_beyond_the_limit_is_cancelled() {
        let limit = Some(Duration::from_secs(5));
        assert_eq!(status(limit, 4).await, None);
        assert_eq!(status(limit, 6).await, Some(Code::Cancelled));
        assert_eq!(status(None, 600).await, None);
    }
}
