//! HTTP POST to a configured URL.

use std::{
    net::IpAddr,
    path::Path,
    sync::{Arc, LazyLock},
    time::Duration,
};

use quorate_platform::tls;
use quorate_proto::inspection::causes;
use reqwest::{Client, Url, header, redirect::Policy};
use rustls::{ClientConfig, RootCertStore};

use super::{ANSWER_BYTES_MAX, SendError};

/// The longest `Retry-After` that is honoured.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// The system's root certificates. There are many, so they are read once.
static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

/// A URL and its client. The URL may be a secret, so no error repeats it.
pub(in crate::notify) struct Endpoint {
    client: Client,
    url: Url,
}

pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) retry_after: Option<Duration>,
    /// The beginning of the body of a refusal.
    pub(super) body: Vec<u8>,
}

impl Endpoint {
    /// Checks `url`. With `ca`, only the authorities in that file are trusted.
    pub(in crate::notify) fn new(url: &str, ca: Option<&Path>) -> Result<Self, String> {
        let url = Url::parse(url).map_err(|error| format!("the URL is invalid: {error}"))?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let roots = match (url.scheme(), ca) {
            ("https", Some(ca)) => Arc::new(authorities(ca)?),
            ("https", None) if SYSTEM_ROOTS.is_empty() => {
                return Err("this host has no root certificates; install them, or set `ca`".into());
            }
            ("https", None) => Arc::clone(&SYSTEM_ROOTS),
            ("http", None) if is_loopback => Arc::new(RootCertStore::empty()),
            ("http", Some(_)) => return Err("`ca` needs a URL that begins with https://".into()),
            _ => {
                return Err("the URL must begin with https://; http:// is for loopback only".into());
            }
        };
        let tls = ClientConfig::builder_with_provider(quorate_platform::tls::provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .redirect(Policy::none())
            // Events are rare, and an idle connection may have died unnoticed.
            .pool_max_idle_per_host(0)
            .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")));
        let builder = if is_loopback { builder.no_proxy() } else { builder };
        Ok(Self { client: builder.build().map_err(|error| causes(&error))?, url })
    }

    /// Returns whether the URL holds a user name or password.
    pub(in crate::notify) fn has_credentials(&self) -> bool {
        !self.url.username().is_empty() || self.url.password().is_some()
    }

    pub(super) async fn post(
        &self,
        content_type: &'static str,
        headers: Vec<(&'static str, String)>,
        body: String,
    ) -> Result<Answer, SendError> {
        let request = self.client.post(self.url.clone()).header(header::CONTENT_TYPE, content_type);
        let request = headers.into_iter().fold(request, |all, (name, text)| all.header(name, text));
        let sent = request.body(body).send().await;
        let mut response =
            sent.map_err(|error| SendError::for_now(&causes(&error.without_url())))?;
        let retry_after = response.headers().get(header::RETRY_AFTER);
        let retry_after = retry_after.and_then(|value| delay(value.to_str().ok()?));
        let (status, mut body) = (response.status(), Vec::new());
        if !status.is_success()
            && let Ok(Some(chunk)) = response.chunk().await
        {
            // One byte more, so that the cut shows.
            body.extend(chunk.iter().take(ANSWER_BYTES_MAX + 1));
        }
        Ok(Answer { status: status.as_u16(), retry_after, body })
    }
}

fn authorities(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in tls::certificates(path).map_err(|error| causes(&error))? {
        roots.add(certificate).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(roots)
}

/// Parses `Retry-After`: seconds, or a date.
fn delay(value: &str) -> Option<Duration> {
    let until_date = || {
        let date = jiff::fmt::rfc2822::parse(value).ok()?.timestamp();
        Duration::try_from(date.duration_since(jiff::Timestamp::now())).ok()
    };
    let delay = value.trim().parse().ok().map(Duration::from_secs).or_else(until_date);
    delay.map(|delay| delay.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_bounded() {
        assert_eq!(delay("30"), Some(Duration::from_secs(30)));
        assert_eq!(delay("99999999"), Some(RETRY_AFTER_MAX));
        assert_eq!(delay("Fri, 01 Jan 2100 00:00:00 GMT"), Some(RETRY_AFTER_MAX));
        assert_eq!(delay("Sat, 01 Jan 2000 00:00:00 GMT"), None);
        assert_eq!(delay("soon"), None);
    }
}
